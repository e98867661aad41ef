"""Adds up nested reports, to compare the nights of an event with the whole."""

from collections import Counter

from tests.support.values import field_values, is_record


def amounts_in(reports, but=None):
    """Sum the integers of all reports by their path. Sums of zero, and the key `but`, are left out."""
    totals = Counter()

    def add(path, value):
        if is_record(value):
            value = field_values(value)
        if isinstance(value, list | tuple):
            value = dict(enumerate(value))
        if isinstance(value, dict):
            for key in value.keys() - {but}:
                add((*path, key), value[key])
        elif type(value) is int:
            totals[path] += value

    for report in reports:
        add((), report)
    return {path: total for path, total in totals.items() if total}
