"""What the doctor looks at around the device: interfaces, multicast, who announces themselves, who can be reached.

A network that keeps its devices apart (client isolation) lets a device hear itself and nobody else, or hear others and
not reach them. Both are told apart from a network on which multicast does not work at all, and from being alone.
"""

from __future__ import annotations

import queue
import secrets
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from typing import Any, Final

from zeroconf import BadTypeInNameException, ServiceBrowser, ServiceInfo, ServiceStateChange, Zeroconf

from mesh.core.certificate import DeviceCertificate
from mesh.core.zone import plain_zone
from mesh.errors import LocalError, TapmeshError
from mesh.limits import DISCOVERED_NAMES_MAX
from mesh.shell.doctor.checks import Diagnosis, ExaminedDevice, Severity
from mesh.shell.identity.keys import Identity
from mesh.shell.net.discovery import SERVICE_TYPE, NodeAnnouncement, PeerFound, parse_peer
from mesh.shell.net.duplicate_identity import duplicate_alert
from mesh.shell.net.mdns import (
    MDNS_ERRORS,
    OwnAddress,
    close_mdns,
    no_network_reason,
    open_mdns,
    own_addresses,
    register,
)
from mesh.shell.net.network import Endpoint
from mesh.shell.net.probe import Prober, ProbeResult, ProbeVerdict
from mesh.shell.service.status_socket import connect_status
from mesh.shell.system.output import Json

PROBE_TYPE: Final = "_tapmesh-probe._tcp.local."
LISTEN_S: Final = 3.0
"""A node that starts is heard within 1.3 s; one that runs answers a question at once."""
PROBES_AT_ONCE: Final = 8
"""Discovered devices are tested in batches of this size, until a batch has a usable one."""
STATUS_S_MAX: Final = 3.0
_ISOLATION: Final = (
    "this network may keep devices apart (client isolation): switch that off in the access point, or put a gateway on "
    'its cable; where only multicast is blocked, name a device: --peer ADDRESS:PORT, or peer = ["..."] in its file'
)
_REMEDIES: Final = {
    ProbeVerdict.UNREACHABLE: f"check that the device runs; {_ISOLATION}",
    ProbeVerdict.OTHER_PROGRAM: "set `peer` to the address and port that the other device shows in its READY line",
    ProbeVerdict.OTHER_EVENT: "enrol that device for this event, or correct `peer`",
    ProbeVerdict.OTHER_ZONE: "correct `zone`, or name a gateway or a device of this zone as `peer`",
    ProbeVerdict.REFUSED: "see the output of the other device; a revoked device must be enrolled again",
    ProbeVerdict.STALLED: "check the port number, the signal, and the MTU of every bridge and tunnel on the way",
}
_RESOLVE_MS: Final = 1_000
_PROBE_PORT: Final = 9
"""Nobody is meant to connect to the probe (RFC 863)."""


@dataclass(frozen=True, slots=True)
class NetworkSurvey:
    """What was heard and reached. `reached` has an entry for every peer that was tried, by its address."""

    hears_itself: bool
    discovered: tuple[PeerFound, ...]
    probes: dict[str, ProbeResult]


def check_network(patient: ExaminedDevice) -> list[Diagnosis]:
    """Interfaces, multicast, peers; a device without any network sells, so being alone is a remark."""
    identity, settings = patient.identity, patient.settings
    if not isinstance(identity, Identity) or isinstance(settings, LocalError):
        return []
    if settings.is_off("network"):
        return [Diagnosis("network", Severity.GOOD, "none: this device is set to sell without one")]
    wanted, peers = settings.text("interface"), settings.addresses("peer")
    interfaces = None if wanted is None else [wanted]
    here = own_addresses(interfaces)
    # While no program runs here, whatever announces this device's name is another machine, and is tested too.
    own = NodeAnnouncement(
        identity.root.venue_id.hex()[:16], identity.certificate.node if patient.running else "", "", 1
    )
    revoked = () if isinstance(patient.stored, TapmeshError) else patient.stored.trust.revocations.serials()
    zone = _status(patient).get("zone") or settings.text("zone") or _only_zone(patient)
    prober = Prober(identity, zone, frozenset(revoked), partial(_may_be_linked, patient))
    lacking = no_network_reason(here, interfaces)
    try:
        around = None if lacking else survey_network(own, here, peers, prober)
    except MDNS_ERRORS as error:
        around, lacking = None, str(error)
    if around is None:
        todo = "plug the cable in or join the bar's Wi-Fi; sales go on without, but nothing is shared"
        return [Diagnosis("network", Severity.BAD, f"no network to find other devices on ({lacking})", todo)]
    checks = [_check_addresses(here), _check_multicast(around, peers), _check_peers(around, peers)]
    copies = [address for address, result in around.probes.items() if result.verdict is ProbeVerdict.OWN_IDENTITY]
    if copies and not patient.running and not _status(patient):  # A running program reports duplicates itself.
        alert = duplicate_alert(identity.certificate.name, f"the other is at {copies[0]}", is_own=True)
        checks.append(Diagnosis(alert.code, Severity.BAD, alert.text, alert.todo))
    return checks


