"""Order exports with the headings, statuses and number formats of pretix 2026.8."""

import csv
import hashlib
import io
from typing import NamedTuple

CREDIT, TICKET = "Bar credit", "Festival pass"
HEADINGS = {
    "en": "Order code|Position ID|Status|Email|Product|Product ID|Price|Attendee name|Voucher|Ticket secret|Seat ID|"
    "Blocked|Add-on to position ID|Invoice address ZIP code",
    "de": "Bestellnummer|Position|Status|E-Mail|Produkt|Produkt-ID|Preis|Name Teilnehmer*in|Gutschein|Ticket-Code|"
    "Sitzplatz-ID|Gesperrt|Zusatzprodukt zu Position|Rechnungsadresse: PLZ",
    "fr": "Code de commande|ID de la position|Statut|E-mail|Produit|ID produit|Prix|Nom du participant|Bon|"
    "Secret du billet|ID du siège|Bloqué|Add-on à la position ID|Code postal",
}
PSEUDONYM = {"en": "Pseudonymization ID", "de": "Pseudonyme ID", "fr": "ID pseudonyme"}
WORDS = {
    "paid": {"de": "bezahlt", "fr": "Payé"},
    "pending": {"de": "ausstehend", "fr": "en attente"},
    "pending (confirmed)": {"de": "ausstehend (bestätigt)", "fr": "en attente (confirmé)"},
    "expired": {"de": "abgelaufen", "fr": "expiré"},
    "canceled": {"de": "storniert", "fr": "annulé"},
    "canceled (paid fee)": {"de": "storniert (bezahlte Gebühr)", "fr": "annulé (frais payés)"},
    "Yes": {"de": "Ja", "fr": "Oui"},
}
GUEST = "Wilhelmina Quastenberg"


class Position(NamedTuple):
    order: str
    number: int
    product: str
    price: str
    status: str = "paid"
    add_on_to: int | str = ""
    secret: str = ""
    blocked: str = ""
    split_from: str = ""

    @property
    def code(self):
        return self.secret or code_of(self.order, self.number)


def code_of(order, number=1):
    return hashlib.sha256(f"{order}-{number}".encode()).hexdigest()[:32]


def order(name, *credits_, status="paid", secret=""):
    """Return a ticket and its add-ons. A credit is a price, or a price and its own status."""
    ticket = Position(name, 1, TICKET, "75.00", status, secret=secret)
    priced = ((credit, status) if isinstance(credit, str) else credit for credit in credits_)
    return [ticket, *(Position(name, number, CREDIT, *credit, add_on_to=1) for number, credit in enumerate(priced, 2))]


def export_rows(positions, language="en"):
    rows = [HEADINGS[language].split("|")]
    for one in positions:
        status, blocked = (WORDS.get(word, {}).get(language, word) for word in (one.status, one.blocked))
        product = one.product, {TICKET: "11", CREDIT: "12"}.get(one.product, "13")
        price = one.price if language == "en" else one.price.replace(".", ",")
        code = "'" + one.code if one.code[0] in "=+" else one.code
        rows.append([one.order, one.number, status, "guest@example.org", *product, price, GUEST, "", code, ""])
        rows[-1] += [blocked, one.add_on_to, "10115"]
    return rows


def export(*orders, language="en", has_pseudonyms=False):
    file, positions = io.StringIO(), [one for positions in orders for one in positions]
    rows = export_rows(positions, language)
    if has_pseudonyms:
        pseudonyms = (code_of(one.split_from or one.order, -one.number)[:10].upper() for one in positions)
        rows = [[*row, cell] for row, cell in zip(rows, [PSEUDONYM[language], *pseudonyms], strict=True)]
    options = {"quoting": csv.QUOTE_NONNUMERIC} if language == "en" else {"delimiter": ";"}
    csv.writer(file, **options).writerows(rows)
    return file.getvalue().encode()
