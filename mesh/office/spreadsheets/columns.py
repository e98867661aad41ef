"""The table of column synonyms, and the matching of a header row against it."""

import re
import unicodedata
from collections.abc import Mapping, Sequence
from functools import cache, lru_cache
from typing import Final

from mesh.payments.formats.currency import CURRENCY_SYMBOLS

SYNONYMS: Final = {
    # Price lists and deliveries
    "product": """product name, item name, article name, menu item, name, title, artikelname, produktname,
        artikelbezeichnung, produktbezeichnung, bezeichnung, nom du produit, nom de l'article, désignation, libellé,
        productnaam, artikelnaam, nombre del producto, nombre del artículo, nome prodotto, nome articolo, nom, products,
        item, items, article, artikel, produkt, produit, ware, producto, nombre, artículo, prodotto, articolo, nome,
        naam, drink, dish, getränk, speise, boisson, plat, description, beschreibung, omschrijving, descripción,
        descrizione""",
    "price": """gross price, price gross, bruttopreis, preis brutto, vk brutto, verkaufspreis brutto, prix ttc,
        prix de vente ttc, prix unitaire ttc, tarif ttc, pv ttc, pu ttc, pvp, prezzo ivato, prezzo lordo, sales price,
        selling price, sell price, retail price, regular price, default price, variant price, base price, item price,
        product price, menu price, unit price, list price, standard price, normal price, prices, regulärer preis,
        tarif régulier, verkoopprijs, reguliere prijs, precio de venta, precio normal, precio unitario,
        prezzo di vendita, prezzo vendita, prezzo di listino, prezzo unitario, verkaufspreis, vk, vk preis, preis,
        einzelpreis, stückpreis, standardpreis, preise, prix de vente, prix, prix unitaire, prix public, tarif, precio,
        prezzo, prijs, preço, pris, cena, sale price, brutto, ttc, amount, betrag, montant""",
    "vat": """vat rate, tax rate, tax rates, tax percentage, vat percentage, sales tax, customer taxes, sales taxes,
        mwst, mwst satz, mehrwertsteuer, mehrwertsteuersatz, ust, ust satz, umsatzsteuer, steuersatz, tva, taux de tva,
        product vat, taux tva, btw tarief, btw percentage, tipo de iva, tipo iva, aliquota iva, aliquota, iva, btw,
        moms, gst, tax value, tax, taxes, steuer, taxe, tax name""",
    "vat away": """vat takeaway, takeaway vat, takeaway vat rate, takeaway tax rate, takeaway tax, vat to go,
        mwst außer haus, ust außer haus, steuersatz außer haus, mwst to go, mwst zum mitnehmen, tva à emporter""",
    "category": """category name, product category, item category, reporting category, categories, menu group,
        product group, sales category, kategorie, warengruppe, produktgruppe, artikelgruppe, catégorie, famille, rayon,
        categoría, categorie, product group name, kategorien, productgroep, artikelgroep, familia, reparto, groep,
        grupo, gruppo, group, gruppe, groupe, section, rubrik, rubrique, accounting group, department, subcategory""",
    "deposit": """deposits, cup deposit, bottle deposit, pfand, becherpfand, flaschenpfand, depot, consigne, caution,
        statiegeld, borg, fianza, cauzione""",
    "staff": """staff price, price staff, crew price, price crew, employee price, personalpreis, preis personal,
        mitarbeiterpreis, preis mitarbeiter, helferpreis, prix personnel, prix du personnel, prix staff, prix bénévole,
        prix bénévoles, tarif personnel, tarif bénévole, crew, personal, mitarbeiter, personnel""",
    "bars": "bar, sold at, registers, points of sale, verkaufsstellen, theken, stände, points de vente, buvettes",
    "bar": """bar name, bars, device, register, stall, stand, outlet, location, point of sale, theke, kasse,
        verkaufsstelle, standort, buvette, caisse, point de vente, barra, puesto, locatie, punto de venta,
        punto vendita""",
    "number": """quantity, qty, count, units, pieces, delivered, quantity delivered, anzahl, menge, stück, stückzahl,
        stk, liefermenge, quantité, qté, nombre, cantidad, quantità, aantal, hoeveelheid, unidades, pezzi, amount""",
    # Exports of other point-of-sale systems
    "variation": """variation name, variations, variant, variant name, option 1 value, variant option one value,
        option 1, variante, déclinaison, size, größe, taille""",
    "variation 2": "option 2 value, variant option two value, option 2",
    "variation 3": "option 3 value, variant option three value, option 3",
    "active": "is active, available for sale, enabled, aktiv, actif, status",
    "archived": "is archived, hidden, deleted, archiviert, archivé",
    "open price": "variable price, price type, pricing strategy, variabler preis, prix variable",
    # Staff and devices
    "name": """full name, device name, cashier name, staff name, employee name, names, nom, nom complet, gerätename,
        nombre, nome, naam, cashier, employee, staff member, team member, person, staff, mitarbeiter, mitarbeiterin,
        kassierer, caissier, employé, device, gerät, appareil, bezeichnung""",
    "first name": "given name, forename, vorname, prénom, voornaam",
    "last name": """surname, family name, nachname, familienname, nom de famille, achternaam, apellido, apellidos,
        cognome""",
    "pin": """pin code, pin number, pin nummer, code pin, passcode, pos pin, geheimzahl, code secret, código pin,
        codice pin""",
    "supervisor": """is supervisor, supervisors, schichtleitung, schichtleiter, schichtleiterin, aufsicht, superviseur,
        supervisore""",
    "roles": "role, rolle, rollen, rôles, function, funktion, fonction, permissions, rol, ruolo",
    "zone": "zones, zone name, area, bereich, secteur, zona",
    # Claims
    "wristband": """wristband number, wristband no, wristband id, band, band number, chip, chip number, chip id,
        armband, armbandnummer, armband nr, bändchen, bändchennummer, bandnummer, chipnummer, bracelet,
        numéro de bracelet, numéro du bracelet, n° de bracelet, n° bracelet, polsband, polsbandnummer, pulsera,
        braccialetto, your wristband number, ihre armbandnummer, deine armbandnummer, votre numéro de bracelet, card,
        card number, number, nummer, numéro""",
    "account holder": """account holder name, account holder's name, name of account holder, account name,
        name on account, account owner, holder, payee, beneficiary, kontoinhaber, kontoinhaberin, kontoinhaber/in,
        zahlungsempfänger, empfänger, titulaire du compte, nom du titulaire, titulaire, bénéficiaire, rekeninghouder,
        titular, intestatario, full name, nom complet, vor und nachname, nom et prénom, name, nom, naam, nombre, nome,
        guest name, guest, gast""",
    "iban": """iban number, iban code, iban nummer, iban nr, numéro iban, code iban, iban or account number,
        your iban, ihre iban, deine iban, votre iban""",
    "account number": """account no, bank account, bank account number, account, kontonummer, konto, bankverbindung,
        numéro de compte, compte, rekeningnummer""",
    "bic": "bic/swift, swift/bic, bic code, swift code, swift, code bic",
    "address": "postal address, anschrift, adresse, adresse postale, adres, dirección, indirizzo",
    "donation": "donate, donated, spende, spenden, don, faire un don, donatie",
    "attempt": "versuch, tentative",
    "email": "email address, e-mail adresse, mail, mailadresse, adresse e-mail, adresse mail, courriel, e-mailadres",
    # The journal's account numbers
    "account": "account name, kontoname, kontobezeichnung, bezeichnung, nom du compte, libellé, name, konto, compte",
    "account code": """account number, account no, nominal code, kontonummer, konto nr, sachkonto, numéro de compte,
        n° de compte, number, nummer, numéro, code, nr, no""",
    # Returned transfers
    "payment id": """end-to-end id, end-to-end reference, end-to-end, e2e id, e2e reference, eref, end-to-end-referenz,
        ende-zu-ende-referenz, kundenreferenz end-to-end, kundenreferenz, référence de bout en bout, payment, reference,
        referenz, id, verwendungszweck, description, libellé, buchungstext, mededelingen,
        transactiereferentie, omschrijving""",
    # Suppliers' lists of wristbands
    "uid": """chip uid, nfc uid, tag uid, rfid uid, uid hex, hex uid, uid dec, uid decimal, dec uid, uid reversed,
        uid lsb, uid msb, chip id, tag id, nfc id, rfid, csn, chip, chip serial number, chipnummer, chip uid hex""",
    "code": """printed code, print code, wristband code, access code, refund code, claim code, security code,
        random code, qr code, qr, barcode, pin, password, aufdruck, gedruckter code, zugangscode, code imprimé,
        code d'accès, printed number, print, laser code, laser number, serial number, serial, seriennummer""",
    # Ticket shops' lists of credit
    "ticket code": """ticket secret, secret du billet, code du billet, code billet, ticket barcode, barcode, strichcode,
        code-barres, qr code, code qr, qr, code, ticket number, ticketnummer, numéro de billet, ticket id,
        ticket, billet""",
    "credit": """credit amount, wristband credit, cashless credit, guthaben, crédit cashless, top-up, aufladung,
        recharge, amount, betrag, montant, value, wert, valeur, price, preis, prix""",
    "order": """order code, bestellnummer, code de commande, order number, order id, order reference, bestellung,
        numéro de commande, commande""",
    "position": "position id, id de la position",
    "status": "statut, order status, payment status, bestellstatus, zahlungsstatus, état",
    "shop product": "product, produkt, produit, product name, item, article, artikel",
    "product id": "produkt-id, id produit",
    "add-on to": "add-on to position id, zusatzprodukt zu position, add-on à la position id",
    "blocked": "gesperrt, bloqué",
    "pseudonym": "pseudonymization id, pseudonyme id, id pseudonyme",
    "order detail": """full name, guest, guest name, attendee, attendee name, attendee email, customer,
        customer name, customer email, buyer, buyer name, buyer email, ticket holder, gast, kunde, käufer, teilnehmer,
        client, acheteur, participant, phone, phone number, telefon, telefonnummer, téléphone, city, stadt, ort, ville,
        zip code, postcode, plz, code postal, country, land, pays, date, datum, order date, order time, purchase date,
        bestelldatum, kaufdatum, date de commande, date de la commande, id, ticket id, ticket number, ticketnummer""",
    "row number": "nr, no, lfd nr, row, zeile",
    "event": "event name, veranstaltung, événement",
    "currency": "währung, waehrung, devise",
    "any name": "name, nom",
    "ticket type": "ticket, billet, tickettyp",
    "ticket price": "price, preis, prix, ticketpreis, prix du billet",
}
"""Other headings for each column, most specific first. Case, accents, spaces and punctuation do not matter."""

