"""Enrolment through the command line: private keys stay local, nothing is overwritten, bad requests fail."""

from importlib.metadata import EntryPoint

import pytest
import trio
from click.testing import CliRunner

from mesh.cli import COMMANDS_GROUP, LazyGroup, main
from mesh.commands.output import exit_code
from mesh.core.chain import parse_genesis
from mesh.core.codec import decode_array, encode
from mesh.core.enrolment import NoPossession, parse_request, parse_response
from mesh.core.kinds import Kind, Lane, Role
from mesh.errors import LocalError, PeerError, StorageError, TapmeshError
from mesh.office import venue as office_venue
from mesh.payments.entries.rules import RULES_INITIAL, RULES_LATEST, encode_rules
from mesh.payments.formats.currency import Currency
from mesh.payments.running.device import open_device
from mesh.payments.views.config.automerge_document import ConfigEdit
from mesh.replication.events import BatchImported
from mesh.shell.identity.authority import (
    AUTHORITY_DIRECTORY,
    MANAGER_DIRECTORY,
    AuthorityBusy,
    KeyTaken,
    NoAuthority,
    create_authority,
    open_authority,
)
from mesh.shell.identity.enrolment import AlreadyEnrolled, BadName, make_device, require_no_certificate
from mesh.shell.identity.keys import load_identity
from mesh.shell.storage.bootstrap import export_bootstrap, import_bootstrap
from mesh.shell.system.lock import StoreInUse, lock_directory, try_locking
from tests.support.devices.enrolment import enrol
from tests.support.rules import make_config

COMMANDS = LazyGroup(
    name="tapmesh",
    found={
        "venue": EntryPoint("venue", "gateway.office.commands.venue:venue", COMMANDS_GROUP),
        "device": EntryPoint("device", "mesh.commands.device:device", COMMANDS_GROUP),
        "missing": EntryPoint("missing", "mesh.no_such_module:command", COMMANDS_GROUP),
        "wrong": EntryPoint("wrong", "mesh.errors:PeerError", COMMANDS_GROUP),
    },
)


class Office:
    """An event directory, driven through the command line."""

    def __init__(self, directory):
        self.directory, self.venue = directory, directory / "event"

    def tapmesh(self, *arguments):
        return CliRunner().invoke(COMMANDS, list(map(str, arguments)))

    def run(self, *arguments):
        result = self.tapmesh(*arguments)
        assert result.exit_code == 0, result.output
        return result.output

    def refused(self, exit_code, *arguments):
        result = self.tapmesh(*arguments)
        assert result.exit_code == exit_code, (result.output, result.exception)
        return " ".join(result.stderr.split())

    def enrol(self, name, *roles):
        directory = self.directory / name
        options = [option for role in roles for option in ("--role", role)]
        self.run("venue", "enrol", name, *options, "--venue", self.venue, "--device", directory)
        return directory


def new_office(directory):
    directory.mkdir(exist_ok=True)
    office, zones = Office(directory), ("--zone", "north", "--zone", "south")
    office.run("venue", "init", office.venue, "--name", "Riverside", *zones, "--per-tap-cap", "49.50")
    return office


@pytest.fixture
def office(tmp_path):
    return new_office(tmp_path)


@pytest.fixture
async def old_venue(tmp_path):
    """An event from before NTAG keys and versioned rules."""
    venue = tmp_path / "event"
    venue.mkdir()
    await office_venue._fill_venue(venue, "manager", make_config("Old", event=b"2024", rules=RULES_INITIAL))
    return venue


async def _config_and_devices(directory):
    async with open_device(directory) as device:
        return device.venue.document(), [certificate.name for certificate in device.devices.all()]


def _request(office, name="Bar A"):
    directory = office.directory / "asking"
    office.run("device", "request", "--dir", directory, "--name", name)
    return directory / "request.cbor"


def _sign(office, request, out, name="Bar A"):
    return ("venue", "enrol", name, "--role", "reader", "--venue", office.venue, "--request", request, "--out", out)


@pytest.mark.proves("S2.6")
def test_enrolled_reader_has_the_configuration_and_all_certificates(office):
    bar_a = office.enrol("Bar A", "reader")
    bar_b = office.enrol("Bar B", "reader", "till")
    assert load_identity(bar_b).certificate.roles == {Role.READER, Role.TILL}
    document, names = trio.run(_config_and_devices, bar_b)
    assert (document.name, document.currency, document.zones) == ("Riverside", Currency("EUR", 2), ("north", "south"))
    assert (document.per_tap_cap_minor, len(document.event), len(document.card_id_key)) == (4950, 4, 16)
    assert names == ["Bar A", "Bar B", "manager"]
    assert trio.run(_config_and_devices, bar_a) == (document, ["Bar A", "manager"])