def _status(patient: ExaminedDevice) -> dict[str, Any]:
    """Return the current status of the running program; empty if none answers."""
    with suppress(TapmeshError), connect_status(patient.directory, STATUS_S_MAX) as program:
        return program.request()
    return {}


def _only_zone(patient: ExaminedDevice) -> str | None:
    document = None if isinstance(patient.stored, TapmeshError) else patient.stored.document.document()
    return document.zones[0] if document is not None and len(document.zones) == 1 else None


def _may_be_linked(patient: ExaminedDevice, peer: DeviceCertificate) -> bool:
    linked = _status(patient).get("peers")
    if linked is None:
        return patient.running is not None
    return any(one["serial"] == str(peer.serial) for one in linked)


def _check_addresses(here: Sequence[OwnAddress]) -> Diagnosis:
    """Without IPv4 devices still meet; a gateway or a person at another machine may need it all the same."""
    addresses = [str(own.ip) for own in here]
    text, facts = f"address {', '.join(addresses)}", {"addresses": list[Json](addresses)}
    if any(own.ip.version == 4 for own in here):
        return Diagnosis("network", Severity.GOOD, text, facts=facts)
    todo = (
        "devices find each other all the same, but not those with an older version. See whether the router runs, which "
        "gives out the addresses, or give each device a fixed one"
    )
    return Diagnosis("network", Severity.REMARK, f"{text}, and no IPv4 address", todo, facts)


def _check_multicast(around: NetworkSurvey, peers: Sequence[str]) -> Diagnosis:
    facts: dict[str, Json] = {"hears_itself": around.hears_itself, "heard": len(around.discovered)}
    if around.hears_itself:
        return Diagnosis("multicast", Severity.GOOD, "this device hears its own announcement", facts=facts)
    text = "this device does not hear even its own announcement: multicast (UDP port 5353) is blocked on it"
    if any(result.is_usable for address, result in around.probes.items() if address in peers):
        said = f"{text}; the peers that are set are reached all the same"
        return Diagnosis("multicast", Severity.REMARK, said, None, facts)
    todo = 'open it in the firewall, or name a device of its zone: --peer ADDRESS:PORT, or peer = ["..."] in its file'
    return Diagnosis("multicast", Severity.BAD, text, todo, facts)


def _check_peers(around: NetworkSurvey, peers: Sequence[str]) -> Diagnosis:
    results = {
        address: result
        for address, result in sorted(around.probes.items())
        if result.verdict is not ProbeVerdict.OWN_IDENTITY
        and (result.verdict is not ProbeVerdict.OTHER_ZONE or address in peers)
    }
    reached = [address for address, result in results.items() if result.is_usable]
    facts: dict[str, Json] = {
        "heard": [_peer_fields(peer) for peer in around.discovered],
        "reached": reached,
        "unreached": [address for address in results if address not in reached],
        "probes": {at: {"verdict": one.verdict.value, "detail": one.detail} for at, one in around.probes.items()},
    }
    if not results:
        text = f"no other device of this {'zone' if around.discovered else 'venue'} announces itself here"
        todo = f"if one is running beside this one: {_ISOLATION}. Alone it sells all the same"
        return Diagnosis("peers", Severity.REMARK, text, todo, facts)
    findings = [f"{address}: {one.detail}" for address, one in results.items() if one.verdict is not ProbeVerdict.OK]
    remedies = "; ".join(dict.fromkeys(_REMEDIES[one.verdict] for one in results.values() if not one.is_usable))
    if not reached:
        return Diagnosis("peers", Severity.BAD, "; ".join(findings), remedies, facts)
    text = f"{len(around.discovered)} devices of this venue announce themselves; reached: {', '.join(reached)}"
    outcome = Severity.REMARK if findings else Severity.GOOD
    return Diagnosis("peers", outcome, "; ".join([text, *findings]), remedies or None, facts)


