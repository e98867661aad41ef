"""The commands behind the page's controls. Each is a JSON array, such as ``["tap", "Blue", "Till"]``."""

import base64

from mesh.demo.event import root_certificate
from mesh.demo.festival.festival import Festival
from mesh.demo.festival.site import NETWORKS, REGISTERS, TILL, ZONES
from mesh.demo.festival.tray import NotPossible
from mesh.demo.processes import run


async def execute(festival: Festival, command: object) -> None:
    """Carry out a command, or raise :class:`NotPossible`."""
    tray = festival.tray
    match command:
        case ["tap" | "pull" as how, str(name), str(register)] if name in tray.wristbands and register in REGISTERS:
            await tray.tap(tray.wristbands[name], festival.counters[register], pull_away=how == "pull")
        case ["clone", str(name)] if name in tray.wristbands:
            await tray.clone(tray.wristbands[name])
        case ["scan"]:
            await tray.scan_ticket(festival.counters[TILL])
        case ["add"]:
            tray.add()
        case ["attend", str(register)] if register in REGISTERS:
            festival.counters[register].attend()
        case ["power", str(register), bool(has_power)] if register in REGISTERS:
            await festival.set_power(register, has_power)
        case ["network", str(network), bool(is_connected)] if network in NETWORKS:
            festival.network.set_connected(network, is_connected)
        case ["mobile data", bool(is_on)]:
            festival.network.set_mobile_data(is_on)
        case ["walk", str(place)] if place in ZONES:
            festival.network.walk(place)
        case ["crowd", bool(is_present)]:
            festival.crowd.switch(is_present)
        case ["resend"]:
            await festival.resend()
        case _:
            raise NotPossible("This festival has no such control or wristband.")


async def export_proof(festival: Festival, case_id: str) -> dict[str, object]:
    """Return a case's proof and the venue's certificate in base64, and what `tapmesh cases verify` says of them."""
    if case_id not in festival.cases:
        raise NotPossible("This festival has no such double spend.")
    site, data = festival.programs.site, bytes.fromhex(festival.cases[case_id].fields["case"])
    proof, root = site / f"{case_id}-{len(data)}.cbor", root_certificate(site)
    if not proof.exists():
        proof.write_bytes(data)
    files = {"case.cbor": data, "venue.pem": root.read_bytes()}
    return {
        "files": {name: base64.b64encode(contents).decode() for name, contents in files.items()},
        "verdict": await run("cases", "verify", proof, "--root", root),
    }
