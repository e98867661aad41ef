"""A venue whose layout is spelled out, not drawn from a seed."""

from dataclasses import dataclass

from mesh.core.kinds import Role
from tests.simulators.uplink.internet import Router
from tests.simulators.uplink.machine import Machine
from tests.simulators.uplink.venue import PORT, SimVenue, address

LATENCY_S = 0.05
_OPTIONS = {"": {}, "offline": {}, "designated": {"upstreams": (address(PORT),)}, "no-uplink": {"uplink": False}}


@dataclass(frozen=True)
class Layout:
    """A site lists its devices as `ROLE`, `ROLE:offline`, `ROLE:designated` or `ROLE:no-uplink`."""

    main: str
    camp: str = "reader"
    is_metered: bool = False


class ScriptedVenue(SimVenue):
    def __init__(self, layout, *arguments):
        self._layout = layout
        super().__init__(*arguments)
        self.is_metered = layout.is_metered

    def _make_site(self, site, size, directory):
        router, machines = Router(LATENCY_S), []
        for number, word in enumerate(getattr(self._layout, site).split(), 1):
            role, _, trait = word.partition(":")
            enrolled = self._authority.device(f"{site} {role} {number}", Role(role))
            machine = Machine(enrolled, directory, router, self.lan, self.tell)
            machine.is_online = trait != "offline"
            machine.options = {"metered": self._layout.is_metered, **_OPTIONS[trait]}
            machines.append(machine)
        assert len(machines) >= size
        return machines
