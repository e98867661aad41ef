"""Sign the closing of a story from the people simulator, and read what it pays."""

from gateway.settlement.journal.reading import read_journal
from mesh.office.closing.outcome import Answers
from mesh.office.closing.plan import has_unsigned_outcomes, plan_closing
from tests.simulators.people.money import closing


def sign(event, choice=None):
    """Sign the preview, and return it."""
    changes = {card.hex(): choice for card in event.counters.cards.values()} if choice else {}
    plan = plan_closing(event.copy_office("Office", event.venue.office).as_holdings(), Answers(changes=changes))
    for kind, body in plan.entries:
        event.venue.publish(kind, body)
    assert not has_unsigned_outcomes(event.office)
    assert plan.total_risk_minor == sum(read_journal(event.office).risks.values())
    return plan


def outcome(event):
    """Return what Ann is owed and Summary's risks, in euros."""
    paid_minor = sum(event.payable(band).amount_minor for band in event.truth.guests[0].wristbands)
    return paid_minor / 100, {risk: minor / 100 for risk, minor in read_journal(event.office).risks.items() if minor}


def close(event):
    closing.gather(event)
    sign(event)
    return outcome(event)
