"""Who sells: the names of cashiers, and what their PINs are known by. Pure, but for the time that a hash takes.

::

    STAFF body = [1, [digest(32), ...], salt(16), [[number, name, hash(16)], ...]]

A PIN says who sold, and keeps nobody out: there are few enough of them to try them all, whatever the hash. What keeps
strangers out is the device's certificate. The hash is there so that nobody reads a colleague's PIN in passing. All PINs
of a list differ, so one is enough to say who it is.
"""

from __future__ import annotations

from typing import TypeAlias

from mesh.entries.staff import (
    StaffList,
)
from mesh.views.lists.published import PublishedView

StaffView: TypeAlias = PublishedView[StaffList]
"""The lists of people that are known."""
