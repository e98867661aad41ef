"""The kernel's clock on systems other than Linux."""

from types import SimpleNamespace

import pytest

from mesh.shell.system import clock


@pytest.mark.parametrize("platform", ["win32", "darwin"])
def test_setting_the_clock_says_that_it_needs_linux(platform, monkeypatch):
    monkeypatch.setattr(clock, "sys", SimpleNamespace(platform=platform))
    monkeypatch.delattr(clock, "ctypes")
    monkeypatch.delattr(clock, "time")
    assert not clock.is_kernel_synchronised()
    with pytest.raises(OSError, match="needs Linux"):
        clock.set_system_clock(0)
