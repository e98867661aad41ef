"""Firefox and WebKit for tests, with one tab each.

Firefox speaks WebDriver BiDi itself. WebKitGTK needs its WebDriver server and a display.
"""

import http.client
import json
import os
import signal
import socket
import subprocess
import sys
import time
from contextlib import ExitStack, closing, suppress

from wsproto import ConnectionType, WSConnection, events

from tests.support.browser.tab import BrowserError, ErrorLog, Tab
from tests.support.deadline import DEADLINE_S
from tests.support.processes.programs import free_tcp_ports

POLL_S = 0.05
CAPABILITIES = {"alwaysMatch": {"acceptInsecureCerts": True}}
_PASS_SOCKET = "import socket as s; tcp = s.socket(); s.send_fds(s.socket(fileno=0), [b'.'], [tcp.fileno()])"
FIREFOX_PREFERENCES = {
    "network.dns.disabled": True,  # Its own background requests go nowhere.
    # Processes and pages that no test uses take a quarter of the CPU time of a start.
    "browser.newtab.preload": False,
    "browser.newtabpage.enabled": False,
    "browser.tabs.remote.separatePrivilegedContentProcess": False,
    "browser.translations.enable": False,
    "dom.ipc.processPrelaunch.enabled": False,
    "extensions.webextensions.remote": False,
    "media.rdd-process.enabled": False,
    "network.process.enabled": False,
}


def _tap(x, y):
    """Return the WebDriver actions of one tap. WebKitGTK performs them with a mouse pointer."""
    steps = [{"type": "pointerMove", "x": round(x), "y": round(y), "duration": 0}]
    steps += [{"type": "pointerDown", "button": 0}, {"type": "pointerUp", "button": 0}]
    return [{"type": "pointer", "id": "finger", "parameters": {"pointerType": "touch"}, "actions": steps}]


def _kill_group(process):
    with suppress(ProcessLookupError):  # It failed to start.
        os.killpg(process.pid, signal.SIGKILL)


class Browser(ExitStack, Tab):
    """A browser whose processes are killed at the end of the `with` block. `inside` is put before each command."""

    def __init__(self, inside=()):
        super().__init__()
        self._inside, self._log = inside, self.enter_context(closing(ErrorLog()))
        (self._port,) = free_tcp_ports(1)

    def run(self, script):
        call = f"(async () => ({script}))()"
        result = json.loads(
            self._await(f"{call}.then(value => ({{ value }}), e => ({{ error: `${{e}}` }})).then(JSON.stringify)")
        )
        if "error" in result:
            raise BrowserError(f"{script}: {result['error']}")
        return result.get("value")

    def _start(self, *command, environment=(), **options):
        options = {"stdout": subprocess.DEVNULL, "stderr": self._log, "start_new_session": True, **options}
        process = subprocess.Popen([*self._inside, *command], env=os.environ | dict(environment), **options)
        self.enter_context(process)
        self.callback(_kill_group, process)
        return process

    def _connect(self, driver):
        """Connect to the port of the process `driver`, with a socket created in the browser's network namespace."""
        ours, theirs = socket.socketpair()
        with ours, theirs:
            subprocess.run([*self._inside, sys.executable, "-c", _PASS_SOCKET], stdin=theirs, check=True)
            connection = self.enter_context(socket.socket(fileno=socket.recv_fds(ours, 1, 1)[1][0]))
        deadline = time.monotonic() + DEADLINE_S
        while connection.connect_ex(("127.0.0.1", self._port)):
            if driver.poll() is not None or time.monotonic() > deadline:
                raise self._log.error("the browser did not start")
            time.sleep(POLL_S)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        connection.settimeout(DEADLINE_S)
        return connection


