"""An independent audit of traders' statements, from docs/spec/statement.md and bars.md. It imports no product code.

The product starts from what the ledger owes the bars. This starts from what a trader has earned, and subtracts the
money that is already in its hands. The ledger's independent audit supplies the authentic entries, the posted taps
and the adjustments in effect.
"""

from collections import Counter, defaultdict
from decimal import ROUND_HALF_UP, Decimal
from hashlib import sha256

import cbor2
from automerge.core import ROOT, Document

from tests.support.settlement.auditor import AUDITOR

CONTROL, MONEY = 0, 1
TAP, SALE, NIGHT_MARK, TRADER, TRADER_PAYMENT = 16, 23, 42, 50, 51
VENUE_CHANGE, DEVICE, UNTRUSTED_TAP, CLOSED = 3, 4, 1, 2
TAKINGS, MISSING_TAPS, CORRECTION = 73, 0, 4
GOODS, TIP = 0, 3
WRISTBAND, CARD, CASH, VOUCHER = 0, 1, 2, 3
WRISTBAND_ID = slice(1, 9)
BEGINNINGS, EVENT_ENDED, EVENT_RESUMED = {1, 2, 3}, 4, 5
TAP_EFFECTS = {
    0: ("held", 1),
    1: ("held", 1),
    2: ("sales", 1),
    3: ("sales", -1),
    4: ("sales", -1),
    7: ("sales", -1),
    5: ("held", -1),
}


def audit_traders(root_pem, entries, withheld=(), rules=AUDITOR.LATEST_RULES):
    """Return by trader the event's `due`, `commission` with its VAT, and `paid`; and each night's `earned`."""
    root_key = AUDITOR.parse_root(root_pem)
    ledger = AUDITOR.audit(root_pem, entries, withheld=withheld)
    logs = AUDITOR.read_logs(root_key, entries)
    for entry in withheld:
        logs[entry.log].entries.append(entry)
    trusted, revoked = AUDITOR.find_trusted(logs, root_key)

    def records(kind):
        found = AUDITOR.select_entries(logs, CONTROL, kind)
        return [cbor2.loads(one.body) for one, log in found if "manager" in log.device.roles and one.id in trusted]

    assignments, marks = sorted(records(TRADER)), Counter(map(tuple, records(NIGHT_MARK)))
    ends = [night for event, night in marks if marks[EVENT_ENDED, night] > marks[EVENT_RESUMED, night]]
    last_night = max(ends, default=1000)
    cut_off = {one.id for log in logs.values() if log.device.serial in revoked for one in log.entries} - trusted
    takings, adjustments = defaultdict(Counter), [one for own in ledger.adjustments.values() for one in own]
    accepted = {one.subject for one in adjustments if one.reason == UNTRUSTED_TAP and one.balance}
    parts, names = (
        list(_read_money_logs(logs, ledger.posted_taps, cut_off, accepted, rules)),
        {x[1].casefold(): x[1] for x in assignments},
    )
    every_mark = [
        cbor2.loads(one.body) for one, _ in AUDITOR.select_entries(logs, CONTROL, NIGHT_MARK) if one.id in trusted
    ]
    begun = [last_night] if ends else [night for event, night in every_mark if event in BEGINNINGS]
    newest = min(max([1, *begun, *(night for _, night, _, sums in parts if sums)]), last_night + 1)
    credits_left = ledger.credited_top_ups - _top_ups(logs, ledger.posted_taps - trusted - cut_off, accepted)
    for (_, till, _), amount in credits_left.items() if rules >= 5 else ():
        nights = _open_nights(till, logs, trusted, root_key)
        night, serial = max((min(night, newest, last_night), serial) for night, serial in nights)
        parts.append((serial, night, b"", {"held": amount}))
    for one in adjustments:
        parts.append(
            (
                one.serial,
                min(one.night, newest),
                _bar_serial(one.trader.casefold())[:3],
                {"sales": one.sales, "held": one.top_ups},
            )
        )
        if one.due and one.trader.casefold() in names:
            takings[names[one.trader.casefold()], min(one.night, newest)]["corrections"] += one.due
    parts += _lost_tills(records(TAKINGS), adjustments, newest, rules)
    registers, placements = _register_names(logs, root_key), _placements(logs, trusted)
    for serial, night, tag, sums in parts:
        outlets = _outlets(serial, tag, registers, placements)
        holders = [
            name
            for _, name, _, _, _, first, last, serials in assignments
            if first <= min(night, last_night) <= last and outlets.intersection(map(int.from_bytes, serials))
        ]
        if holders and holders[-1]:
            takings[holders[-1], min(night, last_night + 1)].update(sums)
    terms, results = {name: rates for _, name, *rates, _, _, _ in assignments}, defaultdict(Counter)
    for (name, night), sums in takings.items():
        rate, vat_rate, is_on_net = terms[name]
        commission = _percent(sums["sales"] - is_on_net * sums["vat"], rate)
        commission += _percent(commission, vat_rate)
        earned = sums["sales"] + sums["tips"] + sums["corrections"] - sums["held"] - commission
        results[name].update({"due": earned, "commission": commission, ("earned", night): earned})
    payments = set(map(tuple, records(TRADER_PAYMENT)))
    for name, day, amount, repeat, _ in payments:
        if (name, day, amount, repeat, True) not in payments:
            results[name].update({"due": -amount, "paid": amount})
    return dict(results)


