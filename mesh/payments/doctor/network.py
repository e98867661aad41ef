"""The network checks of `tapmesh doctor`: interfaces, multicast, discovery and peer reachability.

Under client isolation, a device either discovers only itself, or discovers peers that it cannot reach. The checks
distinguish these cases from blocked multicast and from an empty network.
"""

import queue
import secrets
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from functools import partial
from itertools import batched
from typing import Final

from zeroconf import ServiceBrowser, ServiceInfo, ServiceStateChange, Zeroconf

from mesh.core.certificate import DeviceCertificate
from mesh.core.text import format_count
from mesh.core.zone import plain_zone
from mesh.errors import LocalError, TapmeshError
from mesh.limits import DISCOVERED_NAMES_MAX
from mesh.payments.doctor.checks import Diagnosis, ExaminedDevice, Severity, program_status
from mesh.payments.service.program import UnknownZone, choose_zone
from mesh.shell.identity.keys import Identity
from mesh.shell.net.discovery import SERVICE_TYPE, parse_peer, request_service
from mesh.shell.net.discovery_events import NodeAnnouncement, PeerFound
from mesh.shell.net.duplicate_identity import duplicate_alert
from mesh.shell.net.interfaces import OwnAddress, no_network_reason, own_addresses
from mesh.shell.net.mdns import MDNS_ERRORS, close_mdns, open_mdns, register
from mesh.shell.net.network import Endpoint
from mesh.shell.net.peer_cache import PeerCache
from mesh.shell.net.probe import Prober, ProbeResult, ProbeVerdict
from mesh.shell.net.routes import dialable_addresses
from mesh.shell.system.output import Json

PROBE_TYPE: Final = "_tapmesh-probe._tcp.local."
LISTEN_S: Final = 3.0
"""A starting node is discovered within 1.3 s; a running node responds to a query immediately."""
PROBES_AT_ONCE: Final = 8
"""Discovered devices are tested in batches of this size, until a batch has a usable one."""
_ISOLATION: Final = (
    "the network may use client isolation: disable it in the access point, or connect a gateway to the access point by "
    'cable. If only multicast is blocked, pass --peer ADDRESS:PORT or set peer = ["..."] in device.toml'
)
_REMEDIES: Final = {
    ProbeVerdict.UNREACHABLE: f"check that the device is running; {_ISOLATION}",
    ProbeVerdict.OTHER_PROGRAM: "set `peer` to the address and port that the other device shows in its READY line",
    ProbeVerdict.OTHER_EVENT: "enrol that device for this event, or correct `peer`",
    ProbeVerdict.OTHER_ZONE: (
        "devices of different zones sync directly unless one has `separate_zones` set: remove it, or correct `zone`"
    ),
    ProbeVerdict.OUTDATED: "install this release on that device; until then it is cut off, and keeps its sales",
    ProbeVerdict.REFUSED: "see the output of the other device; a revoked device must be enrolled again",
    ProbeVerdict.STALLED: "check the port number, the signal, and the MTU of every bridge and tunnel along the route",
}
_RESOLVE_MS: Final = 1_000
_PROBE_PORT: Final = 9
"""The discard port (RFC 863): the test announcement expects no connections."""


@dataclass(frozen=True, slots=True)
class NetworkSurvey:
    """The results of discovery, and of the link test for each address tried."""

    hears_itself: bool
    discovered: tuple[PeerFound, ...]
    probes: dict[str, ProbeResult]


