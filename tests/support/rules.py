"""Configurations and views that have the newest accounting rules, unless a test names older ones.

Views and ledgers that have no venue configuration use version 1, which no new event does: give them a `config_log`.
"""

from copy import replace

from mesh.core.kinds import Kind, Lane, Role
from mesh.payments.entries.rules import RULES_LATEST
from mesh.payments.formats.rules_history import INTRODUCED_IN
from mesh.payments.views.config.automerge_document import ConfigFields, make_initial_change
from mesh.payments.views.wristbands.view import WristbandsView
from tests.support.factory import LogWriter, Venue

RULES_CORROBORATION = INTRODUCED_IN["excludes_uncorroborated"]
RULES_GUEST_ACCOUNTS = INTRODUCED_IN["carries_over"]
RULES_DEPOSIT_RETURNS = INTRODUCED_IN["returns_deposits"]
RULES_NIGHTS = INTRODUCED_IN["renews_caps_nightly"]

_DEFAULTS = ConfigFields(
    name="Riverside",
    currency="EUR",
    exponent=2,
    zones=("north",),
    per_tap_cap_minor=5000,
    event=bytes(4),
    card_id_key=bytes(16),
    rules=RULES_LATEST,
)


def make_config(name=_DEFAULTS.name, **fields) -> ConfigFields:
    return replace(_DEFAULTS, name=name, **fields)


def make_wristbands_view(trust=None, *, rules=RULES_LATEST) -> WristbandsView:
    return WristbandsView(trust, rules=lambda: rules)


def publish_config(manager_log: LogWriter, **fields) -> None:
    manager_log.append(Kind.VENUE_CHANGE, make_initial_change(manager_log.log_id, make_config(**fields)))


def config_log(venue: Venue, rules=RULES_LATEST, **fields) -> LogWriter:
    """Return a manager's log that has only the venue configuration."""
    log = LogWriter(venue.device("manager of rules", Role.MANAGER), Lane.CONTROL)
    publish_config(log, rules=rules, event=venue.root.venue_id[:4], **fields)
    return log