def _lost_tills(records, adjustments, newest, rules):
    """Yield how far the money that each lost till took differs from its reconstructed credits."""
    latest = {(int.from_bytes(till[0]), till[1]): amounts for till, _, *amounts in sorted(records) if till}
    corrected = Counter()
    for entry in adjustments:
        if rules >= 8 and entry.reason == CORRECTION and entry.top_ups > 0:
            corrected[entry.serial] += entry.top_ups
    for (serial, night), (taken, recorded) in sorted(latest.items()):
        own = [entry for entry in adjustments if (entry.serial, min(entry.night, newest)) == (serial, night)]
        gaps = [entry for entry in own if entry.reason == MISSING_TAPS and entry.top_ups > 0 and entry.gap[1]]
        repaid = [entry for entry in own if entry.reason == CORRECTION and entry.top_ups < 0]
        rejected = [entry for entry in own if entry.reason in {MISSING_TAPS, UNTRUSTED_TAP} and not entry.balance]
        posted = sum(entry.top_ups for entry in gaps + repaid)
        # A rejection stores no amounts, so that part of the record rests on its signer's word.
        if (gaps and posted == recorded[0]) or (rejected and posted < recorded[0]):
            bar = (gaps or rejected)[-1].trader
            attributed = min(corrected[serial], max(0, sum(taken) - posted))
            corrected[serial] -= attributed
            yield serial, night, _bar_serial(bar.casefold())[:3], {"held": sum(taken) - posted - attributed}


def _register_names(logs, root_key):
    announced = (
        AUDITOR.parse_certificate(one.body, root_key) for one, _ in AUDITOR.select_entries(logs, CONTROL, DEVICE)
    )
    return {one.serial: one.name.casefold() for one in (*announced, *(log.device for log in logs.values()))}


def _placements(logs, trusted):
    """Return the folded names of the register and bar of each placement in the venue configuration."""
    found = AUDITOR.select_entries(logs, CONTROL, VENUE_CHANGE)
    changes = [one.body for one, log in found if "manager" in log.device.roles and one.id in trusted]
    document = Document.load(b"".join(changes))
    fields = (document.get(ROOT, key) for key in document.keys(ROOT) if key.startswith("device_bar:"))
    return {
        (name.casefold(), bar.casefold()) for _, name, bar in (cbor2.loads(bytes(value)) for (_, value), _ in fields)
    }


def _bar_serial(bar):
    return sha256(b"tapmesh/bar/1" + bar.encode()).digest()[:16]


def _outlets(serial, tag, registers, placements):
    """Return the serials whose assignments decide who gets a register's takings at a bar."""
    if (name := registers.get(serial)) is None:
        return {serial}
    *_, bar = name, *(bar for register, bar in placements if register == name and _bar_serial(bar)[:3] == tag)
    devices = {serial} if bar == name else {one for one in registers if registers[one] == bar}
    return devices | {int.from_bytes(_bar_serial(bar))}


