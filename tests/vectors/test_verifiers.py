"""Both independent verifiers of double-spend proofs agree with every vector."""

import json
import runpy
import ssl
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.demo import CHECKER, check_case_in_javascript
from tests.support.paths import TREE

VECTORS = json.loads(Path(__file__).with_name("case.json").read_text(encoding="utf-8"))


@pytest.fixture
def files(tmp_path):
    proof, root = tmp_path / "case.cbor", tmp_path / "venue.pem"
    root.write_text(ssl.DER_cert_to_PEM_cert(bytes.fromhex(VECTORS["root"])), encoding="ascii")
    return proof, root


@pytest.fixture(params=["python", pytest.param("javascript", marks=pytest.mark.full)])
def verify(request, files, require_program, capsys):
    """Return a function that gives a verifier's exit code and output for a hexadecimal proof."""

    def run(proof):
        files[0].write_bytes(bytes.fromhex(proof))
        if request.param == "python":
            return runpy.run_path(str(CHECKER))["main"](*files), capsys.readouterr().out
        result = check_case_in_javascript(require_program("node"), *files)
        return result.returncode, result.stdout + result.stderr

    return run


@pytest.mark.parametrize("vector", VECTORS["valid"], ids=lambda vector: vector.get("name"))
def test_valid_proof_names_its_wristband_and_devices(verify, vector):
    code, output = verify(vector["case"])
    assert code == 0, output
    assert all(name in output for name in (VECTORS["card"], *vector["devices"]))


@pytest.mark.parametrize("vector", VECTORS["must_reject"], ids=lambda vector: vector["name"])
def test_invalid_proof_is_rejected(verify, vector):
    code, output = verify(vector["case"])
    assert code == 1, output
    assert output.startswith(("REFUSED: ", "INVALID: "))


def test_malformed_encoding_is_rejected(verify):
    proof = VECTORS["valid"][0]["case"]
    overlong_length = "9803" + proof[2:]
    assert [verify(data)[0] for data in ("", proof[:-2], proof + "00", overlong_length)] == [1] * 4


@pytest.mark.full
def test_swapped_arguments_are_an_error_and_not_a_verdict(files, require_program):
    proof, root = files
    proof.write_bytes(bytes.fromhex(VECTORS["valid"][0]["case"]))
    result = check_case_in_javascript(require_program("node"), root, proof)
    assert (result.returncode, result.stdout) == (2, "")
    assert f"{proof} is not a certificate" in result.stderr


@pytest.mark.full
@pytest.mark.parametrize("program", ["run.py", "verify.mjs"])
def test_released_paths_still_run_the_verifiers(files, require_program, program):
    files[0].write_bytes(bytes.fromhex(VECTORS["valid"][0]["case"]))
    interpreter = sys.executable if program == "run.py" else require_program("node")
    command = [interpreter, TREE / "experiments/000_check_a_case" / program, *files]
    assert VECTORS["card"] in subprocess.run(command, capture_output=True, text=True, check=True).stdout