def test_bootstrap_import_adds_later_devices_idempotently(office):
    bar_a = office.enrol("Bar A", "reader")
    office.enrol("Bar B", "reader")
    office.run("venue", "edit", "--venue", office.venue, "--per-tap-cap", "20", "--add-zone", "east")
    bundle = office.directory / "starter"
    office.run("venue", "starter", "--venue", office.venue, "--out", bundle)
    assert "6 new entries" in office.run("device", "load", bundle, "--dir", bar_a)
    assert "Nothing new" in office.run("device", "load", bundle, "--dir", bar_a)
    document, names = trio.run(_config_and_devices, bar_a)
    assert (document.per_tap_cap_minor, document.zones) == (2000, ("east", "north", "south"))
    assert names == ["Bar A", "Bar B", "manager"]


def test_events_with_the_same_name_share_no_id_or_key(tmp_path):
    documents = []
    for number in ("1", "2"):
        office = new_office(tmp_path / number)
        document, _names = trio.run(_config_and_devices, office.enrol("Bar A", "reader"))
        root = load_identity(office.venue / "manager").root
        documents.append((root.venue_id, document.event, document.card_id_key))
    assert all(first != second for first, second in zip(*documents, strict=True))


def test_enrolment_by_file_keeps_private_keys_local(office):
    request, response = _request(office), office.directory / "answer"
    keys = [(request.parent / name).read_bytes() for name in ("link.key", "log.key")]
    signed = office.run(*_sign(office, request, response))
    accepted = office.run("device", "accept", response, "--dir", request.parent)
    identity = load_identity(request.parent)
    assert identity.certificate.fingerprint in signed
    assert identity.certificate.fingerprint in accepted
    assert identity.root.fingerprint in accepted
    assert [(request.parent / name).read_bytes() for name in ("link.key", "log.key")] == keys
    for directory in (office.venue / "authority" / "issued", office.venue / "manager"):
        assert all(key not in path.read_bytes() for path in directory.iterdir() for key in keys)


@pytest.mark.proves("M7")
@pytest.mark.parametrize("field", [2, 3, 4, 5])
def test_request_without_proof_of_possession_is_refused(office, field):
    request = _request(office)
    fields = list(decode_array(request.read_bytes(), bytes_max=1024))
    stolen = load_identity(office.venue / "manager").certificate
    fields[field] = {2: stolen.link_key, 3: stolen.log_key, 4: fields[5], 5: fields[4]}[field]
    with pytest.raises(NoPossession):
        parse_request(encode(fields))
    forged = office.directory / "forged"
    forged.write_bytes(encode(fields))
    assert "not signed by" in office.refused(3, *_sign(office, forged, office.directory / "answer"))
    assert not (office.directory / "answer").exists()


@pytest.mark.proves("M7")
def test_request_with_a_tampered_name_is_refused(office):
    request = _request(office)
    renamed = office.directory / "renamed"
    renamed.write_bytes(request.read_bytes().replace(b"Bar A", b"Bar Z"))
    assert "not signed by" in office.refused(3, *_sign(office, renamed, office.directory / "answer", "Bar Z"))


def test_request_for_a_different_name_is_refused(office):
    request = _request(office)
    assert "'Bar A', not for 'Till'" in office.refused(2, *_sign(office, request, office.directory / "x", "Till"))


@pytest.mark.parametrize("name", ["Bar A", "bar a", "BAR A", "Ｂar A"])
def test_name_that_could_be_confused_with_an_enrolled_one_is_refused(office, name):
    office.enrol("Bar A", "reader")
    request, out = _request(office, name), office.directory / "answer"
    assert "Choose another name" in office.refused(2, *_sign(office, request, out, name))
    assert not out.exists()


