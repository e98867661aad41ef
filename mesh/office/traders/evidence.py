"""The evidence file: a signed ZIP file with a statement, its two documents, and the entries of the trader's bars.

A manager's signature shows only what the organiser declared. The registers' own signatures, on their money logs and
their closes, let the trader recompute the takings without trusting the organiser.
"""

from binascii import hexlify
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path
from typing import Final, NamedTuple
from zipfile import ZipFile

from mesh.core.certificate import DeviceCertificate, VenueRoot
from mesh.core.chain import EntryBatch, Genesis, parse_genesis, verify_tip
from mesh.core.device_name import same_device_name
from mesh.core.kinds import SELLING, Kind, Lane, Role
from mesh.core.signing import Domain
from mesh.errors import PeerError, TapmeshError
from mesh.office.traders.documents import render_html
from mesh.office.traders.excerpts import Excerpt, count_missing
from mesh.office.traders.figures import AppliedAdjustment, compute_figures
from mesh.office.traders.spreadsheet import render_csv
from mesh.office.traders.statement import BadStatement, BarNight, CloseReference, Contents, LogRange, Statement
from mesh.office.traders.statement_json import decode_statement, encode_statement
from mesh.office.traders.top_up_credits import as_adjustment
from mesh.payments.archive.container import ZipType, create_signed_zip, open_signed_zip
from mesh.payments.archive.logs import archived_log_ids, log_member, read_log, read_range
from mesh.payments.entries.completed_top_up import COMPLETED_TOP_UP
from mesh.payments.entries.fields import BODY, KIND
from mesh.payments.entries.manager_adjustment import ADJUSTMENT_KINDS, ManagerAdjustment
from mesh.payments.entries.night import CloseBody, decode_close
from mesh.payments.entries.night_mark import NightEvent, decode_night_mark
from mesh.payments.entries.table import DEFINITIONS
from mesh.payments.entries.tap_body import decode_abort, decode_tap
from mesh.payments.entries.top_up_credit import TopUpCredit
from mesh.payments.entries.transaction import HASH_PREFIX_BYTES
from mesh.payments.entries.wristband_record import key_id
from mesh.payments.formats.format_history import StatementFormat
from mesh.payments.views.night.adjustments import NightAdjustment
from mesh.payments.views.night.holdings import Holdings
from mesh.shell.identity.keys import Identity
from mesh.shell.system.files import read_file
from mesh.translations import LANGUAGES, shipped_catalogue
from mesh.values import replace

EVIDENCE: Final = ZipType("statement", Domain.TRADER_STATEMENT, "tapmesh traders statement")
DOCUMENT_BYTES_MAX: Final = 64 * 2**20
_SERIAL_DIGITS_MAX: Final = 48
_DATA: Final = "statement.json"
_HTML: Final = "statement.html"
_CSV: Final = "statement.csv"


class Documents(NamedTuple):
    html: bytes
    csv: bytes


@dataclass(frozen=True, slots=True)
class VerifiedStatement:
    """A statement whose takings follow from the entries in its evidence file."""

    statement: Statement
    signer: DeviceCertificate
    documents: Documents
    entries: int
    unexplained: int
    """The number of entries that the signer excluded, without the taps that their own register aborted."""
    unexplained_minor: int
    """The sum of the taps among them."""

    @property
    def is_page_reproduced(self) -> bool:
        """True if the signed page is the rendering of the data. Another translation may word it otherwise."""
        return any(self.documents.html == render_html(self.statement, shipped_catalogue(one), one) for one in LANGUAGES)


def write_evidence(
    path: Path, identity: Identity, holdings: Holdings, statement: Statement, documents: Documents
) -> None:
    """Create the evidence file. The same arguments give the same bytes."""
    ranges = _claimed_ranges(statement)
    for bar in statement.contents.bars:
        if bar.close is not None:  # The geneses show to which night each log of the close belongs.
            closes = holdings.views.closes.closes(int(bar.serial))
            for head in next(close.body.money for close in closes if close.id.hex() == bar.close.id):
                if head.log_id in holdings.geneses:
                    ranges.setdefault(head.log_id.hex(), [])
    with create_signed_zip(path, identity.certificate, identity.signer.sign, EVIDENCE) as archive:
        for name, data in ((_DATA, encode_statement(statement)), (_HTML, documents.html), (_CSV, documents.csv)):
            with archive.open(name, "w") as member:  # Unlike `writestr`, this stores no time.
                member.write(data)
        for log_id, spans in sorted((bytes.fromhex(log), spans) for log, spans in ranges.items()):
            with archive.open(log_member(log_id), "w", force_zip64=True) as member:
                member.write(hexlify(holdings.geneses[log_id].entry) + b"\n")
                for batch in (batch for span in spans for batch in holdings.batches(log_id, *span)):
                    member.write(b"".join(hexlify(entry) + b"\n" for entry in batch.entries))


