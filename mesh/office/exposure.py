"""The worst-case loss under a plan's or an event's limits."""

from pathlib import Path
from typing import Any, Final, NamedTuple

from mesh.core.kinds import SELLING, Role
from mesh.core.text import format_count
from mesh.office.limits import LIMIT_NAMES
from mesh.office.planning.draft import CloneAssumptions, PlanDraft, parse_plan_amount, parse_velocity
from mesh.office.planning.exposure import CloneExposure, CloneThreat, compute_exposure
from mesh.office.planning.exposure_report import BOUND, explain, explain_theft
from mesh.office.planning.plan import BadPlan, PlannedZone, VenuePlan
from mesh.office.planning.stolen import ChipKind, StolenDeviceExposure
from mesh.office.tickets.exposure import TicketExposure
from mesh.payments.formats.currency import Currency
from mesh.payments.formats.offline_limits import BOUNDS, DEFAULT_LIMITS, ConfiguredLimits
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.remedies import advise
from mesh.payments.views.config.document import VenueConfig
from mesh.payments.views.membership.chip_keys import KeySettings
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, open_authority
from mesh.values import replace

READERS_ASSUMED: Final = 10
"""Until two readers are enrolled."""
WRISTBANDS_MAX: Final = 1_000_000
EXAMPLE_CAP: Final = 50
"""The per-tap cap suggested when no limit is set, in major currency units."""


class VenueExposure(NamedTuple):
    readers: int
    clones_minor: int
    stolen_minor: int
    explanation: list[str]


def venue_exposure(venue: Path, config: VenueConfig, tickets: TicketExposure | None = None) -> VenueExposure:
    """Estimate the exposure of the enrolled readers and tills under the limits of `config`."""
    bars = [one for one in open_authority(venue / AUTHORITY_DIRECTORY).active_devices() if one.roles & SELLING]
    readers, tills = len(bars), sum(Role.TILL in one.roles for one in bars)
    if readers < 2:
        readers, tills = READERS_ASSUMED, 1
    # The name appears nowhere. An event's own may have characters that a plan's syntax reserves.
    draft = PlanDraft(zones=(PlannedZone("all", readers),))
    clones, stolen, _ = estimate_exposure(draft, config, {"tills": tills})
    currency = config.currency.grouped()
    of_tickets = [] if tickets is None else tickets.explain(currency)
    explanation = [*explain(clones, currency), *explain_theft(clones, stolen, currency), *of_tickets, BOUND]
    return VenueExposure(readers, clones.worst.exposure_minor, stolen.total_minor, explanation)


def estimate_exposure(
    draft: PlanDraft, config: VenueConfig | None, options: dict[str, Any]
) -> tuple[CloneExposure, StolenDeviceExposure, Currency]:
    """`options` are named like those of the command. Only `tills` is required."""
    if config is not None:
        draft = replace(draft, currency=config.currency.code)
    plan = draft.plan()
    zones = sum(zone.readers > 0 for zone in plan.zones)
    threat = _build_clone_threat(draft, plan, options, config)
    clones = compute_exposure(threat, zones, plan.readers)
    return clones, _build_theft_threat(threat, draft, plan, config, options["tills"]), plan.currency


def _build_clone_threat(
    draft: PlanDraft, plan: VenuePlan, options: dict[str, Any], config: VenueConfig | None
) -> CloneThreat:
    cap, configured, ceiling = plan.money.per_tap_cap_minor, draft.limits, draft.ceiling
    if config is not None:
        configured, ceiling = config.stated, None
        if options.get("per_tap_cap") is None:
            cap = config.per_tap_cap_minor
    ceiling = options.get("ceiling") or ceiling
    if ceiling is not None:
        configured = replace(configured, offline_ceiling_minor=parse_plan_amount(plan.currency, "ceiling", ceiling))
    if options.get("taps") is not None:
        configured = replace(configured, offline_taps_max=options["taps"])
    if options.get("velocity") is not None:
        taps, window_s = parse_velocity(options["velocity"])
        configured = replace(configured, velocity_taps_max=taps, velocity_window_s=window_s)
    _validate_bounds(configured, draft.copies, plan.currency)
    example_cap = EXAMPLE_CAP * 10**plan.currency.exponent
    effective_cap = cap or configured.offline_ceiling_minor
    threat = CloneThreat(
        limits=configured.with_cap(example_cap if effective_cap is None else effective_cap),
        per_tap_cap_minor=example_cap if effective_cap is None else effective_cap,
        balance_minor=None if options.get("balance") is None else plan.money.balance_minor,
        wristbands=draft.copies.wristbands,
        noticed_s=draft.copies.noticed_s,
        pace_s=plan.thief.pace_s,
        tills=options["tills"],
        stated=configured,
    )
    if effective_cap is None:
        example_loss = plan.currency.format(threat.exposure_minor(plan.readers))
        clones_text = format_count(threat.wristbands, "cloned wristband")
        raise BadPlan(
            "Without limits, a cloned wristband can spend any amount. Set the per-tap cap: with --per-tap-cap "
            f"{EXAMPLE_CAP}, {clones_text} could cost up to {example_loss}. Use --venue to "
            "apply an event's limits"
        )
    return threat


def _build_theft_threat(
    threat: CloneThreat, draft: PlanDraft, plan: VenuePlan, config: VenueConfig | None, tills: int
) -> StolenDeviceExposure:
    """Model a stolen device under the same limits. Without a venue configuration, assume every chip is accepted."""
    revoked_s = threat.noticed_s if draft.copies.revoked_s is None else draft.copies.revoked_s
    accepts_all_chips = config is None or (config.takes_small_chips and not KeySettings.of(config).keyed_only)
    return StolenDeviceExposure(
        limits=threat.limits,
        per_tap_cap_minor=threat.per_tap_cap_minor,
        readers=plan.readers,
        sales_per_reader_minute=plan.money.sales_per_reader_minute,
        revoked_s=revoked_s,
        chips=tuple(ChipKind) if accepts_all_chips else (ChipKind.ISO_DEP,),
        tills=tills,
        stated=DEFAULT_LIMITS if config is None else config.stated,
        returns_deposits=config is None or rules_of(config.rules).returns_deposits,
        caps_all_returns=config is None or rules_of(config.rules).caps_all_returns,
    )


def _validate_bounds(configured: ConfiguredLimits, clones: CloneAssumptions, currency: Currency) -> None:
    for key, (minimum, maximum) in BOUNDS.items():
        value = getattr(configured, key)
        if value is not None and not minimum <= value <= maximum:
            low, high, given = map(currency.format if key.endswith("_minor") else str, (minimum, maximum, value))
            raise BadPlan(advise(LIMIT_NAMES.get(key, key), f" must be from {low} to {high}, not {given}"))
    if not 1 <= clones.wristbands <= WRISTBANDS_MAX:
        raise BadPlan(f"the number of cloned wristbands must be from 1 to {WRISTBANDS_MAX}, not {clones.wristbands}")