_HEADING_CHARS_MAX: Final = 80
_BRACKETS: Final = re.compile(r"\([^()]*\)|\[[^\[\]]*\]")
_TAX: Final = "(?:vat|tax|mwst|ust|tva|iva|btw)"
_WITH_TAX: Final = re.compile(
    rf"\b(?:(?:incl?|including|with|inkl|inklusive|mit|inclusief|con) (?:[0-9]+ )*{_TAX}|{_TAX} in[ck]l[a-z]*)\b"
)
_CURRENCY_WORDS: Final = {code.lower() for code in CURRENCY_SYMBOLS} | {"euro", "euros", "fr", "kr"}
_UNITS: Final = re.compile(rf"\b(?:{'|'.join(sorted(_CURRENCY_WORDS))}|in|en|percent|prozent|20[0-9][0-9])\b")
_OTHER_MEANING: Final = re.compile(
    r"[0-9]|\b(?:net|nett?o|h ?t|ex|ex[ck]l[a-z]*|escl[a-z]*|ohne|without|hors|sin|senza|zonder|before|plus|zzgl|"
    r"cost[eo]?|ek|purchase|buy|buying|wholesale|supplier|einkauf|achat|inkoop|compra|acquisto|old|alt|ancien|"
    r"cents?|centimes|pence|ct|id|amount|betrag|montant|happy|discount|rabatt|cases?|crates?|boxes|kisten?|"
    r"litre|liter|kg)\b"
)
"""Words in brackets that make a heading mean something else, as in `Price (net)`."""
_EXPLICIT: Final = {
    "price": re.compile(rf"selling|gross|brutto|ttc|{_WITH_TAX.pattern}"),
    "number": re.compile("quantity|qty|delivered"),
}
"""Synonyms that tie with the column's own name: beside them, `price` may be a cost and `number` a row number."""


