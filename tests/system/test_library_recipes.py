"""The recipes of docs/library/overview.md work as printed: a FastAPI application, and a table that follows its map."""

import json
import os
import sqlite3
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from http import HTTPStatus
from http.client import HTTPConnection
from threading import Barrier

import pytest

from tests.support.deadline import DEADLINE_S
from tests.support.library import HOST, run_script, save_programs
from tests.support.library_mesh import Mesh
from tests.support.processes.programs import eventually, free_tcp_ports

pytestmark = pytest.mark.full
STOCK = 100


def read_table(directory):
    with closing(sqlite3.connect(directory / "server.db")) as db, suppress(sqlite3.OperationalError):
        return {item: json.loads(value) for item, value in db.execute("SELECT item, value FROM stock")}
    return None


def test_concurrent_requests_take_the_whole_stock_and_the_table_follows(tmp_path):
    save_programs("docs/library/overview.md", tmp_path)
    Mesh(tmp_path, ["depot", "office"])
    http_port, mesh_port = free_tcp_ports(2)
    all_connected = Barrier(STOCK, timeout=DEADLINE_S)

    def request(method, path, before=lambda: None):
        with closing(HTTPConnection(HOST, http_port, timeout=DEADLINE_S)) as connection:
            connection.connect()
            before()
            connection.request(method, path)
            response = connection.getresponse()
            return response.status, json.loads(response.read())

    with ExitStack() as stack:
        command = "-m", "uvicorn", "inventory:app", f"--host={HOST}", f"--port={http_port}", "--no-access-log"
        server = stack.enter_context(run_script(tmp_path, *command, env=os.environ | {"MESH_PORT": str(mesh_port)}))
        server.expect(f"INFO:     Uvicorn running on http://{HOST}:{http_port} (Press CTRL+C to quit)")
        for item in ("tents", "ropes", "lamps"):
            request("PUT", f"/stock/{item}?count={STOCK}")
        assert request("PUT", f"/stock/{'x' * 257}?count=1")[0] == HTTPStatus.UNPROCESSABLE_ENTITY
        with run_script(tmp_path, "mirror.py", mesh_port):
            with ThreadPoolExecutor(STOCK) as pool:
                answers = pool.map(lambda _: request("POST", "/stock/tents/take", all_connected.wait), range(STOCK))
            assert sorted(answers) == [(HTTPStatus.OK, left) for left in range(STOCK)]
            assert request("POST", "/stock/tents/take")[0] == HTTPStatus.CONFLICT
            assert request("GET", "/stock") == (HTTPStatus.OK, {"lamps": STOCK, "ropes": STOCK, "tents": 0})
            eventually(lambda: read_table(tmp_path) == {"lamps": STOCK, "ropes": STOCK, "tents": 0})
            request("DELETE", "/stock/ropes")
            eventually(lambda: read_table(tmp_path) == {"lamps": STOCK, "tents": 0})
        request("DELETE", "/stock/lamps")
        with run_script(tmp_path, "mirror.py", mesh_port):
            eventually(lambda: read_table(tmp_path) == {"tents": 0})
        server.process.terminate()
        server.expect("INFO:     Application shutdown complete.")


def test_noticeboard_warns_of_a_folder_that_has_nothing_of_its_mesh(tmp_path):
    save_programs("docs/library/overview.md", tmp_path)
    Mesh(tmp_path, ["hut"])
    with run_script(tmp_path, "board.py", "hut", "--folder", "stick") as board:
        board.expect("stick had nothing of this mesh. Is the right stick mounted?")
