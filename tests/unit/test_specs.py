"""The numbers in the specifications are the bounds of the code, and every vector file they name is there."""

import re
from pathlib import Path
from typing import Final

import pytest

from mesh import limits
from mesh.core import bundle_key, kinds, revocation
from mesh.payments.entries.table import DEFINITIONS
from mesh.payments.formats import offline_limits, online_check
from mesh.payments.views.config import automerge_document, bars
from mesh.replication import fetch_scheduler, frontier, messages, overlay, overlay_state
from tests.support.manual_figures import table_rows

SPECS: Final = Path(__file__).resolve().parents[2] / "docs" / "spec"

STATED: Final = {
    "overlay.md": (
        f"| target in the device's own zone | {overlay.LINKS_WANTED} |",
        f"| of these, outbound | {overlay.LINKS_WANTED // 2} |",
        f"| capacity in its own zone | {2 * overlay.LINKS_WANTED} |",
        f"gateways and the office | {overlay.LINKS_ACROSS_WANTED} |",
        f"| maximum of all links | {limits.LINKS_MAX} |",
        f"| concurrent dials | {limits.DIALS_MAX} |",
        f"| tracked candidates | {limits.DISCOVERED_NAMES_MAX} |",
        f"In the first {overlay.SETTLE_S:.0f} s after a start",
        f"within {overlay_state.SPREAD_S / 4:.2f} s, others within {overlay_state.SPREAD_S} s",
        f"the larger waits {overlay.TIE_BREAK_S} s",
        f"at most {overlay_state.RETRY_S_MAX:.0f} s ({overlay_state.RETRY_LACKING_S_MAX:.0f} s where",
        f"at most {overlay_state.ZONE_PAUSE_S_MAX:.0f} s. Both",
        f"times out after {limits.DIAL_S_MAX:.0f} s; after {overlay.SLOW_DIAL_S:.0f} s another",
        f"is not dialled for {limits.REFUSED_PEER_S:.0f} s",
        f"not linked in the last {overlay.RECENT_S:.0f} s",
        f"Every {overlay.ROTATE_S:.0f} s, give or take half",
        f"tried again after {overlay.ROTATE_AGAIN_S:.0f} s",
    ),
    "entry.md": (
        f"nested at most {limits.CBOR_DEPTH_MAX} deep",
        f"seq:     0..{limits.ENTRY_SEQ_MAX},",
        f"time-ms: 0..{limits.TIME_MS_MAX},",
        f"kind:    0..{limits.ENTRY_KIND_MAX},",
        f"body:    bytes .size (0..{limits.ENTRY_BODY_BYTES_MAX})",
        f"certificate: bytes .size (1..{limits.CERTIFICATE_BYTES_MAX})",
        f"[*{limits.KNOWN_HEADS_MAX} known-head]",
        f"amount:    0..{limits.AMOUNT_MINOR_MAX}",
        f"operation: 0..{max(kinds.Operation):d}",
        f"witness:   bytes .size (0..{limits.CARD_SLOT_BYTES_MAX})",
        f"one to {limits.BATCH_ENTRIES_MAX} consecutive",
        f"at most {limits.BATCH_BYTES_MAX:,} bytes",
        f"[1*{limits.STOCK_ROWS_MAX} delivered]",
        f"by the settlement service; at most {limits.FISCAL_MARK_BYTES_MAX:,} bytes",
        f"; at most {limits.FISCAL_TEXT_CHARS_MAX} characters; empty",
        f"number: -{limits.STOCK_NUMBER_MAX}..{limits.STOCK_NUMBER_MAX}]",
    ),
    "configuration.md": (
        f"{limits.DOCUMENT_CHANGE_OPERATIONS_MAX:,} operations, {limits.DOCUMENT_CHANGE_DEPENDENCIES_MAX} dependencies",
        f"{limits.DOCUMENT_KEY_BYTES_MAX} bytes per key",
        f"{limits.DOCUMENT_CHANGES_MAX:,} changes and {limits.DOCUMENT_OPERATIONS_MAX:,} operations",
        f"map of 1 to {limits.ZONES_MAX} ",
    ),
    "check.md": (
        f"| {offline_limits.DEFAULT_CEILING_TAPS} times the per-tap cap |",
        f"0 to {limits.ALLOWANCE_TAPS_MAX:,} | {offline_limits.DEFAULT_TAPS} |",
        f"1 to {limits.VELOCITY_WINDOW_S_MAX:,} |",
        f"| {offline_limits.DEFAULT_VELOCITY_TAPS} in {offline_limits.DEFAULT_VELOCITY_WINDOW_S} s",
        f"0 to {limits.ALLOWANCE_PERIOD_MAX} | {offline_limits.DEFAULT_PERIODS}, 0 |",
        f"At most {limits.CHECK_ANSWER_BYTES_MAX:,} bytes",
        f"at most {limits.CHECKS_PER_LOG_MAX:,} questions",
        *(f"| {verdict:d} | {verdict.name} |" for verdict in online_check.CheckVerdict),
        *(f"{limit:d} {limit.name.lower()}" for limit in offline_limits.Limit),
    ),
    "wire.md": (
        f"At most {limits.FRAME_BYTES_MAX:,} bytes",
        f"at most {limits.HELLO_FRAME_BYTES_MAX:,} until",
        f"plain name (certificate.md), at most {limits.ZONE_CHARS_MAX} characters",
        f"[{limits.BUCKETS_COUNT}*{limits.BUCKETS_COUNT} bytes .size {frontier.DIGEST_BYTES}]",
        f"[*{limits.FRONTIER_LOGS_PER_FRAME_MAX} summary]",
        f"[*{limits.LOCATOR_IDS_MAX} position]",
        f"[*{limits.ANNOUNCE_LOGS_PER_FRAME_MAX} [log-id",
        f"at most {messages.BYE_CHARS_MAX} characters",
        f"together at most {limits.BRANCHES_PER_LOG_MAX}",
        f"{limits.LOGS_MAX:,} logs",
        f"({limits.LINK_SILENCE_S_MAX:.0f} s without",
        f"Every {limits.KEEPALIVE_S:g} s",
        f"for {limits.WANT_RETRY_S:.0f} s, it moves",
        f"fewer than {fetch_scheduler.WANTS_IN_FLIGHT_PER_LINK} requests",
        f"more than {limits.WANTS_IN_FLIGHT_PER_LINK_MAX:,} open requests is closed",
    ),
    "revocation.md": (
        f"number:    1..{limits.REVOCATION_NUMBER_MAX},",
        f"[*{limits.REVOCATION_CUT_LOGS_MAX} position]",
        f"generation: 1..{limits.BUNDLE_GENERATION_MAX},",
        f"[*{limits.BUNDLE_BOXES_PER_ENTRY_MAX} [serial",
        f"box: bytes .size {bundle_key.BOX_BYTES}]",
        f'"{revocation.STATEMENT_DOMAIN.decode()}"',
        f'"{bundle_key.KEY_ID_DOMAIN.decode()}"',
    ),
    "evidence.md": (
        f"at most {limits.ENTRY_BODY_BYTES_MAX:,} bytes",
        f"entry      = bytes .size (65..{limits.ENTRY_BYTES_MAX})",
        f"a file; at most {limits.DOUBLE_SPEND_BYTES_MAX:,} bytes",
        f"[2*{limits.BRANCHES_PER_LOG_MAX} witness]",
    ),
}


