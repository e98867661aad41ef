"""The commands that `tapmesh join` suggests."""

from pathlib import Path

import pytest

from mesh.commands.join import suggest_program
from mesh.core.kinds import Role

REGISTER = "--detect-device --wait-for-device --screen --browser"


@pytest.mark.parametrize(
    ("roles", "expected"),
    [
        ("reader", f"reader run --dir d {REGISTER}"),
        ("till", f"reader run --dir d {REGISTER}"),
        ("till manager", f"reader run --dir d {REGISTER}"),
        ("till courier", f"reader run --dir d {REGISTER}"),
        ("till gateway", f"reader run --dir d {REGISTER}"),
        ("gateway", "gateway run --dir d"),
        ("gateway settlement", "gateway run --dir d"),
        ("courier", "courier run --dir d"),
        ("courier gateway", "courier run --dir d"),
        ("manager", "node run --dir d"),
        ("settlement", "settlement run --dir d --listen 0.0.0.0:7443"),
    ],
)
def test_suggestion_puts_every_role_to_use(roles, expected):
    assert suggest_program(frozenset(map(Role, roles.split())), Path("d"), has_zone=True) == f"tapmesh {expected}"


def test_suggestion_quotes_the_directory_and_asks_for_a_missing_zone():
    suggestion = suggest_program(frozenset({Role.TILL}), Path("my dir"), has_zone=False)
    assert suggestion == f"tapmesh reader run --dir 'my dir' --zone ZONE {REGISTER}"