def check_network(device: ExaminedDevice) -> list[Diagnosis]:
    """Check interfaces, multicast and peers. Finding no peers is only a remark, since a device can sell alone."""
    identity, settings = device.identity, device.settings
    if not isinstance(identity, Identity) or isinstance(settings, LocalError):
        return []
    if settings.is_off("network"):
        return [Diagnosis("network", Severity.GOOD, "switched off in this device's settings")]
    wanted, peers = settings.text("interface"), settings.addresses("peer")
    interfaces = None if wanted is None else [wanted]
    local_addresses = own_addresses(interfaces)
    # While no program runs here, whatever announces this device's name is another machine, and is tested too.
    own = NodeAnnouncement(
        identity.root.venue_id.hex()[:16], identity.certificate.node if device.running else "", "", 1
    )
    revoked = () if isinstance(device.stored, TapmeshError) else device.stored.revocations.serials()
    zone = program_status(device).get("zone") or _configured_zone(device, settings.text("zone"), identity)
    zone_bound = settings.is_on("separate_zones")
    prober = Prober(identity, zone, frozenset(revoked), partial(_may_be_linked, device), zone_bound=zone_bound)
    problem = no_network_reason(local_addresses, interfaces)
    try:
        survey = None if problem else survey_network(own, local_addresses, peers, prober)
    except MDNS_ERRORS as error:
        survey, problem = None, str(error)
    if survey is None:
        todo = "plug in the cable or join the bar's Wi-Fi; until then, sales continue but are not synced"
        return [Diagnosis("network", Severity.BAD, f"no network available for discovery ({problem})", todo)]
    if not settings.is_off("mdns") and not any(result.is_usable for result in survey.probes.values()):
        survey.probes.update(saved := _probe_saved(prober, interfaces))
        peers = [*peers, *saved]
    checks = [_check_addresses(local_addresses), _check_multicast(survey, peers), _check_peers(survey, peers)]
    if zone_bound:
        text = "this device does not sync with other zones, so a copied wristband can pay once in each"
        checks.append(Diagnosis("zones", Severity.REMARK, text, "remove `separate_zones` after the rehearsal"))
    duplicates = [address for address, result in survey.probes.items() if result.verdict is ProbeVerdict.OWN_IDENTITY]
    if duplicates and not device.running and not program_status(device):  # A running program reports duplicates itself.
        alert = duplicate_alert(identity.certificate.name, f"the other is at {duplicates[0]}", is_own=True)
        checks.append(Diagnosis(alert.code, Severity.BAD, alert.text, alert.todo))
    return checks


def _probe_saved(prober: Prober, interfaces: Sequence[str] | None) -> dict[str, ProbeResult]:
    """Test the latest peers at their saved addresses. Return only successes: the others may be switched off."""
    saved = [one for contact in PeerCache(prober.identity).contacts[-PROBES_AT_ONCE:] for one in contact.addresses]
    addresses = [str(Endpoint(*local)) for one in saved for local in dialable_addresses(interfaces, one)]
    return {address: result for address, result in _probe_all(prober, addresses, ()).items() if result.is_usable}


def _configured_zone(device: ExaminedDevice, requested: str | None, identity: Identity) -> str | None:
    with suppress(UnknownZone):
        return choose_zone(requested, device.config, identity.certificate)
    return None


def _may_be_linked(device: ExaminedDevice, peer: DeviceCertificate) -> bool:
    linked = program_status(device).get("peers")
    if linked is None:
        return device.running is not None
    return any(link["serial"] == str(peer.serial) for link in linked)


def _check_addresses(local_addresses: Sequence[OwnAddress]) -> Diagnosis:
    """Remark on a missing IPv4 address. The mesh works without one, but gateways and remote access may not."""
    addresses = [str(own.ip) for own in local_addresses]
    text, facts = f"address {', '.join(addresses)}", {"addresses": list[Json](addresses)}
    if any(own.ip.version == 4 for own in local_addresses):
        return Diagnosis("network", Severity.GOOD, text, facts=facts)
    todo = "devices still find each other. Check the router's DHCP server, or give each device a static address"
    return Diagnosis("network", Severity.REMARK, f"{text}, and no IPv4 address", todo, facts)


def _check_multicast(survey: NetworkSurvey, peers: Sequence[str]) -> Diagnosis:
    facts: dict[str, Json] = {"hears_itself": survey.hears_itself, "heard": len(survey.discovered)}
    if survey.hears_itself:
        return Diagnosis("multicast", Severity.GOOD, "works: this device receives its own announcement", facts=facts)
    text = "this device does not receive its own announcement: multicast (UDP port 5353) is blocked on this machine"
    if any(result.is_usable for address, result in survey.probes.items() if address in peers):
        message = f"{text}; known peers are still reachable"
        return Diagnosis("multicast", Severity.REMARK, message, None, facts)
    todo = (
        "open the port in the firewall, or configure a peer: pass --peer ADDRESS:PORT or set peer = "
        '["..."] in device.toml'
    )
    return Diagnosis("multicast", Severity.BAD, text, todo, facts)


