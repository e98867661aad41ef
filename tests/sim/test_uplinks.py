"""Every site keeps one working uplink. `python -m tests.simulators.uplink SEED` explains a seed's failure."""

import pytest

from tests.simulators.uplink import episodes, site_episodes
from tests.simulators.uplink.layout import Layout
from tests.simulators.uplink.run import check_script, check_uplinks
from tests.support.tiers import seed_sweep

FOUND_BUGS = (32, 277, 312)
METERED = Layout("reader gateway reader", "courier", is_metered=True)
LARGE = Layout("gateway" + 6 * " reader")
OFFLINE_BARS = 2 * " reader:no-uplink"
SCRIPTS = {
    "mistyped_address": (episodes.mistyped_address, Layout("gateway gateway till:no-uplink"), {}),
    "cleared_address": (episodes.cleared_address, Layout("till courier reader", "till"), {}),
    "moved_ledger": (episodes.moved_ledger, Layout("reader courier reader:offline", "gateway:designated"), {}),
    "dead_carrier": (episodes.dead_carrier, Layout("reader gateway:designated till:offline", "till"), {"sells": True}),
    "hung_carrier": (episodes.hung_carrier, Layout("gateway reader reader:offline", is_metered=True), {}),
    "check_with_a_hung_carrier": (episodes.hung_carrier, Layout("courier gateway reader", "courier"), {"checks": True}),
    "check_at_an_offline_bar": (episodes.check_at_offline_bar, METERED, {}),
    "unanswerable_check": (episodes.unanswerable_check, METERED, {}),
    "partition": (episodes.partition, Layout("gateway courier reader:offline"), {}),
    "cancelled_resend": (episodes.cancelled_resend, Layout("reader courier reader:offline", "gateway:designated"), {}),
    "slow_upload": (
        episodes.slow_link,
        Layout("reader reader reader:offline"),
        {"uploads": True, "slows_after_bytes": 130_000},
    ),
    "slow_download": (episodes.slow_link, Layout("gateway gateway courier:offline"), {"slows_after_bytes": 130_000}),
    "outage": (episodes.outage, Layout("till:designated gateway courier"), {}),
    "idle": (episodes.idle, Layout("till reader reader:no-uplink", "gateway"), {}),
    "busy": (episodes.busy, Layout("till:designated gateway courier:no-uplink", "reader:designated"), {}),
    "only_the_gateway_has_a_route": (episodes.single_path, METERED, {}),
    "only_the_office_has_a_route": (episodes.single_path, Layout("reader manager reader:offline"), {}),
    "slow_checks": (site_episodes.slow_takeover, LARGE, {"checks": True}),
    "slow_vacancy": (site_episodes.slow_takeover, LARGE, {"checks": False}),
    "last_bar_ends_a_stall": (site_episodes.last_bar_takes_over, LARGE, {"cause": "sale"}),
    "last_bar_sends_a_check": (site_episodes.last_bar_takes_over, LARGE, {"cause": "check"}),
    "last_bar_fills_a_vacancy": (site_episodes.last_bar_takes_over, LARGE, {"cause": "vacancy"}),
    "phones": (site_episodes.phones_during_an_outage, Layout("gateway reader" + OFFLINE_BARS), {}),
    "hung_gateway_needs_a_phone": (site_episodes.hung_path_needs_a_phone, Layout("gateway" + OFFLINE_BARS), {}),
    "hung_office_needs_a_phone": (site_episodes.hung_path_needs_a_phone, Layout("manager" + OFFLINE_BARS), {}),
}
"""An episode, its layout, and the answers to its choices."""


@pytest.mark.full
@pytest.mark.parametrize("name", SCRIPTS)
def test_episode(name):
    assert check_script(*SCRIPTS[name]) is None


@pytest.mark.full
@pytest.mark.parametrize("outage_s", range(32, 42, 2))
def test_outage_ends_at_any_point_between_two_attempts(outage_s):
    """The point decides which device reconnects first."""
    episode, layout, _ = SCRIPTS["outage"]
    assert check_script(episode, layout, {"outage_s": outage_s}) is None


def test_every_episode_has_a_script():
    assert {episode for episode, _, _ in SCRIPTS.values()} >= set(episodes.EPISODES)


@pytest.mark.parametrize("seed", seed_sweep(range(1, 501), quick=0, in_ci=0, keep=FOUND_BUGS))
def test_every_site_keeps_one_working_uplink(seed):
    assert check_uplinks(seed) is None