def test_keys_are_enrolled_once_and_a_lost_response_is_reissued(office):
    request, out = _request(office), office.directory / "answer"
    office.run(*_sign(office, request, out))
    again = office.directory / "again"
    assert "enrolled with a key in this request" in office.refused(2, *_sign(office, request, again))
    office.run("venue", "answer", "Bar A", "--venue", office.venue, "--out", again)
    keys = parse_request(request.read_bytes())
    first = parse_response(out.read_bytes(), keys.link_key, keys.log_key)
    assert parse_response(again.read_bytes(), keys.link_key, keys.log_key).certificate == first.certificate


def test_pending_enrolment_cannot_change_its_name(office):
    office.enrol("Bar A", "reader")
    directory = office.directory / "other"
    options = ("--role", "reader", "--venue", office.venue, "--device", directory)
    office.refused(2, "venue", "enrol", "bar a", *options)
    assert not directory.exists()
    make_device(directory, "bar a")  # As an interrupted enrolment leaves it.
    assert "is awaiting enrolment as 'bar a'" in office.refused(2, "venue", "enrol", "Bar B", *options)


@pytest.mark.proves("M7")
def test_response_for_another_device_is_refused(office):
    request, out = _request(office), office.directory / "answer"
    office.run(*_sign(office, request, out))
    other = office.directory / "other"
    office.run("device", "request", "--dir", other, "--name", "Bar B")
    assert "a device with different keys" in office.refused(3, "device", "accept", out, "--dir", other)
    assert not (other / "device.pem").exists()


def test_accept_can_be_retried_after_truncation_or_power_loss(office):
    request, out = _request(office), office.directory / "answer"
    office.run(*_sign(office, request, out))
    whole, truncated = out.read_bytes(), office.directory / "cut"
    for length in range(0, len(whole), 397):
        truncated.write_bytes(whole[:length])
        office.refused(3, "device", "accept", truncated, "--dir", request.parent)
    office.run("device", "accept", out, "--dir", request.parent)
    (request.parent / "device.pem").unlink()  # As if power failed before the last file was written.
    office.run("device", "accept", out, "--dir", request.parent)


@pytest.mark.proves("M7")
def test_bootstrap_bundle_of_another_venue_is_refused(office, tmp_path):
    foreign = new_office(tmp_path / "foreign")
    bar_a = load_identity(office.enrol("Bar A", "reader"))
    with pytest.raises(PeerError):
        import_bootstrap(bar_a, export_bootstrap(load_identity(foreign.venue / "manager")))


@pytest.mark.proves("M7")
def test_bootstrap_bundle_with_a_damaged_batch_stores_nothing(office):
    bar_a = load_identity(office.enrol("Bar A", "reader"))
    office.enrol("Bar B", "reader")
    batches = list(export_bootstrap(load_identity(office.venue / "manager")))
    for at in range(0, len(batches[-1]), 61):
        damaged = bytearray(batches[-1])
        damaged[at] ^= 1
        with pytest.raises(PeerError):
            import_bootstrap(bar_a, [*batches[:-1], bytes(damaged)])
    assert import_bootstrap(bar_a, batches) == 4


def test_caller_can_tell_a_bad_name_from_an_enrolled_device(office):
    with pytest.raises(BadName):
        make_device(office.directory / "unnamed", "")
    enrolled = office.enrol("Bar A", "reader")
    with pytest.raises(AlreadyEnrolled):
        require_no_certificate(enrolled)


def test_no_command_overwrites(office):
    bar_a = office.enrol("Bar A", "reader")
    request, taken = _request(office, "Bar B"), office.directory / "taken"
    taken.write_bytes(b"precious")
    init = ("--name", "Other", "--zone", "north", "--per-tap-cap", "1")
    before = {path: path.read_bytes() for path in office.directory.rglob("*.pem")}
    office.refused(2, "venue", "init", office.venue, *init)
    office.refused(2, "venue", "init", office.directory / "Bar A", *init)
    office.refused(2, "device", "request", "--dir", bar_a, "--name", "Bar C")
    office.refused(2, "venue", "enrol", "Bar C", "--role", "reader", "--venue", office.venue, "--device", bar_a)
    office.refused(2, *_sign(office, request, taken, "Bar B"))
    office.refused(2, "venue", "starter", "--venue", office.venue, "--out", taken)
    assert taken.read_bytes() == b"precious"
    assert {path: path.read_bytes() for path in office.directory.rglob("*.pem")} == before


