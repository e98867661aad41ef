"""The Wi-Fi options of `tapmesh board setup`: the couriers' access point and the mesh share a board's radios."""

import re
from dataclasses import dataclass, field

from reader.board import access_point, mesh_radio, radios
from reader.board.access_point import WifiOptions
from reader.board.machine import BoardError, Machine
from reader.board.mesh_radio import MeshOptions


@dataclass(frozen=True, slots=True)
class WifiRequest:
    """The command line. None leaves something as it is."""

    access_point: bool | None = None
    couriers: WifiOptions = field(default_factory=WifiOptions)
    mesh_radio: bool | None = None
    mesh: MeshOptions = field(default_factory=MeshOptions)
    country: str | None = None
    may_disconnect: bool = False


@dataclass(frozen=True, slots=True)
class WifiPlan:
    access_point: radios.RadioPlan | None
    mesh: radios.RadioPlan | None


def plan_wifi(machine: Machine, request: WifiRequest, *, has_access_point: bool, has_mesh: bool) -> WifiPlan:
    """Check the options against the machine, without changing it."""
    if request.couriers != WifiOptions() and not has_access_point:
        raise BoardError("the Wi-Fi options need --access-point. Nothing was changed")
    if request.mesh != MeshOptions() and not has_mesh:
        raise BoardError("the mesh options need --mesh-radio. Nothing was changed")
    if not (has_access_point or has_mesh):
        if request.country is not None or request.may_disconnect:
            raise BoardError("the Wi-Fi options need --access-point or --mesh-radio. Nothing was changed")
        return WifiPlan(None, None)
    country = _saved_country(machine) if request.country is None else radios.parse_country(machine, request.country)
    mesh = couriers = None
    if has_mesh:  # First, because fewer radios are capable of it.
        mesh = mesh_radio.plan_mesh_radio(
            machine,
            request.mesh,
            country,
            taken={access_point.find_radio(machine), request.couriers.radio},
            may_replace=bool(request.mesh_radio),
            may_disconnect=request.may_disconnect,
        )
    if has_access_point:
        couriers = access_point.plan_access_point(
            machine,
            request.couriers,
            country,
            taken={mesh_radio.RESERVATION.find(machine), None if mesh is None else mesh.radio},
            may_replace=bool(request.access_point),
            may_disconnect=request.may_disconnect,
        )
    return WifiPlan(couriers, mesh)


def apply_wifi(machine: Machine, request: WifiRequest, plan: WifiPlan, language: str) -> list[str]:
    """Start or remove the access point and the mesh. Return the units that should now run."""
    units = []
    if plan.access_point is not None:
        units += access_point.install(machine, plan.access_point, language)
    if plan.mesh is not None:
        mesh_radio.install(machine, plan.mesh)
        units.append(mesh_radio.UNIT)
    # Last, because a radio that is given back may get the name under which another was planned.
    release_radios(machine, request)
    return units


def release_radios(machine: Machine, request: WifiRequest) -> None:
    if request.access_point is False:
        access_point.uninstall(machine)
    if request.mesh_radio is False:
        mesh_radio.uninstall(machine)


def _saved_country(machine: Machine) -> str | None:
    """Return the country of an earlier setup, or else the kernel's, which Raspberry Pi Imager sets."""
    kernel = re.match(r"global\ncountry ([A-Z]{2}):", machine.run_optional("iw", "reg", "get"))
    saved = [access_point.saved_country(machine), mesh_radio.saved_country(machine)]
    if mesh_radio.is_chosen(machine):
        saved.reverse()  # The other file may be left from an earlier event.
    return saved[0] or saved[1] or (kernel[1] if kernel else None)
