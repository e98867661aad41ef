"""The registry of entry kinds. To add a kind, define it in a module of this package and list it in `_ROWS`.

GENESIS is not listed, because :func:`mesh.core.chain.parse_genesis` reads it. Unknown kinds are not errors: they are
replicated for the benefit of newer releases.
"""

from collections.abc import Mapping
from typing import Any, Final

from mesh.core.certificate import VenueRoot
from mesh.core.chain import Genesis, parse_genesis
from mesh.core.entry import Entry
from mesh.core.kinds import Kind, Lane
from mesh.errors import PeerError
from mesh.payments.entries.aborted_credit import ABORTED_CREDIT
from mesh.payments.entries.aborted_write import ABORTED_WRITE
from mesh.payments.entries.adjustment import ADJUSTMENT
from mesh.payments.entries.allowance_notice import ALLOWANCE_NOTICE
from mesh.payments.entries.approval_release import APPROVAL_RELEASE
from mesh.payments.entries.backend import BACKEND_PROGRESS, BACKEND_REQUEST
from mesh.payments.entries.bank_payout import BANK_PAYOUT, PAYOUT_CORRECTION, PAYOUT_RELEASE, PAYOUT_REVERSAL
from mesh.payments.entries.card_refund import CARD_REFUND
from mesh.payments.entries.case_decision import CASE_DECISION, CASE_RULING
from mesh.payments.entries.catalogue import CATALOGUE
from mesh.payments.entries.clocks import CLOCKS
from mesh.payments.entries.completed_top_up import COMPLETED_TOP_UP
from mesh.payments.entries.confirmation import CONFIRMATION
from mesh.payments.entries.courier_pickup import CARRIED
from mesh.payments.entries.definition import DisplayValue, EntryDefinition, InvalidEntry, show_device, show_head
from mesh.payments.entries.device_return import DEVICE_RETURN
from mesh.payments.entries.end import END, UNFINISHED_DEPOSITS
from mesh.payments.entries.giveaway import GIVEAWAY
from mesh.payments.entries.health import HEALTH
from mesh.payments.entries.heartbeat import HEARTBEAT
from mesh.payments.entries.kept_top_up import KEPT_TOP_UP
from mesh.payments.entries.latency import LATENCY
from mesh.payments.entries.manager import BUNDLE_KEY, CARD_KEY, CHIP_KEY, DEVICE, VENUE_CHANGE
from mesh.payments.entries.manager_adjustment import MANAGER_ADJUSTMENT, MANAGER_REFUND
from mesh.payments.entries.metered import METERED
from mesh.payments.entries.night import CLOSE, NIGHT_END, WRITE_OFF
from mesh.payments.entries.night_mark import FIRST_NIGHT, NIGHT_MARK, SIGN_OFF
from mesh.payments.entries.override import OVERRIDE
from mesh.payments.entries.reasons import describe_reason
from mesh.payments.entries.receipt_print import PRINT
from mesh.payments.entries.reimbursement import BORNE
from mesh.payments.entries.reissue_override import REISSUE_OVERRIDE
from mesh.payments.entries.release import RELEASE
from mesh.payments.entries.rules import RULES
from mesh.payments.entries.sale import SALE
from mesh.payments.entries.settlement import ACK_BATCH, CHECK_ANSWER, CHECK_REQUEST, FISCAL_MARK, RECEIPT, SUCCESSION
from mesh.payments.entries.sighting import SIGHTING
from mesh.payments.entries.sold_out import SOLD_OUT
from mesh.payments.entries.staff import STAFF, SUPERVISORS
from mesh.payments.entries.standings import STANDINGS
from mesh.payments.entries.stock import STOCK
from mesh.payments.entries.stock_count import STOCK_COUNT
from mesh.payments.entries.supplement import SUPPLEMENT, TICKET_SUPPLEMENT
from mesh.payments.entries.takings import TAKINGS
from mesh.payments.entries.tap import ABORT, TAP
from mesh.payments.entries.ticket import TICKET_ACK, TICKET_LIST, TICKET_LOAD
from mesh.payments.entries.till import TILL
from mesh.payments.entries.top_up_credit import TOP_UP_CREDIT
from mesh.payments.entries.trader import ADJUSTED_STATEMENT, TRADER, TRADER_PAYMENT, TRADER_STATEMENT
from mesh.payments.entries.trust import DOUBLE_SPEND, FORK_PROOF, REVOCATION
from mesh.payments.entries.unattributed import UNATTRIBUTED
from mesh.payments.entries.wristband_block import WRISTBAND_BLOCK