class Firefox(Browser):
    def open(self, find_program, profile, preferences=()):
        preferences = FIREFOX_PREFERENCES | dict(preferences)
        profile.mkdir(exist_ok=True)
        lines = [f"user_pref({json.dumps(name)}, {json.dumps(value)});\n" for name, value in preferences.items()]
        (profile / "user.js").write_text("".join(lines))
        options = ("--headless", "--no-remote", "--profile", profile, "--remote-debugging-port", str(self._port))
        firefox = self._start(find_program("firefox-esr"), *options, environment={"HOME": str(profile)})
        self._socket, self._protocol = self._connect(firefox), WSConnection(ConnectionType.CLIENT)
        self._socket.sendall(self._protocol.send(events.Request(f"127.0.0.1:{self._port}", "/session")))
        self._events = self._receive_events()
        assert isinstance(next(self._events), events.AcceptConnection)
        self._call("session.new", capabilities=CAPABILITIES)
        self._tab = self._call("browsingContext.create", type="tab")["context"]
        return self

    def navigate(self, address):
        self._call("browsingContext.navigate", context=self._tab, url=address, wait="complete")

    def size(self, width, height):
        self._call("browsingContext.setViewport", context=self._tab, viewport={"width": width, "height": height})

    def touch_at(self, x, y):
        self._call("input.performActions", context=self._tab, actions=_tap(x, y))

    def press(self, key):
        """Press Tab, Enter, ArrowDown or a character's key."""
        value = {"Tab": "\ue004", "ArrowDown": "\ue015", "Enter": "\ue007"}.get(key, key)
        steps = [{"type": kind, "value": value} for kind in ("keyDown", "keyUp")]
        self._call("input.performActions", context=self._tab, actions=[{"type": "key", "id": "keys", "actions": steps}])

    def _await(self, promise):
        response = self._call("script.evaluate", expression=promise, target={"context": self._tab}, awaitPromise=True)
        if response["type"] != "success":
            raise BrowserError(f"{promise}: {response}")
        return response["result"]["value"]

    def screenshot(self):
        return self._call("browsingContext.captureScreenshot", context=self._tab)["data"]

    def _call(self, method, **parameters):
        request = json.dumps({"id": 1, "method": method, "params": parameters})
        self._socket.sendall(self._protocol.send(events.TextMessage(request)))
        text = ""
        for event in self._events:
            text += event.data
            if event.message_finished:
                break
        response = json.loads(text)
        if "error" in response:
            raise BrowserError(f"{method}: {response}")
        return response["result"]

    def _receive_events(self):
        while data := self._socket.recv(1 << 16):
            self._protocol.receive_data(data)
            yield from self._protocol.events()
        raise self._log.error("the browser ended")


class WebKit(Browser):
    def open(self, find_program, profile):
        style = profile / "gtk-3.0" / "gtk.css"
        style.parent.mkdir(parents=True, exist_ok=True)
        style.write_text("* { min-width: 0; padding: 0; margin: 0 }")  # The toolbar would be wider than a phone.
        options = ("-displayfd", "1", "-screen", "0", "1600x1200x24", "-nolisten", "unix", "-nolock")
        display = self._start(find_program("Xvfb"), *options, stdout=subprocess.PIPE)
        if not (number := display.stdout.readline()):
            raise self._log.error("the browser's display did not start")
        environment = {"DISPLAY": f":{int(number)}", "GDK_BACKEND": "x11", "HOME": str(profile)}
        environment |= {"LIBGL_ALWAYS_SOFTWARE": "1", "NO_AT_BRIDGE": "1", "WEBKIT_DISABLE_COMPOSITING_MODE": "1"}
        environment |= {"XDG_CONFIG_HOME": str(profile)}
        driver = self._start(find_program("WebKitWebDriver"), f"--port={self._port}", environment=environment)
        self._http = self.enter_context(closing(http.client.HTTPConnection("127.0.0.1", self._port)))
        self._http.sock, self._http.auto_open = self._connect(driver), False
        self._session = ""
        try:
            self._session = "/" + self._call("POST", "", capabilities=CAPABILITIES)["sessionId"]
        except (BrowserError, OSError) as error:  # The driver starts the browser only now.
            raise self._log.error("the browser did not start") from error
        self._toolbar = self._call("GET", "/window/rect")["height"] - self.run("innerHeight")
        return self

    def navigate(self, address):
        self._call("POST", "/url", url=address)

    def size(self, width, height):
        self._call("POST", "/window/rect", width=width, height=height + self._toolbar)

    def touch_at(self, x, y):
        self._call("POST", "/actions", actions=_tap(x, y))

    def _await(self, promise):
        return self._call("POST", "/execute/async", script=f"{promise}.then(arguments[0])", args=[])

    def screenshot(self):
        # The driver waits for the next repaint, so keep the page repainting with a change that cannot be seen.
        keyframes = "{ boxShadow: ['0 0 0 #0000', '0 0 1px #0001'] }, { duration: 100, iterations: Infinity }"
        self.run(f"void (window.repainting = document.body.animate({keyframes}))")
        picture = self._call("GET", "/screenshot")
        self.run("repainting.cancel()")
        return picture

    def _call(self, method, path, **parameters):
        self._http.request(method, f"/session{self._session}{path}", json.dumps(parameters) if parameters else None)
        response = self._http.getresponse()
        value = json.load(response)["value"]
        if response.status != 200:
            raise BrowserError(f"{path}: {value}")
        return value