def words_of(text: str) -> str:
    """Reduce text to lower-case words without accents and punctuation.

    >>> words_of("Quantité_livrée (%)")
    'quantite livree'
    """
    letters = re.sub("[\u0300-\u036f]", "", unicodedata.normalize("NFKD", text.casefold()))
    return " ".join(re.findall(r"[^\W_]+", letters))


def match_columns(headings: Sequence[str], known: Sequence[str]) -> dict[str, list[int]]:
    """Map each known column to the indexes of the headings that match it best. Several indexes are a tie.

    `headings` are in lower case. A column's own name beats its synonyms, except the `_EXPLICIT` ones. A heading serves
    one column at most.

    >>> match_columns(["name", "cost", "prix (€)", "product"], ["product", "price"])
    {'product': [3], 'price': [2]}
    """
    columns = tuple(known)
    matches: dict[str, list[tuple[int, int]]] = {}
    for index, heading in enumerate(headings):
        if 0 < len(heading) <= _HEADING_CHARS_MAX and (match := _match(heading, columns)):
            matches.setdefault(match[0], []).append((match[1], index))
    return {
        column: [index for rank, index in matches[column] if rank == min(matches[column])[0]]
        for column in known
        if column in matches
    }


def heading_keys(known: Sequence[str]) -> dict[str, str]:
    """Map every synonym, as lower-case letters and digits, to its column. The price list's table matches pastes so."""
    return {key: column for key, (column, _) in _ranks(tuple(known)).items()}


