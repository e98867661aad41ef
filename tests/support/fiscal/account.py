"""The real `tapmesh fiscal` commands against an in-process mock API that starts with an empty account."""

import json
from copy import replace
from datetime import UTC, datetime
from email.utils import format_datetime
from urllib.parse import parse_qsl, urlsplit

from click.testing import CliRunner

from gateway.fiscal import client, service
from gateway.fiscal.company import EXAMPLE
from gateway.fiscal.outbox import open_outbox
from gateway.fiscal_trial.initial_state import create_state
from gateway.fiscal_trial.rules import TrialContext, handle_request
from gateway.fiscal_trial.wire import TrialRequest
from mesh.cli import main
from mesh.core.kinds import Role
from mesh.web.http import JSON, Response
from tests.support.factory import Venue

NOW = datetime(2026, 7, 4, 19, tzinfo=UTC)


class PowerCut(Exception):
    pass


class Account:
    """A machine of one venue, and the transport of its API clients. `settings` are those of the mock."""

    def __init__(self, directory, monkeypatch, **settings):
        directory.mkdir(exist_ok=True)
        self.directory, self.venue, self.machines = directory, Venue(), 0
        self.state, group = create_state(b"account", NOW)
        for name, value in {"tokens_per_minute": "1000", **settings}.items():
            self.state = replace(self.state, settings=self.state.settings.with_value(name, value))
        self.key = directory / "account.key"
        self.key.touch(mode=0o600)
        self.key.write_text(f"{group.key}\n{group.secret}\n")
        self.requests, self.statuses = [], []
        self.faults = {}
        """By index in `requests`: "cut" or "lost", which both strike after the API has handled the request."""
        self.replace_machine()
        monkeypatch.setattr(client, "HttpsTransport", lambda *_: self)

    def replace_machine(self):
        self.machines += 1
        name = f"settlement {self.machines}"
        self.machine = self.venue.device(name, Role.SETTLEMENT).write_directory(self.directory / name)

    async def send(self, request):
        parts = urlsplit(request.path)
        query = dict(parse_qsl(parts.query, keep_blank_values=True))
        parsed = TrialRequest(request.method, parts.path, request.headers, request.body, query)
        response, self.state = handle_request(self.state, parsed, TrialContext(NOW))
        fault = self.faults.pop(len(self.requests), None)
        self.requests.append(f"{request.method} {parts.path}")
        self.statuses.append(response.status)
        if fault == "cut":
            raise PowerCut
        if fault == "lost":
            return client.RequestFailure("it broke off", may_have_arrived=True)
        headers = {"date": format_datetime(NOW, usegmt=True), **response.headers}
        return Response(response.status, JSON, json.dumps(response.body).encode(), headers=headers)

    def run(self, *words, fails=False):
        result = CliRunner().invoke(
            main, ["fiscal", *map(str, words), "--dir", str(self.machine)], catch_exceptions=False
        )
        assert bool(result.exit_code) == fails, result.output
        return result.output

    def set_up(self, company=EXAMPLE, *, fails=False):
        path = self.directory / "company.toml"
        path.write_text(company, encoding="utf-8")
        return self.run("setup", path, "--api", "http://127.0.0.1:1", "--key", self.key, fails=fails)

    def resources(self, collection):
        found = (one for one in self.state.resources.values() if one.collection == collection)
        return [one for one in found if one.fields["type"] != "HEAD_OFFICE"]

    def counts(self):
        return [len(self.resources(name)) for name in ("organizations", "taxpayers", "locations", "systems")]

    def outbox(self):
        return open_outbox(self.machine)

    def settings(self):
        with self.outbox() as outbox:
            return service.load_settings(outbox).as_strings()