@pytest.mark.parametrize(
    "options",
    [
        ("--currency", "tokens"),
        ("--per-tap-cap", "1.005"),
        ("--per-tap-cap", "0"),
        ("--per-tap-cap", "-5"),
        ("--per-tap-cap", "99999999999"),
        ("--zone", ""),
        ("--zone", "north\nbar"),
        ("--manager", " "),
        ("--name", ""),
        ("--name", "x" * 65),
    ],
)
def test_invalid_event_leaves_no_files(tmp_path, options):
    given = {"--name": "Riverside", "--per-tap-cap": "50", "--zone": "north", options[0]: options[1]}
    arguments = [item for pair in given.items() for item in pair]
    Office(tmp_path).refused(2, "venue", "init", tmp_path / "event", *arguments)
    assert list(tmp_path.iterdir()) == []


def test_zero_cap_error_names_its_option(office):
    for command in (("edit", "--venue", office.venue), ("init", office.directory / "x", "--name", "X", "--zone", "x")):
        assert "--per-tap-cap 0.00 would decline every sale" in office.refused(
            2, "venue", *command, "--per-tap-cap", "0.00"
        )


def test_authority_key_that_others_can_read_signs_nothing(office):
    (office.venue / "authority" / "root.key").chmod(0o644)
    out = office.directory / "answer"
    assert "chmod 600" in office.refused(2, *_sign(office, _request(office), out))
    assert not out.exists()


def test_import_into_a_locked_device_is_refused(office):
    bar_a = office.enrol("Bar A", "reader")
    batches = export_bootstrap(load_identity(office.venue / "manager"))
    with lock_directory(bar_a), pytest.raises(StoreInUse, match="in use by process"):
        import_bootstrap(load_identity(bar_a), batches)


def test_broken_subcommand_does_not_affect_the_others(office):
    listed = office.run("--help")
    assert all(name in listed for name in ("venue", "device", "missing", "wrong"))
    assert "no_such_module" in office.refused(2, "missing", "--whatever", "it", "takes")
    assert "is not a command" in office.refused(2, "wrong")
    assert "Riverside" in office.run("venue", "show", "--venue", office.venue)


def test_every_kind_of_error_has_its_exit_code():
    errors = [LocalError(), PeerError(), StorageError(), TapmeshError()]
    assert [exit_code(error) for error in errors] == [2, 3, 4, 1]


def test_version_is_printed():
    result = CliRunner().invoke(main, ["--version"])
    assert result.exit_code == 0
    assert result.output.startswith("tapmesh, version ")


# -- Name reuse --------------------------------------------------------------------------------------------------------


def _enrol_again(office, name):
    return ("venue", "enrol", name, "--role", "reader", "--venue", office.venue, "--device", office.directory / "again")


@pytest.mark.proves("B6")
@pytest.mark.parametrize("how", ["retire", "revoke"])
def test_name_can_be_reused_with_new_keys(office, how):
    first = load_identity(office.enrol("Bar A", "reader")).certificate
    assert "free its name" in office.refused(2, *_enrol_again(office, "Bar A"))
    office.run("venue", how, "Bar A", "--venue", office.venue)
    office.run(*_enrol_again(office, "Bar A"))
    second = load_identity(office.directory / "again").certificate
    assert (second.name, second.roles) == (first.name, first.roles)
    assert (first.receipt_id(7), second.receipt_id(7)) == ("7", "2-7")
    assert not {first.serial, first.log_key, first.link_key} & {second.serial, second.log_key, second.link_key}
    assert "already enrolled under that name" in office.refused(
        2, *_sign(office, _request(office), office.directory / "x")
    )
    shown = office.run("venue", "show", "--venue", office.venue)
    assert f"{first.fingerprint}  {'retired' if how == 'retire' else 'REVOKED (revocation 1)'}" in shown
    assert f"{second.fingerprint}  active\n" in shown


@pytest.mark.proves("B6")
def test_name_selects_the_active_device_and_fingerprint_a_former_one(office):
    first = load_identity(office.enrol("Bar A", "reader")).certificate
    assert "Retired:" in office.run("venue", "retire", "Bar A", "--venue", office.venue)
    assert "Already retired:" in office.run("venue", "retire", "Bar A", "--venue", office.venue)
    office.run(*_enrol_again(office, "Bar A"))
    second = load_identity(office.directory / "again").certificate
    several = office.refused(2, "venue", "revoke", "Bar A", "--cut", "held", "--venue", office.venue)
    assert f"{second.fingerprint}, {first.fingerprint}" in several
    by_digits = first.fingerprint.replace(" ", "")
    output = office.run("venue", "revoke", by_digits, "--cut", "none", "--venue", office.venue)
    assert f"Revoked: 'Bar A' (reader), fingerprint {first.fingerprint}" in output
    output = office.run("venue", "revoke", "Bar A", "--venue", office.venue)
    assert f"Revoked: 'Bar A' (reader), fingerprint {second.fingerprint}" in output


