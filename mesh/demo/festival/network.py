"""The site's network. No program discovers another, so every connection passes through one of these relays."""

from contextlib import suppress
from typing import Final, NamedTuple

import trio

from mesh.courier.messages import parse_inventory
from mesh.courier.parcels import ChunkName
from mesh.demo.event import LOOPBACK
from mesh.demo.festival.frames import FrameProxy
from mesh.demo.festival.site import COURIER, GATEWAY, LINKS, MAIN_BAR, MOBILE_DATA, OFFICE_LINKS, REGISTERS, SERVER
from mesh.demo.relay import Route, StreamHandler, listen
from mesh.errors import PeerError
from mesh.limits import HANDSHAKE_S_MAX
from mesh.web.http import Request

GUEST_PAGE: Final = "Guest page"
_DIAL_WAIT_S: Final = HANDSHAKE_S_MAX - 1
"""As on a dead network, a dial hangs instead of failing, and succeeds if the network returns meanwhile."""


class Ports(NamedTuple):
    """Where a running program listens."""

    main: int | None = None
    phones: int | None = None
    screen: int | None = None


class Network:
    def __init__(self) -> None:
        self.cut: set[str] = set()
        """The networks that are down."""
        self.courier_at = MAIN_BAR
        self.has_mobile_data = False
        self.phone_chunks: set[ChunkName] = set()
        """What the phone last told a device that it carries."""
        self.relays: dict[str | tuple[str, str], str] = {}
        """HOST:PORT for each link, the guest page, mobile data, and the courier's link to the device that it visits."""
        self.frames: dict[str, str] = {}
        """The address of each register's page, and of the courier's."""
        self._ports: dict[str, Ports] = {}
        self._routes: dict[str | tuple[str, str], Route] = {link: Route(_DIAL_WAIT_S) for link in LINKS}
        self._routes |= {key: Route(_DIAL_WAIT_S) for key in (GUEST_PAGE, COURIER)}
        self._routes |= {link: Route() for link in OFFICE_LINKS}  # The office would wait for a dial that hangs.
        self._routes[MOBILE_DATA] = Route()
        self._screens = {name: Route() for name in REGISTERS}
        self._phone, self._phone_files = Route(), Route()

    async def open(self, nursery: trio.Nursery, page_port: int) -> None:
        async def serve(handler: StreamHandler) -> str:
            return f"{LOOPBACK}:{await listen(nursery, handler)}"

        def screen_proxy(name: str) -> FrameProxy:
            return FrameProxy(page_port, lambda _: self._screens[name])

        self.relays = {key: await serve(route.forward) for key, route in self._routes.items()}
        proxies = {name: screen_proxy(name) for name in REGISTERS} | {COURIER: FrameProxy(page_port, self._route_phone)}
        self.frames = {name: f"http://{await serve(proxy.serve)}/" for name, proxy in proxies.items()}

    def set_ports(self, name: str, ports: Ports) -> None:
        self._ports[name] = ports
        self._switch()

    def set_connected(self, network: str, is_connected: bool) -> None:
        (self.cut.discard if is_connected else self.cut.add)(network)
        self._switch()

    def set_mobile_data(self, is_on: bool) -> None:
        self.has_mobile_data = is_on
        self._switch()

    def walk(self, place: str) -> None:
        """Move the courier to a device. Its access point for phones works without the zone's network."""
        self.courier_at = place
        self._switch()

    def is_possible(self, link: tuple[str, str]) -> bool:
        """Return True if both devices are running, and nothing between them is cut."""
        return all(self._ports_of(name).main for name in link) and not LINKS[link] & self.cut

    def _ports_of(self, name: str) -> Ports:
        return self._ports.get(name, Ports())

    def _switch(self) -> None:
        for link in LINKS:
            self._routes[link].switch_to(self._ports_of(link[1]).main if self.is_possible(link) else None)
        for link, networks in OFFICE_LINKS.items():
            self._routes[link].switch_to(None if networks & self.cut else self._ports_of(link[1]).main)
        self._routes[GUEST_PAGE].switch_to(self._ports_of(GUEST_PAGE).main)
        self._routes[COURIER].switch_to(self._ports_of(self.courier_at).main)
        self._routes[MOBILE_DATA].switch_to(self._ports_of(SERVER).phones if self.has_mobile_data else None)
        for name, route in self._screens.items():
            route.switch_to(self._ports_of(name).screen)
        self._phone.switch_to(self._ports_of(self.courier_at).phones)
        self._phone_files.switch_to(self._ports_of(GATEWAY).phones)

    def _route_phone(self, request: Request) -> Route:
        """A courier keeps the page open, whereas a visitor may reload it anywhere. So its file is always in reach."""
        if request.path == "/carry" and request.headers.get("origin") == self.frames[COURIER].rstrip("/"):
            with suppress(PeerError):
                self.phone_chunks = parse_inventory(request.body).names
        return self._phone_files if request.path == "/" else self._phone