def _top_ups(logs, entry_ids, accepted):
    """Sum the top-ups among these entries that no manager has accepted, by wristband, key id and amount."""
    sums = Counter()
    for entry, log in AUDITOR.select_entries(logs, MONEY, TAP):
        if entry.id in entry_ids:
            _, operation, amount, _, written, *_ = cbor2.loads(entry.body)
            if TAP_EFFECTS.get(operation) == ("held", 1) and sha256(written[:42]).digest()[:16] not in accepted:
                sums[written[WRISTBAND_ID], sha256(log.device.key).digest()[:4], amount] += amount
    return sums


def _open_nights(till, logs, trusted, root_key):
    """Yield (night, serial) for the nights in which a device with this key id may have been open."""
    for entry, _ in AUDITOR.select_entries(logs, CONTROL, DEVICE):
        if sha256((device := AUDITOR.parse_certificate(entry.body, root_key)).key).digest()[:4] == till:
            yield 1, device.serial
    for log in (log for log in logs.values() if sha256(log.device.key).digest()[:4] == till):
        genesis, *entries = sorted(log.entries, key=lambda entry: entry.seq)
        for entry in (entry for entry in entries if entry.id in trusted):
            if log.lane == MONEY:
                yield int.from_bytes(cbor2.loads(genesis.body)[1][6:8]), log.device.serial
            elif entry.kind == NIGHT_MARK and (mark := cbor2.loads(entry.body))[0] <= CLOSED:
                yield mark[1] + (mark[0] == CLOSED), log.device.serial


def _read_money_logs(logs, posted, cut_off, accepted, rules):
    """Yield each money log's serial, night, bar tag and sums. `held` is the cash and card money that it took."""
    nonces, sums_by_tap = set(), {}
    for log in AUDITOR.oldest_first(logs):
        if log.lane != MONEY:
            continue
        sums, entries = Counter(), sorted(log.entries, key=lambda entry: entry.seq)
        since_cutoff, ignored_taps = Counter(), set()
        for entry in entries:
            if entry.kind == TAP and entry.id in posted:
                tap_id, operation, amount, _, written, *_ = cbor2.loads(entry.body)
                key, sign = TAP_EFFECTS.get(operation, ("held", 0))
                if entry.id in cut_off:
                    if key == "sales" and since_cutoff[written[WRISTBAND_ID]] + sign * amount >= 0:
                        since_cutoff[written[WRISTBAND_ID]] += sign * amount
                    elif sha256(written[:42]).digest()[:16] not in accepted:
                        ignored_taps.add(tap_id)
                        continue
                sums[key] += sign * amount
            elif entry.kind == SALE and (log.device.serial, (sale := cbor2.loads(entry.body))[2]) not in nonces:
                nonces.add((log.device.serial, sale[2]))
                if entry.id in cut_off:
                    by_voucher = sum(amount for method, amount, _ in sale[4] if method == VOUCHER)
                    is_by_taps = all(method == WRISTBAND and tap not in ignored_taps for method, _, tap in sale[4])
                    if since_cutoff[VOUCHER] + by_voucher < 0 or not (by_voucher or is_by_taps):
                        continue
                    since_cutoff[VOUCHER] += by_voucher
                # A refund that names the sale's own tap undoes that sale where it was made.
                is_one_tap = rules >= 6 and [method for method, _, _ in sale[4]] == [WRISTBAND]
                target = sums_by_tap.setdefault((log.device.serial, sale[4][0][2]), sums) if is_one_tap else sums
                _add_receipt(target, sale[3][4], sale[4])
        nonce = cbor2.loads(entries[0].body)[1]
        yield log.device.serial, int.from_bytes(nonce[6:8]), nonce[8:11] if nonce[5] & 128 else b"", sums


def _add_receipt(sums, lines, tenders):
    for kind, _, _, _, _, _, rate, gross, net in lines:
        sums["sales"] += gross if kind == GOODS else 0
        sums["tips"] += gross if kind == TIP else 0
        sums["vat"] += gross - net if kind == GOODS and None not in (rate, net) else 0
    for method, amount, _ in tenders:
        sums["held"] += amount if method in {CARD, CASH} else 0
        sums["sales"] -= amount if method == WRISTBAND else 0  # Its tap counts instead, if that is posted.


def _percent(amount, hundredths):
    return int((Decimal(amount * hundredths) / 10_000).quantize(Decimal(1), ROUND_HALF_UP))
