"""`tapmesh log`: read-only inspection and verification of a running, stopped or damaged device's store."""

from __future__ import annotations

import json
from pathlib import Path

import click

from mesh.commands.inspection import PartlyUnreadableStore
from mesh.commands.options import FILE, existing_dir_option
from mesh.commands.output import echo, exit_on_error
from mesh.commands.progress import progress_bar
from mesh.core.certificate import parse_venue_root
from mesh.errors import PeerError, StorageError
from mesh.payments.entries.definition import DisplayValue
from mesh.payments.entries.table import entry_fields, kind_name
from mesh.payments.formatting.labels import format_time
from mesh.payments.storage.read_only import InspectedEntry, InspectedLog, StoreInspector, find_log, inspect_directory
from mesh.payments.storage.verify import Blame, StoreFinding, VerificationReport, verify_store
from mesh.replication.trust import LogTrust
from mesh.shell.identity.keys import read_certificate
from mesh.shell.system.output import Json

_JSON = click.option("--json", "as_json", is_flag=True, help="Print one JSON object per line.")
_SEQ = click.IntRange(min=0)


@click.group()
def log() -> None:
    """List, show and verify a device's signed logs."""


@log.command()
@existing_dir_option
@_JSON
def ls(directory: Path, as_json: bool) -> None:
    """List the logs stored on a device, its own first."""
    with exit_on_error():
        inspector = inspect_directory(directory)
        logs = inspector.logs()
        evidence = inspector.trust_evidence(logs)
        untrusted, trust = evidence.untrusted_from, inspector.trust(logs, evidence)
        for stored in logs:
            log_trust = None if stored.genesis is None else trust.log_trust(stored.log_id)
            fields = _log_fields(stored, untrusted.get(stored.log_id)) | _trust_fields(log_trust)
            line = _log_line(stored, untrusted.get(stored.log_id)) + _trust_text(log_trust)
            echo(json.dumps(fields) if as_json else line)
        if not as_json:
            echo(f"{len(logs)} logs, {sum(stored.entries for stored in logs)} entries")
        _raise_if_damaged(inspector)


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
    with exit_on_error():
        inspector = inspect_directory(directory)
        selected = find_log(inspector.logs(), log_id)
        if not (as_json or raw):
            echo(_log_line(selected, None))
        for inspected in inspector.entries(selected, first_seq, last_seq):
            if raw:
                echo(inspected.data.hex())
            elif as_json:
                echo(json.dumps(_entry_fields(inspector, inspected)))
            else:
                echo(_entry_lines(inspector, inspected))
        _raise_if_damaged(inspector)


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
    with exit_on_error():
        root = parse_venue_root(read_certificate(root_file, "the venue's root certificate"))
        with progress_bar("verifying", enabled=not as_json) as on_progress:
            report = verify_store(path, root, on_progress)
        findings = report.findings if show_all or as_json else report.findings[:1]
        for finding in findings:
            echo(json.dumps(_finding_fields(finding)) if as_json else _finding_line(finding))
        if as_json:
            echo(json.dumps(_verdict_fields(report)))
        _raise_for_findings(report)
    if not as_json:
        echo(f"{report.entries} entries of {report.logs} logs verified: every signature, role and hash link is valid")


def _raise_if_damaged(inspector: StoreInspector) -> None:
    if inspector.problems:
        raise PartlyUnreadableStore(
            f"{'; '.join(inspector.problems)}. Everything else was shown. Nothing was changed: keep a copy of the "
            "files. Entries that were replicated can be recovered from other devices"
        )


def _trust_fields(log_trust: LogTrust | None) -> dict[str, DisplayValue]:
    if log_trust is None or not log_trust.revoked:
        return {"revoked": False}
    cutoffs: list[DisplayValue] = [
        None if cutoff is None else {"seq": cutoff.seq, "id": cutoff.id.hex()} for cutoff in log_trust.cuts
    ]
    return {"revoked": True, "cuts": cutoffs, "counted_to": log_trust.counted_to}


