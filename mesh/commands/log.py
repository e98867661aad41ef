"""`tapmesh log`: read-only inspection and verification of a running, stopped or damaged device's store."""

import json
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import click

from mesh.commands.inspection import raise_if_damaged
from mesh.commands.options import FILE, existing_dir_option
from mesh.commands.output import echo
from mesh.core.certificate import VenueRoot, parse_venue_root
from mesh.core.chain import Genesis, parse_genesis, split_batch
from mesh.core.entry import Entry, decode_entry
from mesh.errors import LocalError, PeerError, StorageError
from mesh.payments.entries.definition import DisplayValue
from mesh.payments.entries.table import entry_fields, kind_name
from mesh.payments.formatting.labels import format_time
from mesh.payments.storage.stored_state import StoredState
from mesh.payments.storage.stores import Stores, read_surviving, require_store
from mesh.payments.storage.verify import Blame, StoreFinding, VerificationReport, verify_store
from mesh.replication.trust import LogTrust
from mesh.shell.identity.keys import read_certificate
from mesh.shell.storage.store import StoredLog, forked_branches
from mesh.shell.system.output import Json

_JSON = click.option("--json", "as_json", is_flag=True, help="Print one JSON object per line.")
_SEQ = click.IntRange(min=0)


@dataclass(frozen=True, slots=True)
class _ListedLog:
    file: str
    stored: StoredLog
    genesis: Genesis
    size_bytes: int
    unverified: int


@click.group()
def log() -> None:
    """List, show and verify a device's signed logs."""


@log.command()
@existing_dir_option
@_JSON
def ls(directory: Path, as_json: bool) -> None:
    """List the logs stored on a device, its own first."""
    require_store(directory)
    (logs, trust), damage = read_surviving(
        directory, lambda stores: (list(_list_logs(stores)), StoredState.of_closes(stores).views.trust)
    )
    for listed in logs:
        log_trust = trust.log_trust(listed.stored.log_id)
        fields = _log_fields(listed, log_trust.contested_from) | _trust_fields(log_trust)
        line = _log_line(listed, log_trust.contested_from) + _trust_text(log_trust)
        echo(json.dumps(fields) if as_json else line)
    if not as_json:
        echo(f"{len(logs)} logs, {sum(listed.stored.entries for listed in logs)} entries")
    raise_if_damaged(damage)


@log.command()
@click.argument("log_id")
@existing_dir_option
@click.option("--from", "first_seq", type=_SEQ, default=0, help="First sequence number to show.")
@click.option("--to", "last_seq", type=_SEQ, help="Last sequence number to show.")
@_JSON
@click.option("--raw", is_flag=True, help="Print each entry's signed bytes in hexadecimal.")
def show(log_id: str, directory: Path, first_seq: int, last_seq: int | None, as_json: bool, raw: bool) -> None:
    """Show the entries of one log.

    LOG_ID may be a prefix of the id. Amounts are in minor currency units.
    """

    def read(stores: Stores) -> tuple[VenueRoot, _ListedLog, list[tuple[int, int, bytes]]]:
        selected = _find_log(stores, log_id)
        entries = [
            (row.branch, seq, data)
            for row in stores.files[selected.file].stored_batches(selected.stored.log_id)
            if first_seq <= row.last_seq and (last_seq is None or row.first_seq <= last_seq)
            for seq, data in enumerate(split_batch(row.last_seq - row.first_seq + 1, row.blob), row.first_seq)
            if first_seq <= seq and (last_seq is None or seq <= last_seq)
        ]
        return stores.root, selected, entries

    require_store(directory)
    (root, selected, entries), damage = read_surviving(directory, read)
    if not (as_json or raw):
        echo(_log_line(selected, None))
    for branch, seq, data in entries:
        position = f"{seq}" if branch == 0 else f"{seq} (branch {branch})"
        try:
            entry = decode_entry(data)
        except PeerError as error:
            damage.append(f"the entry at seq {seq} cannot be read: {error}")
            fields = {"branch": branch, "seq": seq, "problem": str(error), "bytes": data.hex()}
            text = json.dumps(fields) if as_json else f"{position}  CANNOT BE READ: {error}\n    {data.hex()}"
        else:
            shown = entry_fields(entry, root)
            text = json.dumps({"branch": branch, **shown}) if as_json else _entry_lines(position, entry, shown)
        echo(data.hex() if raw else text)
    raise_if_damaged(damage)