def _claimed_ranges(statement: Statement) -> dict[str, list[tuple[int, int]]]:
    """Return the first and last seqs of the statement's entries, by log. A close comes with the mark before it."""
    bars, ranges = statement.contents.bars, defaultdict[str, list[tuple[int, int]]](list)
    for one in (one for bar in bars for one in bar.logs):
        ranges[one.log].append((one.first_seq, one.last_seq))
    for log, seq in {(bar.close.log, bar.close.seq) for bar in bars if bar.close is not None}:
        ranges[log].append((seq - 1, seq))
    for log, seq in sorted({(one.log, one.seq) for one in statement.contents.adjustments}):
        spans = ranges[log]
        spans.append((spans.pop()[0] if spans and spans[-1][1] == seq - 1 else seq, seq))
    return {log: sorted(spans) for log, spans in ranges.items()}


def verify_evidence(path: Path, root: VenueRoot) -> VerifiedStatement:
    """Recompute a statement with only the venue's certificate, or raise :class:`BadStatement` or `NewerFormat`."""
    try:
        with open_signed_zip(path, root, EVIDENCE) as (archive, signer):
            if Role.MANAGER not in signer.roles:
                raise BadStatement(f"its signer, {signer.name!r}, is not a manager")
            statement = decode_statement(_read_member(archive, _DATA))
            if statement.signer != signer.name:
                raise BadStatement(f"it names {statement.signer!r} as its signer, but {signer.name!r} signed it")
            documents = Documents(_read_member(archive, _HTML), _read_member(archive, _CSV))
            if documents.csv not in (render_csv(statement, decimal_comma=choice) for choice in (False, True)):
                raise BadStatement("its CSV file differs from its data")
            logs = _EvidenceLogs(archive, root, _claimed_ranges(statement))
            _verify_adjustments(statement.contents, logs)
            unexplained = [amount for bar in statement.contents.bars for amount in _verify_bar(bar, logs)]
            entries = logs.entries - len(statement.contents.adjustments)
            return VerifiedStatement(statement, signer, documents, entries, len(unexplained), sum(unexplained))
    except PeerError as error:
        raise BadStatement(f"{path} is not a valid statement: {error}. Ask the organiser for a new copy") from error


def read_stated_format(path: Path, root: VenueRoot) -> StatementFormat | None:
    """Return the format of an evidence file. None if there is no such file, or it cannot be read."""
    try:
        with open_signed_zip(path, root, EVIDENCE) as (archive, _):
            return decode_statement(_read_member(archive, _DATA)).contents.format
    except TapmeshError:
        return None


def check_documents(verified: VerifiedStatement, paths: Sequence[Path]) -> None:
    """Raise :class:`BadStatement` unless each file is the signed page or the signed CSV file."""
    for path in paths:
        if read_file(path, bytes_max=DOCUMENT_BYTES_MAX, meaning="the statement") not in verified.documents:
            raise BadStatement(
                f"{path} is not a signed document of statement {verified.statement.number}: it was edited, or belongs "
                "to another statement. The evidence file is valid, and has the originals: unzip it"
            )


def _read_member(archive: ZipFile, name: str) -> bytes:
    if name not in archive.namelist():
        raise BadStatement(f"it has no {name}")
    if archive.getinfo(name).file_size > DOCUMENT_BYTES_MAX:
        raise BadStatement(f"its {name} is larger than {DOCUMENT_BYTES_MAX >> 20} MiB")
    return archive.read(name)


