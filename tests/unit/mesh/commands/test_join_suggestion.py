"""The commands that `tapmesh join` suggests."""

from pathlib import Path

import pytest

from mesh.commands.join import suggest_program
from mesh.core.kinds import Role


@pytest.mark.parametrize(
    ("roles", "expected"),
    [
        ("reader", "reader run --dir d"),
        ("till", "reader run --dir d"),
        ("till manager", "reader run --dir d"),
        ("till courier", "reader run --dir d"),
        ("till gateway", "reader run --dir d"),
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
    assert suggestion == "tapmesh reader run --dir 'my dir' --zone ZONE"