@pytest.mark.parametrize("name", STATED)
def test_specification_states_the_bounds_that_the_code_has(name: str) -> None:
    text = (SPECS / name).read_text(encoding="utf-8")
    assert [stated for stated in STATED[name] if stated not in text] == []


@pytest.mark.parametrize("name", STATED)
def test_files_that_a_specification_names_exist(name: str) -> None:
    text = (SPECS / name).read_text(encoding="utf-8")
    tree = SPECS.parents[1]
    named = re.findall(r"`((?:tests|mesh|experiments)/[^`]*?)/?`", text)
    assert named
    assert [path for path in named if not (tree / path).exists()] == []


@pytest.mark.parametrize("kind", messages.MessageType)
def test_every_message_type_has_its_line_in_the_wire_specification(kind: messages.MessageType) -> None:
    assert f"= [{kind:d}, " in (SPECS / "wire.md").read_text(encoding="utf-8")


def test_table_of_kinds_has_each_kind_once_with_its_name_and_lane():
    lanes = {kind: definition.lane.name for kind, definition in DEFINITIONS.items() if definition.lane is not None}
    expected = [(kind.value, kind.name, lanes.get(kind, "ANY")) for kind in kinds.Kind]
    expected += [
        (kinds.KEY_GRANT_KIND, "KEY_GRANT", "CONTROL"),
        (kinds.MAP_KIND, "MAP", "MONEY"),
        (kinds.DOCUMENT_KIND, "DOCUMENT", "MONEY"),
    ]
    expected += [(kinds.RETIREMENT_KIND, "RETIREMENT", "CONTROL")]
    listed = [
        (int(number), re.sub("[ -]", "_", name.partition(" (")[0]).upper(), lane.upper())
        for name, number, lane, _ in table_rows("spec/entry.md", "Kinds")
    ]
    assert sorted(listed) == sorted(expected)


def test_configuration_page_has_each_key_once():
    prefixes = (automerge_document._COURIER_PREFIX, automerge_document._DEVICE_ZONE_PREFIX, *bars.KEY_PREFIXES)
    expected = [*automerge_document._FIELDS, "zones", *(f"{prefix}NAME" for prefix in prefixes)]
    expected.append(f"{automerge_document._SOLD_OUT_PREFIX}NUMBER")
    listed = [key.strip("`") for keys, _ in table_rows("spec/configuration.md", "Keys") for key in keys.split(", ")]
    assert sorted(listed) == sorted(expected)