def _trust_text(log_trust: LogTrust | None) -> str:
    if log_trust is None or not log_trust.revoked:
        return ""
    if log_trust.counted_to is not None:
        return f", REVOKED, valid up to entry {log_trust.counted_to}"
    if None in log_trust.cuts:
        return ", REVOKED, no valid entries"
    return ", REVOKED, no valid entries until its cutoff entry arrives"


def _log_fields(inspected: InspectedLog, untrusted_from: int | None) -> dict[str, DisplayValue]:
    certificate = None if inspected.genesis is None else inspected.genesis.certificate
    return {
        "log": inspected.log_id.hex(),
        "file": inspected.file,
        "device": None if certificate is None else certificate.name,
        "roles": [] if certificate is None else sorted(role.value for role in certificate.roles),
        "lane": None if inspected.genesis is None else inspected.genesis.lane.name,
        "entries": inspected.entries,
        "bytes": inspected.size_bytes,
        "heads": [{"seq": b.head.seq, "id": b.head.id.hex()} for b in inspected.branches if b.attached],
        "forks": len(inspected.forks),
        "islands": inspected.detached_segments,
        "contested_from": untrusted_from,
        "unverified": inspected.unverified,
    }


def _log_line(inspected: InspectedLog, untrusted_from: int | None) -> str:
    author = "unknown device"
    if inspected.genesis is not None:
        certificate = inspected.genesis.certificate
        roles = ", ".join(sorted(role.value for role in certificate.roles))
        author = f"{certificate.name} ({roles}) {inspected.genesis.lane.name.lower()}"
    heads = ", ".join(f"{b.head.seq}:{b.head.id.hex()[:12]}" for b in inspected.branches if b.attached)
    notes = [
        f"{len(inspected.forks)} forks" if inspected.forks else "",
        f"{inspected.detached_segments} detached segments" if inspected.detached_segments else "",
        f"untrusted from entry {untrusted_from}" if untrusted_from is not None else "",
        f"{inspected.unverified} signatures to verify" if inspected.unverified else "verified",
    ]
    described = ", ".join(note for note in notes if note)
    return (
        f"{inspected.log_id.hex()}  {author}: {inspected.entries} entries, {inspected.size_bytes} bytes, head "
        f"{heads}, {described}"
    )


def _entry_fields(inspector: StoreInspector, inspected: InspectedEntry) -> dict[str, DisplayValue]:
    if inspected.entry is None:
        return {
            "branch": inspected.branch,
            "seq": inspected.seq,
            "problem": inspected.problem,
            "bytes": inspected.data.hex(),
        }
    return {"branch": inspected.branch, **entry_fields(inspected.entry, inspector.root)}


def _entry_lines(inspector: StoreInspector, inspected: InspectedEntry) -> str:
    position = f"{inspected.seq}" if inspected.branch == 0 else f"{inspected.seq} (branch {inspected.branch})"
    if inspected.entry is None:
        return f"{position}  CANNOT BE READ: {inspected.problem}\n    {inspected.data.hex()}"
    entry = inspected.entry
    body = entry_fields(entry, inspector.root)["body"]
    assert isinstance(body, dict)
    when = format_time(entry.time_ms, "%Y-%m-%d %H:%M:%S UTC")
    lines = [f"{position}  {kind_name(entry.kind)}  {when}  {entry.id.hex()}"]
    lines += [f"    {name}: {_format_value(value)}" for name, value in body.items()]
    return "\n".join(lines)


def _format_value(value: DisplayValue) -> str:
    return value if isinstance(value, str) else json.dumps(value)


class InvalidEntriesFound(PeerError):
    """The files are intact, but a device signed entries that break the rules."""


class CorruptFileFound(StorageError):
    """A database file is damaged or was altered after its entries were accepted."""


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
        raise CorruptFileFound(
            f"{summary}; at least one is file corruption. Nothing was changed. Keep a copy of the files. 'tapmesh "
            "device set-aside' quarantines replica.db, and the device then syncs again from its peers. Never remove "
            "own.db: it may be the only copy of this device's sales"
        )
    raise InvalidEntriesFound(
        f"{summary}; the file is intact. Entries that break the rules are ignored or untrusted, and all others are "
        "valid. Take the named devices out of service"
    )
