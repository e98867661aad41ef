"""The start-up checks of `tapmesh guest-page run`, for `doctor`."""

from contextlib import closing
from functools import partial
from typing import Final

from gateway.guest_page import cli
from gateway.guest_page.claim_store import check_claim_store
from gateway.guest_page.ledger_reader import LedgerReader
from gateway.guest_page.opening import open_source
from gateway.guest_page.settings import read_page_settings
from mesh.payments.service.preflight import Parameters, Port, Preflight


def _check(parameters: Parameters) -> list[Port]:
    root = read_page_settings(parameters["settings_file"]).root
    with closing(LedgerReader(partial(open_source, parameters["ledger_address"], root.venue_id), root)):
        check_claim_store(parameters["state"], root.venue_id)
    return [Port("--listen", parameters["endpoint"], waits_for_address=False)]


PREFLIGHT: Final = Preflight(cli.run, _check)
