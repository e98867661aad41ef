"""The view of all published staff lists (:mod:`mesh.entries.staff`)."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TypeAlias

from mesh.entries.staff import StaffList
from mesh.views.lists.published import PublishedView

StaffView: TypeAlias = PublishedView[StaffList]


def cashier_names(lists: Iterable[StaffList]) -> dict[int, str]:
    """Return the newest name of every current and former cashier by number. `lists` is :meth:`StaffView.known`."""
    return {cashier.number: cashier.name for staff in reversed(list(lists)) for cashier in staff.cashiers}
