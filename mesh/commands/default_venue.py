"""Find the event directory for a command without `--venue`, such as one that the night report printed."""

from pathlib import Path

import click

from mesh.errors import LocalError
from mesh.office.location import is_venue, last_venue, nearby_venues
from mesh.payments.service.settings import VENUE_VARIABLE


def default_venue() -> Path:
    """Return the event that is the current directory or directly in it, or else the one last used, and say which."""
    nearby, last = nearby_venues(), last_venue()
    if last is not None and (last in nearby or (not nearby and is_venue(last))):
        nearby = [last]
    if len(nearby) != 1:
        if nearby:
            cause = f"there are several events here ({', '.join(path.name for path in nearby)})"
        else:
            cause = "there is no event here" + ("" if last is None else f", and {last} no longer contains one")
        raise LocalError(
            f"{cause}. Run this at the office, and pass the event directory with --venue or {VENUE_VARIABLE}. Nothing "
            "was changed"
        )
    click.echo(f"Using the event in {nearby[0]}.", err=True)
    return nearby[0]
