"""The commands that `tapmesh join` suggests."""

from pathlib import Path

import pytest

from mesh.commands.join import suggest_programs
from mesh.core.kinds import Role

UPSTREAM = " --upstream https://SETTLEMENT_HOST:7443"


@pytest.mark.parametrize(
    ("roles", "expected"),
    [
        ("reader", "reader run --dir d"),
        ("till", "reader run --dir d"),
        ("till manager", "reader run --dir d"),
        ("till courier", "reader run --dir d"),
        ("till gateway", "reader run --dir d" + UPSTREAM),
        ("gateway", "gateway run --dir d" + UPSTREAM),
        ("courier", "courier run --dir d"),
        ("courier gateway", "courier run --dir d" + UPSTREAM),
        ("manager", "node run --dir d"),
        ("settlement", "settlement run --dir d --listen 0.0.0.0:7443"),
    ],
)
def test_suggestion_puts_every_role_to_use(roles, expected):
    assert suggest_programs(frozenset(map(Role, roles.split())), Path("d"), has_zone=True) == [f"tapmesh {expected}"]


def test_settlement_service_with_another_role_needs_two_programs():
    assert suggest_programs(frozenset({Role.SETTLEMENT, Role.TILL}), Path("my dir"), has_zone=False) == [
        "tapmesh settlement run --dir 'my dir' --listen 0.0.0.0:7443",
        "tapmesh reader run --dir 'my dir' --zone ZONE",
    ]