def _check_peers(survey: NetworkSurvey, peers: Sequence[str]) -> Diagnosis:
    results = {
        address: result
        for address, result in sorted(survey.probes.items())
        if result.verdict is not ProbeVerdict.OWN_IDENTITY
    }
    reached = [address for address, result in results.items() if result.is_usable]
    facts: dict[str, Json] = {
        "heard": [_peer_fields(peer) for peer in survey.discovered],
        "reached": reached,
        "unreached": [address for address in results if address not in reached],
        "probes": {
            address: {"verdict": probe.verdict.value, "detail": probe.detail}
            for address, probe in survey.probes.items()
        },
    }
    if not results:
        text = "no other device of this venue was discovered"
        todo = f"this is normal for the first device, which works alone. If another is running nearby, {_ISOLATION}"
        return Diagnosis("peers", Severity.REMARK, text, todo, facts)
    findings = [
        f"{address}: {probe.detail}" for address, probe in results.items() if probe.verdict is not ProbeVerdict.OK
    ]
    remedies = "; ".join(dict.fromkeys(_REMEDIES[probe.verdict] for probe in results.values() if not probe.is_usable))
    if not reached:
        is_first_in_zone = not peers and all(probe.verdict is ProbeVerdict.OTHER_ZONE for probe in results.values())
        severity = Severity.REMARK if is_first_in_zone else Severity.BAD
        return Diagnosis("peers", severity, "; ".join(findings), remedies, facts)
    text = f"{format_count(len(survey.discovered), 'device')} of this venue discovered; reached: {', '.join(reached)}"
    severity = Severity.REMARK if findings else Severity.GOOD
    return Diagnosis("peers", severity, "; ".join([text, *findings]), remedies or None, facts)


def _peer_fields(peer: PeerFound) -> dict[str, Json]:
    return {"node": peer.node, "zone": peer.zone, "port": peer.port, "addresses": list(peer.addresses)}


def survey_network(
    own: NodeAnnouncement, local_addresses: Sequence[OwnAddress], peers: Sequence[str], prober: Prober
) -> NetworkSurvey:
    """Test multicast with a dummy service, discover the venue's devices and test links to them, in a few seconds.

    The device's own name is not announced, because it may be running. Raises `MDNS_ERRORS` if mDNS is unavailable.
    """
    with ExitStack() as stack:
        stack.callback(close_mdns, announcer := open_mdns(local_addresses))
        stack.callback(close_mdns, listener := open_mdns(local_addresses))
        names: queue.Queue[str] = queue.Queue(DISCOVERED_NAMES_MAX)
        probe = f"{secrets.token_hex(8)}.{PROBE_TYPE}"

        def on_change(zeroconf: Zeroconf, service_type: str, name: str, state_change: ServiceStateChange) -> None:
            if state_change is not ServiceStateChange.Removed:
                with suppress(queue.Full):
                    names.put_nowait(name)

        ServiceBrowser(listener, [PROBE_TYPE, SERVICE_TYPE], handlers=[on_change])
        server = f"tapmesh-probe-{probe.split('.', maxsplit=1)[0]}.local."
        addresses = [own.ip.packed for own in local_addresses]
        register(announcer, ServiceInfo(PROBE_TYPE, probe, port=_PROBE_PORT, server=server, addresses=addresses))
        seen = _collect_names(names, LISTEN_S)
        found = [peer for name in sorted(seen) if (peer := _resolve(listener, name, own, local_addresses)) is not None]
    return NetworkSurvey(probe in seen, tuple(found), _probe_all(prober, peers, found))


def _collect_names(names: queue.Queue[str], seconds: float) -> set[str]:
    seen: set[str] = set()
    deadline = time.monotonic() + seconds
    while (remaining_s := deadline - time.monotonic()) > 0:
        with suppress(queue.Empty):
            seen.add(names.get(timeout=remaining_s))
    return seen


def _resolve(
    zeroconf: Zeroconf, name: str, own: NodeAnnouncement, local_addresses: Sequence[OwnAddress]
) -> PeerFound | None:
    if not name.endswith(SERVICE_TYPE):
        return None
    info = request_service(zeroconf, name, timeout_ms=_RESOLVE_MS)
    return None if info is None else parse_peer(info, own, local_addresses)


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
    batches = [batch for group in groups for batch in batched(group, PROBES_AT_ONCE)]
    with ThreadPoolExecutor(PROBES_AT_ONCE) as pool:
        results.update(zip(configured, pool.map(probe_configured, configured), strict=True))
        for batch in batches:
            for tried in pool.map(probe_found, batch):
                results.update(tried)
            if any(result.is_usable for result in results.values()):
                break
    return results