@pytest.mark.proves("B6")
def test_reissued_response_is_for_the_active_device(office):
    office.enrol("Bar A", "reader")
    office.run("venue", "retire", "Bar A", "--venue", office.venue)
    request = _request(office)
    office.run(*_sign(office, request, office.directory / "lost.answer"))
    office.run("venue", "answer", "Bar A", "--venue", office.venue, "--out", office.directory / "answer")
    office.run("device", "accept", office.directory / "answer", "--dir", request.parent)


def test_unknown_device_and_own_manager_cannot_be_retired(office):
    assert "no device named 'Bar Q'" in office.refused(2, "venue", "retire", "Bar Q", "--venue", office.venue)
    assert "own manager" in office.refused(2, "venue", "retire", "manager", "--venue", office.venue)


async def _card_key_of(directory):
    async with open_device(directory) as device:
        document = device.venue.document()
        assert document is not None and document.takes_small_chips
        return device.views.card_mac_key(document)


@pytest.mark.full
def test_only_selling_devices_get_the_ntag_key(office):
    first, till = office.enrol("Bar A", "reader"), office.enrol("Till", "till")
    others = [office.enrol(f"A {role}", role) for role in ("courier", "gateway", "settlement")]
    (key,) = {trio.run(_card_key_of, device) for device in (first, till, office.enrol("Bar B", "reader"))}
    assert key is not None and len(key) == 16
    assert [trio.run(_card_key_of, device) for device in others] == [None] * 3
    for device in others:
        stored = b"".join(path.read_bytes() for path in device.iterdir() if path.is_file())
        assert key not in stored


async def test_old_event_gets_an_ntag_key_once(old_venue):
    assert (await office_venue.edit_document(old_venue, ConfigEdit())).card_mac_key is None
    key = (await office_venue.allow_small_chips(old_venue)).card_mac_key
    assert key is not None and len(key) == 16
    with pytest.raises(office_venue.HasMacKey, match="already accepts NTAG wristbands"):
        await office_venue.allow_small_chips(old_venue)
    assert (await office_venue.edit_document(old_venue, ConfigEdit())).card_mac_key == key


async def test_rules_are_upgraded_once_every_reader_supports_them(old_venue, tmp_path):
    bar = enrol(open_authority(old_venue / AUTHORITY_DIRECTORY), tmp_path / "bar", "Bar A", Role.READER)
    with pytest.raises(office_venue.OlderDevices, match="this version: Bar A"):
        await office_venue.upgrade_rules(old_venue)
    assert (await office_venue.edit_document(old_venue, ConfigEdit())).rules == 1
    for supported in (RULES_LATEST - 1, RULES_LATEST):
        async with open_device(bar.directory) as device:
            appended = await device.append(Lane.CONTROL, Kind.RULES, encode_rules(supported))
        async with open_device(old_venue / MANAGER_DIRECTORY) as office:
            office.post(BatchImported(parse_genesis(appended.run.entries[0], bar.root), appended.run))
        if supported < RULES_LATEST:
            with pytest.raises(office_venue.OlderDevices):
                await office_venue.upgrade_rules(old_venue)
    await office_venue.upgrade_rules(old_venue)
    assert (await office_venue.edit_document(old_venue, ConfigEdit())).rules == RULES_LATEST
    with pytest.raises(office_venue.HasRules, match="already uses these rules"):
        await office_venue.upgrade_rules(old_venue)


def test_caller_can_tell_which_refusal_is_worth_another_attempt(tmp_path):
    with pytest.raises(NoAuthority):
        open_authority(tmp_path / "authority")
    authority = create_authority(tmp_path / "authority", "Lake")
    request = make_device(tmp_path / "bar", "Bar")
    roles = frozenset({Role.READER})
    with try_locking(authority.directory), pytest.raises(AuthorityBusy):
        authority.sign_request(request, roles)
    assert authority.sign_request(request, roles).name == "Bar"
    with pytest.raises(KeyTaken):
        authority.sign_request(request, roles)