_ROWS: Final[tuple[EntryDefinition[Any], ...]] = (
    *(FORK_PROOF, REVOCATION, VENUE_CHANGE, DEVICE, BUNDLE_KEY, CARD_KEY, RECEIPT, CHECK_REQUEST, CHECK_ANSWER),
    *(END, RULES, CARRIED, CATALOGUE, STAFF, STOCK, FISCAL_MARK, SUCCESSION, ACK_BATCH, DOUBLE_SPEND),
    APPROVAL_RELEASE,
    NIGHT_MARK,
    STOCK_COUNT,
    SIGN_OFF,
    SIGHTING,
    DEVICE_RETURN,
    WRISTBAND_BLOCK,
    SOLD_OUT,
    STANDINGS,
    CHIP_KEY,
    ALLOWANCE_NOTICE,
    TAKINGS,
    UNATTRIBUTED,
    KEPT_TOP_UP,
    ABORTED_WRITE,
    UNFINISHED_DEPOSITS,
    COMPLETED_TOP_UP,
    *(SUPERVISORS, GIVEAWAY, FIRST_NIGHT),
    *(TRADER, TRADER_PAYMENT, TRADER_STATEMENT, ADJUSTED_STATEMENT),
    *(CLOSE, NIGHT_END, WRITE_OFF, CASE_DECISION, CASE_RULING, TOP_UP_CREDIT, MANAGER_ADJUSTMENT, MANAGER_REFUND),
    *(TAP, ABORT, ABORTED_CREDIT, BORNE, SALE, TILL, SUPPLEMENT, ADJUSTMENT, CARD_REFUND, REISSUE_OVERRIDE, PRINT),
    OVERRIDE,
    *(BANK_PAYOUT, PAYOUT_RELEASE, PAYOUT_REVERSAL, PAYOUT_CORRECTION),
    *(TICKET_LIST, TICKET_LOAD, TICKET_SUPPLEMENT, TICKET_ACK),
    *(LATENCY, HEARTBEAT, CONFIRMATION, HEALTH, CLOCKS, METERED, RELEASE),
    *(BACKEND_PROGRESS, BACKEND_REQUEST),
)
DEFINITIONS: Final[Mapping[int, EntryDefinition[Any]]] = {row.kind: row for row in _ROWS}


def kind_name(kind: int) -> str:
    """Return the kind's name, or "kind N" if it is unknown."""
    return Kind(kind).name if kind in Kind.__members__.values() else f"kind {kind}"


def lane_error(kind: int, lane: Lane) -> str | None:
    """Return an error message if this kind is not valid in `lane`."""
    definition = DEFINITIONS.get(kind)
    return None if definition is None else definition.lane_error(lane)


def validation_error(entry: Entry, genesis: Genesis, root: VenueRoot) -> str | None:
    """Return a message to display if the entry breaks a rule of its kind. Hash link and signature are not checked."""
    if (definition := DEFINITIONS.get(entry.kind)) is not None:
        try:
            definition.read_valid(entry.body, genesis, root)
        except InvalidEntry as error:
            return describe_reason(str(error))
    return None


def entry_fields(entry: Entry, root: VenueRoot) -> dict[str, DisplayValue]:
    """Return an entry's header and body for display."""
    return {
        "seq": entry.seq,
        "id": entry.id.hex(),
        "prev": entry.prev.hex(),
        "time_ms": entry.time_ms,
        "kind": kind_name(entry.kind),
        "body": body_fields(entry, root),
    }


def body_fields(entry: Entry, root: VenueRoot) -> dict[str, DisplayValue]:
    """Return a body's fields for display. An unknown or malformed body is shown in hexadecimal."""
    try:
        if entry.kind == Kind.GENESIS:
            return _genesis_fields(parse_genesis(entry.data, root))
        definition = DEFINITIONS.get(entry.kind)
        return {"bytes": entry.body.hex()} if definition is None else definition.show(definition.read(entry.body, root))
    except PeerError as error:
        return {"malformed": describe_reason(str(error)), "bytes": entry.body.hex()}


def _genesis_fields(genesis: Genesis) -> dict[str, DisplayValue]:
    heads: list[DisplayValue] = [show_head(head) for head in genesis.known_heads]
    return {**show_device(genesis.certificate), "lane": genesis.lane.name, "known_heads": heads}