@log.command()
@click.argument("path", type=click.Path(path_type=Path, exists=True))
@click.option(
    "--root",
    "root_file",
    type=FILE,
    required=True,
    help="Root certificate from 'tapmesh venue root'. Do not use the copy in the store being verified.",
)
@click.option("--all", "show_all", is_flag=True, help="List all problems, not only the first.")
@_JSON
def verify(path: Path, root_file: Path, show_all: bool, as_json: bool) -> None:
    """Verify every entry, signature, role and hash link in a store.

    PATH is a device directory or one of its database files. Read-only; works on a backup, on a running device and on
    the readable part of a damaged file.

    Exit code: 0 if everything is valid, 3 if a device signed invalid entries, 4 if a file is damaged.

    \b
    Examples:
      tapmesh log verify ./bar-a --root venue.pem
      tapmesh log verify /media/stick/replica.db --root venue.pem --all
    """
    root = parse_venue_root(read_certificate(root_file, "the venue's root certificate"))
    report = verify_store(path, root)
    findings = report.findings if show_all or as_json else report.findings[:1]
    for finding in findings:
        echo(json.dumps(_finding_fields(finding)) if as_json else _finding_line(finding))
    if as_json:
        echo(json.dumps(_verdict_fields(report)))
    _raise_for_findings(report)
    if not as_json:
        echo(f"{report.entries} entries of {report.logs} logs verified: every signature, role and hash link is valid")


def _list_logs(stores: Stores, prefix: str = "") -> Iterator[_ListedLog]:
    for name, store in stores.files.items():
        for stored in (stored for stored in store.logs() if stored.log_id.hex().startswith(prefix)):
            yield _ListedLog(name, stored, parse_genesis(stored.genesis, stores.root), *store.log_size(stored.log_id))


def _find_log(stores: Stores, prefix: str) -> _ListedLog:
    found = list(_list_logs(stores, prefix.lower()))
    if not found:
        raise LocalError(f"no log id begins with {prefix!r}; 'tapmesh log ls' lists them")
    if len(names := {listed.stored.log_id.hex() for listed in found}) > 1:
        raise LocalError(f"several logs begin with {prefix!r}: {', '.join(sorted(names))}; give more digits")
    return found[0]


def _trust_fields(log_trust: LogTrust) -> dict[str, DisplayValue]:
    if not log_trust.revoked:
        return {"revoked": False}
    cutoffs: list[DisplayValue] = [
        None if cutoff is None else {"seq": cutoff.seq, "id": cutoff.id.hex()} for cutoff in log_trust.cuts
    ]
    return {"revoked": True, "cuts": cutoffs, "counted_to": log_trust.counted_to}


def _trust_text(log_trust: LogTrust) -> str:
    if not log_trust.revoked:
        return ""
    if log_trust.counted_to is not None:
        return f", REVOKED, valid up to entry {log_trust.counted_to}"
    if None in log_trust.cuts:
        return ", REVOKED, no valid entries"
    return ", REVOKED, no valid entries until its cutoff entry arrives"


