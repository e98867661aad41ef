import pytest

pytest.register_assert_rewrite("tests.ondisk.recorded_reports")