class _EvidenceLogs:
    """The logs in an evidence file. Each entry is signed by its author, and lies in exactly one claimed range."""

    def __init__(self, archive: ZipFile, root: VenueRoot, ranges: Mapping[str, Sequence[tuple[int, int]]]) -> None:
        self._archive, self.root = archive, root
        self.geneses: dict[bytes, Genesis] = {}
        self.entries = 0
        log_ids = archived_log_ids(archive)
        if extra := set(archive.namelist()) - {_DATA, _HTML, _CSV, *map(log_member, log_ids)}:
            raise BadStatement(f"it should not contain {min(extra)[:80]!r}")
        if absent := ranges.keys() - {log_id.hex() for log_id in log_ids}:
            raise BadStatement(f"log {min(absent)[:32]} is missing")
        for log_id in log_ids:
            try:
                self._authenticate(log_id, ranges.get(log_id.hex(), ()))
            except PeerError as error:
                raise BadStatement(f"log {log_id.hex()} was altered ({error})") from error

    def _authenticate(self, log_id: bytes, spans: Sequence[tuple[int, int]]) -> None:
        batches = list(read_log(self._archive, log_id))
        if not batches:
            raise BadStatement("it is empty")
        genesis = self.geneses[log_id] = parse_genesis(batches[0].entries[0], self.root)
        linked = {batch.prev for batch in batches}
        for batch in batches:
            if batch.tip_id not in linked:
                verify_tip(batch, genesis.certificate.log_key)
        if any(later[0] <= earlier[1] for earlier, later in pairwise([(0, 0), *spans])):
            raise BadStatement("the statement counts some of its entries twice")
        for seq in (seq for batch in batches for seq in range(max(1, batch.first_seq), batch.last_seq + 1)):
            if not any(first <= seq <= last for first, last in spans):
                raise BadStatement(f"the statement does not count its entry {seq}")
            self.entries += 1

    def batches(self, log: str, first_seq: int, last_seq: int, bar: BarNight, lane: Lane) -> list[EntryBatch]:
        """Return a range of a log, which must be one of this register in this lane."""
        genesis = self.geneses[bytes.fromhex(log)]
        author = genesis.certificate
        is_own = str(author.serial) == bar.serial and bar.bar.startswith(author.name)
        if not (is_own and author.roles & SELLING and genesis.lane is lane):
            raise BadStatement(f"log {log} is not a {lane.name.lower()} log of {bar.bar}")
        return list(read_range(self._archive, bytes.fromhex(log), first_seq, last_seq))

    def adjustments(self, log: str) -> Iterator[tuple[tuple[str, int, str], ManagerAdjustment | TopUpCredit]]:
        """Yield a manager's adjustments and top-up credits, or a till's completions, after their log, seq and id."""
        log_id = bytes.fromhex(log)
        for batch in read_log(self._archive, log_id):
            for entry_id, (_, _, seq, _, _, kind, data) in zip(batch.ids, batch.fields, strict=True):
                position = log, seq, entry_id[:HASH_PREFIX_BYTES].hex()
                if kind in {*ADJUSTMENT_KINDS, Kind.TOP_UP_CREDIT}:
                    yield position, DEFINITIONS[kind].read_valid(data, self.geneses[log_id], self.root)
                elif kind == Kind.COMPLETED_TOP_UP:
                    yield position, COMPLETED_TOP_UP.read_valid(data, self.geneses[log_id], self.root).as_adjustment()