def _log_fields(listed: _ListedLog, untrusted_from: int | None) -> dict[str, DisplayValue]:
    certificate, branches = listed.genesis.certificate, listed.stored.branches
    return {
        "log": listed.stored.log_id.hex(),
        "file": listed.file,
        "device": certificate.name,
        "roles": [*sorted(role.value for role in certificate.roles)],
        "lane": listed.genesis.lane.name,
        "entries": listed.stored.entries,
        "bytes": listed.size_bytes,
        "heads": [{"seq": head.seq, "id": head.id.hex()} for head in listed.stored.heads],
        "forks": len(forked_branches(branches)),
        "islands": sum(not branch.attached for branch in branches),
        "contested_from": untrusted_from,
        "unverified": listed.unverified,
    }


def _log_line(listed: _ListedLog, untrusted_from: int | None) -> str:
    certificate, branches = listed.genesis.certificate, listed.stored.branches
    roles = ", ".join(sorted(role.value for role in certificate.roles))
    heads = ", ".join(f"{head.seq}:{head.id.hex()[:12]}" for head in listed.stored.heads)
    forks, detached = len(forked_branches(branches)), sum(not branch.attached for branch in branches)
    notes = [
        f"{forks} forks" if forks else "",
        f"{detached} detached segments" if detached else "",
        f"untrusted from entry {untrusted_from}" if untrusted_from is not None else "",
        f"{listed.unverified} signatures not verified here" if listed.unverified else "verified",
    ]
    return (
        f"{listed.stored.log_id.hex()}  {certificate.name} ({roles}) {listed.genesis.lane.name.lower()}: "
        f"{listed.stored.entries} entries, {listed.size_bytes} bytes, head {heads}, {', '.join(filter(None, notes))}"
    )


def _entry_lines(position: str, entry: Entry, fields: dict[str, DisplayValue]) -> str:
    body = fields["body"]
    assert isinstance(body, dict)
    when = format_time(entry.time_ms, "%Y-%m-%d %H:%M:%S UTC")
    lines = [f"{position}  {kind_name(entry.kind)}  {when}  {entry.id.hex()}"]
    lines += [f"    {name}: {_format_value(value)}" for name, value in body.items()]
    return "\n".join(lines)


def _format_value(value: DisplayValue) -> str:
    return value if isinstance(value, str) else json.dumps(value)


def _finding_line(finding: StoreFinding) -> str:
    log = "" if finding.log_id is None else f", log {finding.log_id.hex()}"
    author = "" if finding.device is None else f" of {finding.device!r}"
    seq = "" if finding.seq is None else f", entry {finding.seq}"
    return f"INVALID: {finding.file}{log}{author}{seq}: {finding.text} (cause: {finding.blame.value})"


def _finding_fields(finding: StoreFinding) -> dict[str, Json]:
    return {
        "file": finding.file,
        "log": None if finding.log_id is None else finding.log_id.hex(),
        "device": finding.device,
        "seq": finding.seq,
        "blame": finding.blame.name.lower(),
        "text": finding.text,
    }


def _verdict_fields(report: VerificationReport) -> dict[str, Json]:
    return {
        "logs": report.logs,
        "entries": report.entries,
        "signatures": report.signatures,
        "unchecked": report.unchecked,
        "islands": report.detached_segments,
        "findings": len(report.findings) + report.omitted,
    }


def _raise_for_findings(report: VerificationReport) -> None:
    if not report.findings:
        return
    count = len(report.findings) + report.omitted
    summary = f"checked {report.entries} entries of {report.logs} logs and found {count} problems"
    if report.unchecked:
        summary += f", {report.unchecked} entries could not be checked because the start of their log is damaged"
    if any(finding.blame is Blame.FILE for finding in report.findings):
        raise StorageError(
            f"{summary}; at least one is file corruption. Nothing was changed. Keep a copy of the files. 'tapmesh "
            "device set-aside' quarantines replica.db, and the device then syncs again from its peers. Never remove "
            "own.db: it may be the only copy of this device's sales"
        )
    raise PeerError(
        f"{summary}; the file is intact. Entries that break the rules are ignored or untrusted, and all others are "
        "valid. Take the named devices out of service"
    )
