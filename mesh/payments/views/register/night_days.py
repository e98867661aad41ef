"""The part of a business day that falls in one night. A day spans several nights if its drawer was not counted."""

from collections.abc import Sequence

from mesh.payments.views.register.day import BusinessDay, DrawerTotals, add_records, day_after
from mesh.payments.views.sales.journal import JournalRecord
from mesh.values import replace


def part_in_night(
    day: BusinessDay, records: Sequence[JournalRecord], night: int | None
) -> tuple[BusinessDay, Sequence[JournalRecord]]:
    """Return the totals and records of a day within a night, or within the whole event if `night` is None.

    A part opens with the cash and the running totals that the earlier parts left. Only the part with the count has a
    difference, which is that of the whole day.
    """
    own = records if night is None else [record for record in records if record.night == night]
    if night is None or len(own) == len(records):
        return day, records
    has_count = day.is_closed and records[-1].night == night
    carried_minor = day.drawer.carried_minor
    earlier = BusinessDay(
        drawer=DrawerTotals(carried_minor, carried_minor=carried_minor),
        total_before_minor=day.total_before_minor,
        absolute_before_minor=day.absolute_before_minor,
    )
    add_records(earlier, [record for record in records if record.night < night or (has_count and record.night > night)])
    part = replace(day_after(earlier.closing, earlier.expected_minor), z=day.z)
    part.signed_after_restore = day.signed_after_restore
    add_records(part, own)
    return part, own