def _verify_adjustments(contents: Contents, logs: _EvidenceLogs) -> None:
    """Check that a manager signed each adjustment for that bar or trader, and that it counts once."""
    signed = dict(one for log in {one.log for one in contents.adjustments} for one in logs.adjustments(log))
    key_ids = {str(one.certificate.serial): key_id(one.certificate.log_key) for one in logs.geneses.values()}

    def read(claimed: AppliedAdjustment, night: int, serial: str = "") -> ManagerAdjustment:
        body = signed.get((claimed.log, claimed.seq, claimed.id))
        if isinstance(body, TopUpCredit) and serial.isdecimal() and key_ids.get(serial, body.till) == body.till:
            body = replace(as_adjustment(body, int(serial[:_SERIAL_DIGITS_MAX]), claimed.top_ups_minor), night=night)
        if isinstance(body, ManagerAdjustment) and night <= body.night:
            if body.purchase is not None:  # A void may have lowered it, which is in the trader's favour.
                body = body.limited_to(abs(claimed.sales_minor))
            entry = NightAdjustment(night, bytes.fromhex(claimed.log), claimed.seq, bytes.fromhex(claimed.id), body)
            if AppliedAdjustment.of(entry) == claimed:
                return body
        raise BadStatement(f"an adjustment of night {night} differs from its entry")

    of_bars = [(read(one, bar.night, bar.serial), bar.serial) for bar in contents.bars for one in bar.adjustments]
    corrections = [read(one, one.night) for one in contents.corrections]
    if any(str(body.serial) != serial for body, serial in of_bars):
        raise BadStatement("it counts an adjustment of another bar")
    if not all(same_device_name(body.trader, contents.trader) for body in corrections):
        raise BadStatement("it counts a correction for another trader")
    for bodies in ([body for body, _ in of_bars], corrections):
        if len({(body.card, body.reason, body.subject) for body in bodies}) < len(bodies):
            raise BadStatement("it counts an adjustment twice")


def _verify_bar(bar: BarNight, logs: _EvidenceLogs) -> Iterator[int]:
    """Recompute one register's night. Yield the amount of each exclusion that rests on the signer's word."""
    subject = f"{bar.bar} in night {bar.night}"
    excerpts = [_read_excerpt(claimed, bar, logs) for claimed in bar.logs]
    entries = (fields for excerpt in excerpts for fields in excerpt.posted(logs.root))
    if compute_figures(entries, bar.adjustments) != bar.figures:
        raise BadStatement(f"the takings of {subject} differ from its entries")
    if bar.close is not None:
        missing = count_missing(_read_close(bar.close, bar, logs), bar.night, logs.geneses, excerpts)
        if missing != bar.close.missing:
            raise BadStatement(f"entries of {subject} were left out: its own close names {missing:,} more")
    aborted = {tap_id for excerpt in excerpts for tap_id in _aborted_taps(excerpt)}
    for excerpt in excerpts:
        for entry_id, fields in excerpt.rows():
            if entry_id[:HASH_PREFIX_BYTES] not in excerpt.excluded:
                continue
            if fields[KIND] != Kind.TAP:
                yield 0
            elif (tap := decode_tap(fields[BODY])).tap_id not in aborted:
                yield tap.amount_minor


def _read_excerpt(claimed: LogRange, bar: BarNight, logs: _EvidenceLogs) -> Excerpt:
    batches = logs.batches(claimed.log, claimed.first_seq, claimed.last_seq, bar, Lane.MONEY)
    prefixes = (entry_id[:HASH_PREFIX_BYTES] for batch in batches for entry_id in batch.ids)
    log_id, excluded = bytes.fromhex(claimed.log), set(claimed.excluded)
    excerpt = Excerpt(
        log_id, logs.geneses[log_id], batches, frozenset(one for one in prefixes if one.hex() in excluded)
    )
    if not batches or excerpt.summary() != claimed:
        raise BadStatement(f"entries of {bar.bar} were added to or removed from log {claimed.log}")
    return excerpt


def _read_close(reference: CloseReference, bar: BarNight, logs: _EvidenceLogs) -> CloseBody:
    batches = logs.batches(reference.log, reference.seq - 1, reference.seq, bar, Lane.CONTROL)
    by_id = {one.hex(): fields for batch in batches for one, fields in zip(batch.ids, batch.fields, strict=True)}
    if reference.id in by_id:  # A thief may have forked the log here.
        _, _, _, prev, _, kind, body = by_id[reference.id]
        if kind == Kind.CLOSE and (before := by_id.get(prev.hex())) and before[KIND] == Kind.NIGHT_MARK:
            mark = decode_night_mark(before[BODY])
            if mark.event is NightEvent.CLOSED and mark.night >= bar.night:
                return decode_close(body)
    raise BadStatement(f"the close of {bar.bar} for night {bar.night} is missing")


def _aborted_taps(excerpt: Excerpt) -> Iterator[bytes]:
    for _, fields in excerpt.rows():
        if fields[KIND] == Kind.ABORT:
            with suppress(PeerError):
                yield decode_abort(fields[BODY]).tap_id
