"""The view of all published staff lists (:mod:`mesh.entries.staff`)."""

from __future__ import annotations

from typing import TypeAlias

from mesh.entries.staff import StaffList
from mesh.views.lists.published import PublishedView

StaffView: TypeAlias = PublishedView[StaffList]
