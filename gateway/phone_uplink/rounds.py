"""A gateway's side of `POST /round`: what it sends a phone that relays for a bar, or that delivers out of range."""

from functools import partial

from gateway.phone_uplink.metered_zones import MeteredZones, may_be_relayed
from mesh.courier.exchange import DeviceState, VisitPlan
from mesh.courier.messages import InventoryRequest
from mesh.courier.rounds import RoundRequest
from mesh.courier.snapshot import Snapshot
from mesh.courier.summaries import Summary, refresh_summary
from mesh.payments.courier.metered import MeteredNeeds, parse_needs
from mesh.payments.courier.server import PhoneServer
from mesh.payments.service.program import Program
from mesh.shell.system.output import Json
from mesh.values import replace


class GatewayRounds(PhoneServer):
    """The courier endpoints as phones reach them over mobile data."""

    def __init__(self, program: Program) -> None:
        super().__init__(program)
        self._metered_zones = MeteredZones(program.device)

    def current_state(self, known_state: str) -> str:
        """Return a value that changes when there is something to download for the phone that has `known_state`."""
        return self._metered_zones.current_state(known_state) or self._changes.current()

    def awaits_check(self, request: RoundRequest) -> bool:
        """Return True if a round has brought the request of an online check, and the ledger has yet to respond."""
        views = self._device.views
        with views.changing:
            for name in request.parcels:
                seq, subject = views.priority_entries.newest_request(name.log_id) or (-1, b"")
                if name.first_seq <= seq <= name.last_seq and views.priority_entries.response_to(subject) is None:
                    return True
        return False

    async def finish_round(self, request: RoundRequest, fields: dict[str, Json]) -> bytes:
        """Return the response to a round that :meth:`receive_round` has stored, with `fields`."""
        return await (self._relay(request, fields) if request.challenge else self._deliver(request, fields))

    async def _deliver(self, request: RoundRequest, fields: dict[str, Json]) -> bytes:
        fields = fields | {"state": self._changes.current()}
        plan, described = await self._plan_with_directions(request.inventory)
        del described["drop"]  # This plan knows nothing of the copies for zones that the phone has yet to visit.
        # Bars on the phone's route load it with all that this summary lacks, so it must be whole.
        summary = await self._summarise(await self.chunks.snapshot())
        return await self._encode_round(request, fields | described, plan, summary)

    async def _relay(self, request: RoundRequest, fields: dict[str, Json]) -> bytes:
        inventory = request.inventory
        # The state is older than the plan, so that no change goes unnoticed.
        match self._list_needs(inventory):
            case [needs]:
                fields = fields | {"state": self._metered_zones.watch(inventory.phone, needs), "metered": True}
                logs = await self.chunks.snapshot(partial(may_be_relayed, needs))
            case _:
                fields = fields | {"state": self._changes.current()}
                logs = await self.chunks.snapshot()
        plan, progress = await self._plan_relay(logs, inventory)
        return await self._encode_round(request, fields | progress, plan, await self._summarise_for_bar(request, plan))

    async def _summarise_for_bar(self, request: RoundRequest, plan: VisitPlan) -> bytes:
        """Return a summary with only the changes that the relayed bar needs, or all if the bar's own is unknown."""
        match [self._summaries.get(summary_id) for summary_id in request.inventory.summaries]:
            case [bytes(bar_summary)]:
                names = [*request.parcels, *(offer.chunk.name for offer in plan.take)]
                return refresh_summary(
                    self._summaries.get(request.known_summary) or b"",
                    self._device.node.frontier.logs,
                    peer=bar_summary,
                    exchanged={name.log_id for name in names},
                    bytes_max=self.summary_bytes_max,
                )
            case _:
                return await self._summarise(await self.chunks.snapshot())

    async def _plan_transfers(self, state: DeviceState, request: InventoryRequest) -> tuple[VisitPlan, dict[str, Json]]:
        logs = await self._metered_zones.mark_acknowledgements(state.logs, self._list_needs(request))
        return await super()._plan_transfers(replace(state, logs=_without_open_checks(logs)), request)

    def _read_summary(self, summary_id: str, zone: str) -> Summary:
        summary = super()._read_summary(summary_id, zone)
        needs = parse_needs(summary.text or b"")
        return summary if needs is None else replace(summary, narrow=needs.narrow)

    def _list_needs(self, request: InventoryRequest) -> list[MeteredNeeds]:
        """Return the needs of the metered devices among a phone's summaries."""
        parsed = (parse_needs(self._summaries.get(summary_id) or b"") for summary_id in request.summaries)
        return [needs for needs in parsed if needs is not None]


def _without_open_checks(logs: Snapshot) -> Snapshot:
    """Give unanswered requests no priority. They have reached a gateway, so nobody waits for them to travel on."""
    return {
        log_id: replace(log, check=None) if log.check and log.check.response is None else log
        for log_id, log in logs.items()
    }
