"""Merge and edit venue configurations with whichever tapmesh is on the path. One JSON request per line.

This module also runs under released versions, so it must use their API names.
"""

import json
import sys

from mesh.views.automerge_change import parse_change
from mesh.views.automerge_document import BadEdit, Edit, make_change
from mesh.views.venue_document import VenueDocumentView

from mesh.core.kinds import Role


def merge_and_edit(changes, actor, edit):
    """Return the fields before and after `edit`, and its change (None for a no-op). Bytes are hexadecimal."""
    view = VenueDocumentView()
    for change in map(bytes.fromhex, changes):
        view.fold(parse_change(change).actor, 1, change, {Role.MANAGER}, change)
    assert not view.stranded() and not view.refused()
    merged = view.document()
    fields = [merged.name, list(merged.zones), merged.per_tap_cap_minor, merged.event.hex(), merged.digest.hex()]
    try:
        made = make_change(view.changes(), bytes.fromhex(actor), Edit(**edit)).hex()
    except BadEdit:
        made = None
    else:
        view.fold(bytes.fromhex(actor), 2, b"edit", {Role.MANAGER}, bytes.fromhex(made))
    edited = view.document()
    fields += [edited.name, list(edited.zones), edited.per_tap_cap_minor]
    return {"event": "edited", "document": fields, "change": made}


def serve():
    for line in sys.stdin:
        sys.stdout.write(json.dumps(merge_and_edit(*json.loads(line))) + "\n")
        sys.stdout.flush()
