"""The rule for an evidently wrong clock."""

import pytest

from mesh.payments.device.clock_check import ClockEvidence, ClockFault, find_clock_fault
from mesh.payments.device.neighbours import RELEASE_MS

MINUTE, HOUR, DAY = 60_000, 3_600_000, 86_400_000
NOW = RELEASE_MS + 200 * DAY

CASES = {
    "a stall without any evidence": (ClockEvidence(NOW), None),
    "years before the release": (ClockEvidence(0, [0, 0], is_confirmed=True), ClockFault.BEFORE_RELEASE),
    "decades ahead": (ClockEvidence(NOW + 70 * 365 * DAY), ClockFault.FAR_FUTURE),
    "one peer is wrong": (ClockEvidence(NOW, [5 * HOUR]), None),
    "two peers are wrong in different ways": (ClockEvidence(NOW, [5 * HOUR, 400 * DAY]), None),
    "all peers started in 1970": (ClockEvidence(NOW, [-NOW] * 5), None),
    "peers are evenly divided": (ClockEvidence(NOW, [0, -HOUR, -HOUR]), None),
    "peers are some minutes off": (ClockEvidence(NOW, [9 * MINUTE] * 3), None),
    "behind two peers": (ClockEvidence(NOW, [HOUR, HOUR + MINUTE]), ClockFault.PEERS_DISAGREE),
    "ahead of most peers": (ClockEvidence(NOW, [0, -DAY, -DAY, -DAY]), ClockFault.PEERS_DISAGREE),
    "as slow as its peers": (ClockEvidence(NOW, [0, DAY], source_offset_ms=DAY), ClockFault.SOURCE_DISAGREES),
    "agrees with the office against slow peers": (ClockEvidence(NOW, [-DAY] * 3, source_offset_ms=MINUTE), None),
    "before the price list": (ClockEvidence(NOW, published_ms=NOW + 3 * HOUR), ClockFault.BEFORE_PRICE_LIST),
    "behind the office and its only peer": (ClockEvidence(NOW, [DAY], NOW + DAY), ClockFault.BEFORE_PRICE_LIST),
    "the office is some minutes ahead": (ClockEvidence(NOW, published_ms=NOW + 20 * MINUTE), None),
    "the office is a year ahead": (ClockEvidence(NOW, published_ms=NOW + 365 * DAY), None),
    "a peer contradicts the office": (ClockEvidence(NOW, [0], NOW + DAY), None),
    "staff contradict the office": (ClockEvidence(NOW, published_ms=NOW + DAY, is_confirmed=True), None),
    "before its last sale": (ClockEvidence(NOW, own_entry_ms=NOW + HOUR), ClockFault.BEFORE_OWN_ENTRY),
    "its last sale was dated next month": (ClockEvidence(NOW, own_entry_ms=NOW + 30 * DAY), None),
}


@pytest.mark.parametrize("case", CASES)
def test_clock_is_distrusted_only_on_evidence(case):
    evidence, fault = CASES[case]
    assert find_clock_fault(evidence) is fault