@lru_cache(maxsize=1024)
def _match(heading: str, known: tuple[str, ...]) -> tuple[str, int] | None:
    """Return a heading's column and its rank, which is lower for a better match."""
    if heading in known:
        return heading, -1
    match = _synonym(heading, _ranks(known))
    if match is None:
        return None
    column, words = match[0], words_of(heading)
    if column.startswith("vat") and _names_currency(heading):
        return None  # an amount of tax, not a rate
    return (column, -1) if column in _EXPLICIT and _EXPLICIT[column].search(words) else match


def _synonym(heading: str, ranks: Mapping[str, tuple[str, int]]) -> tuple[str, int] | None:
    """Look up a whole heading, and failing that, with a worse rank, the part outside its brackets."""
    if match := ranks.get(_key(heading)):
        return match
    if _OTHER_MEANING.search(words_of(" ".join(_BRACKETS.findall(heading)).replace("+", " plus "))):
        return None
    match = ranks.get(_key(_BRACKETS.sub(" ", heading)))
    return None if match is None else (match[0], match[1] + len(ranks))


def _names_currency(heading: str) -> bool:
    has_symbol = any(unicodedata.category(character) == "Sc" for character in heading)
    return has_symbol or not _CURRENCY_WORDS.isdisjoint(words_of(heading).split())


@cache
def _ranks(known: tuple[str, ...]) -> dict[str, tuple[str, int]]:
    ranks = {_key(column): (column, 0) for column in known}
    for column in known:
        for rank, synonym in enumerate(SYNONYMS.get(column, column).split(","), 1):
            ranks.setdefault(_key(synonym), (column, rank))
    return ranks


def _key(heading: str) -> str:
    return _UNITS.sub("", _WITH_TAX.sub("", words_of(heading))).replace(" ", "")
