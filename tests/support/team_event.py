"""An event with something on each page of a shared office."""

import random

from mesh.core.kinds import Kind, Operation
from mesh.office.payouts.printed_codes import import_codes
from mesh.office.venue import read_config
from mesh.payments.entries.ticket import CreditPart, TicketList
from mesh.payments.formats.ticket_code import ticket_id
from mesh.payments.formats.wristband_id import card_id
from mesh.payments.views.wristbands.number import wristband_number
from tests.support.devices.replicas import store_logs
from tests.support.factory import Wristband
from tests.support.guest_page import BEER, FISH, IBAN, GuestEvent, create_office
from tests.support.histories.tickets import Load, TicketScene
from tests.support.payout_desk import Desk
from tests.support.supplier import random_code, random_uid, supplier_list

TICKET, UNUSED_TICKET, HOLDER = "k3Xw9-ticket-of-the-guest", "ticket-never-scanned", "Wilhelmina Quastenberg"


class TeamEvent(GuestEvent):
    """The guest has loaded 30.00 from `TICKET`, bought two beers, and claimed the rest. Others are cloned or lost."""

    def __init__(self, directory):
        super().__init__(directory, create_office(directory / "event"))
        rng, key = random.Random(1), read_config(self.office).card_id_key
        codes = {random_uid(rng): random_code(rng) for _ in range(50)}
        (uid, self.printed_code), (_, self.unused_code), *_ = codes.items()
        clone, self.cloned_number = self.band.clone(), wristband_number(self.band.card)
        self.order(self.band, (BEER, 1))
        self.order(clone, (FISH, 1))

        self.band = Wristband(self.venue, 2)
        self.band.card = card_id(key, uid, b"")
        self.number = wristband_number(self.band.card)
        amounts = {ticket_id(key, TICKET): 3000, ticket_id(key, UNUSED_TICKET): 1500}
        self.manager.append(Kind.TICKET_LIST, TicketList(1, False, amounts).encode())
        tap = self.band.propose(self.till.device, Operation.TOP_UP, 3000)
        TicketScene.announce(load := Load(self.band, self.till, CreditPart(ticket_id(key, TICKET), 0), tap), 3000)
        TicketScene.commit(load)
        self.order(self.band, (BEER, 2))

        lost, replacement = self.issue(3, 2000), Wristband(self.venue, 4)
        self.order(lost, (BEER, 1))
        replacement.reissue(self.till, lost, lost.balance)
        self.lost_number, self.replacement_number = wristband_number(lost.card), wristband_number(replacement.card)

        store_logs(self.office / "manager", *self.logs)
        import_codes(self.office, supplier_list(codes), print, lambda listed: True)
        rows = (f"{number},{HOLDER},{IBAN}" for number in (self.number, self.lost_number, self.cloned_number))
        (claims := directory / "claims.csv").write_text("\n".join(["wristband,name,iban", *rows]), "utf-8")
        Desk(self).run("import", claims)