def _peer_fields(peer: PeerFound) -> dict[str, Json]:
    return {"node": peer.node, "zone": peer.zone, "port": peer.port, "addresses": list(peer.addresses)}


def survey_network(
    own: NodeAnnouncement, here: Sequence[OwnAddress], peers: Sequence[str], prober: Prober
) -> NetworkSurvey:
    """Announce a probe and listen for it and for this venue's devices, then test links to them; takes a few seconds.

    Raises `MDNS_ERRORS` where that cannot be. Announces nothing under the device's own name: it may be running.
    """
    with _mdns(here) as speaker, _mdns(here) as listener:
        names: queue.Queue[str] = queue.Queue(DISCOVERED_NAMES_MAX)
        probe = f"{secrets.token_hex(8)}.{PROBE_TYPE}"

        def on_change(zeroconf: Zeroconf, service_type: str, name: str, state_change: ServiceStateChange) -> None:
            if state_change is not ServiceStateChange.Removed:
                with suppress(queue.Full):
                    names.put_nowait(name)

        ServiceBrowser(listener, [PROBE_TYPE, SERVICE_TYPE], handlers=[on_change])
        server = f"tapmesh-probe-{probe.split('.', maxsplit=1)[0]}.local."
        addresses = [own.ip.packed for own in here]
        register(speaker, ServiceInfo(PROBE_TYPE, probe, port=_PROBE_PORT, server=server, addresses=addresses))
        heard = _collect_names(names, LISTEN_S)
        found = [peer for name in sorted(heard) if (peer := _resolve(listener, name, own, here)) is not None]
    return NetworkSurvey(probe in heard, tuple(found), _probe_all(prober, peers, found))


def _collect_names(names: queue.Queue[str], seconds: float) -> set[str]:
    heard: set[str] = set()
    latest = time.monotonic() + seconds
    while (left := latest - time.monotonic()) > 0:
        with suppress(queue.Empty):
            heard.add(names.get(timeout=left))
    return heard


def _resolve(zeroconf: Zeroconf, name: str, own: NodeAnnouncement, here: Sequence[OwnAddress]) -> PeerFound | None:
    if not name.endswith(SERVICE_TYPE):
        return None
    with suppress(*MDNS_ERRORS, BadTypeInNameException, ValueError):
        info = ServiceInfo(SERVICE_TYPE, name)
        if info.request(zeroconf, _RESOLVE_MS):
            return parse_peer(info, own, here)
    return None


def _probe_all(prober: Prober, configured: Sequence[str], found: Sequence[PeerFound]) -> dict[str, ProbeResult]:
    """Test every configured address and a sample of the discovered devices, those of other zones last."""
    results: dict[str, ProbeResult] = {}

    def probe_configured(address: str) -> ProbeResult:
        host, _, port = address.rpartition(":")
        return prober.probe(host.strip("[]"), int(port))

    def probe_found(peer: PeerFound) -> dict[str, ProbeResult]:
        tried = {}
        for host in peer.addresses:
            address = str(Endpoint(host, peer.port))
            tried[address] = results.get(address) or prober.probe(host, peer.port)
            if tried[address].verdict is not ProbeVerdict.UNREACHABLE:
                break
        return tried

    own_node, zone = prober.identity.certificate.node, plain_zone(prober.zone or "")
    near = [peer for peer in found if peer.node == own_node or peer.is_gateway or plain_zone(peer.zone) == zone]
    near.sort(key=lambda peer: (peer.node != own_node, not peer.is_gateway))
    groups = near, [peer for peer in found if peer not in near]
    batches = [group[at : at + PROBES_AT_ONCE] for group in groups for at in range(0, len(group), PROBES_AT_ONCE)]
    with ThreadPoolExecutor(PROBES_AT_ONCE) as pool:
        results.update(zip(configured, pool.map(probe_configured, configured), strict=True))
        for batch in batches:
            for tried in pool.map(probe_found, batch):
                results.update(tried)
            if any(result.is_usable for result in results.values()):
                break
    return results


@contextmanager
def _mdns(here: Sequence[OwnAddress]) -> Iterator[Zeroconf]:
    zeroconf = open_mdns(here)
    try:
        yield zeroconf
    finally:
        close_mdns(zeroconf)
