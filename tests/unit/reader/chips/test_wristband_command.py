"""`tapmesh wristband` on keyed images, and the image format."""

import json

import pytest
from click.testing import CliRunner

from mesh.cli import main
from mesh.core.codec import encode
from mesh.core.kinds import Operation
from reader.chips.hidden_state import FACTORY_STATE, StoredKey
from reader.chips.image import BadImage, blank_image, load_image, save_image
from reader.chips.profile import ChipObstacle
from reader.chips.timing import Chip
from tests.support.hardware.chips import Band


def run(*arguments):
    return CliRunner().invoke(main, ["wristband", *map(str, arguments)])


def used(path, chip, *, is_keyed=False):
    band = Band(blank_image(b"serial 1", chip))
    band.tap(Operation.TOP_UP, 2000, personalises=is_keyed)
    before = band.image.memory
    band.tap(Operation.SALE, 650)
    save_image(path, band.image.remembering(before))
    return path


@pytest.fixture
def keyed(tmp_path):
    return used(tmp_path / "keyed", Chip.NTAG424, is_keyed=True)


def test_phone_cannot_read_roll_back_or_erase_a_keyed_wristband(keyed):
    before = keyed.read_bytes()
    for arguments in (("show", keyed, "--as-phone"), ("rollback", keyed, "--to", 1), ("erase", keyed)):
        result = run(*arguments)
        assert result.exit_code != 0 and "keyed" in result.output and "phone cannot" in result.output
    assert keyed.read_bytes() == before


@pytest.mark.parametrize(("chip", "balance"), [(Chip.NTAG424, 0), (Chip.NTAG213, 1350)])
def test_phone_reads_an_unkeyed_wristband_and_erases_it_unless_it_has_a_password(tmp_path, chip, balance):
    path = used(tmp_path / "band", chip)
    assert "balance_minor 1350" in run("show", path, "--as-phone").output
    assert (run("erase", path).exit_code == 0) == (balance == 0)
    assert Band(load_image(path)).balance() == balance


def test_show_looks_inside_a_keyed_wristband(keyed):
    shown = json.loads(run("show", keyed, "--json").output)
    assert [slot["balance_minor"] for slot in shown["slots"]] == [2000, 1350]
    assert (shown["key_generation"], shown["failed_authentications"], shown["history_seqs"]) == (1, 0, [1])


def test_clone_has_no_keys_unless_they_were_stolen(keyed, tmp_path):
    clone = tmp_path / "clone"
    assert "not its keys" in run("clone", keyed, clone).output
    assert Band(load_image(clone)).read()[0].obstacle is ChipObstacle.COPIED
    assert run("clone", keyed, clone, "--with-keys").exit_code == 0
    assert run("rollback", clone, "--to", 1, "--with-keys").exit_code == 0
    assert Band(load_image(clone)).balance() == 2000


def test_image_keeps_keys_and_counters_and_is_otherwise_in_the_first_format(tmp_path):
    path, image = tmp_path / "band", blank_image(b"serial 1", Chip.NTAG424)
    save_image(path, image)
    assert path.read_bytes() == encode([1, image.uid, b"", bytes(256), []]) and load_image(path) == image
    image = image.with_state(FACTORY_STATE.with_key(3, StoredKey(b"k" * 16, 7, 60, 50, 1)))
    save_image(path, image)
    assert load_image(path) == image


@pytest.mark.parametrize(("index", "value"), [(0, []), (0, [[b"short", 0, 0, 0, 0]] * 5), (1, [b""] * 3), (2, 0)])
def test_image_with_malformed_keys_is_refused(tmp_path, index, value):
    fields = FACTORY_STATE.to_fields()
    fields[index] = value
    (tmp_path / "band").write_bytes(encode([2, bytes(7), b"", bytes(256), [], fields]))
    with pytest.raises(BadImage, match="malformed"):
        load_image(tmp_path / "band")
