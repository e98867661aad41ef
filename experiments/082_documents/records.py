"""Compare one document for all records with one for each. README.md describes the workload."""

import argparse
from collections.abc import Callable
from pathlib import Path
from tempfile import TemporaryDirectory

import trio
from run import HOST, measure

from mesh.node import Authority, Node, Text, open_node

NOTE = "12:05 pulse 80, cooled the ankle, rests on the stretcher.\n"
FORMS = 3


async def save_form(node: Node, name: str, key: str, state: str, version: str | None = None) -> None:
    async with (await node.document(name)).edit(at=version) as root:
        root["incidents"][key]["state"] = state
        root["incidents"][key]["notes"].append(NOTE)


async def run(directory: Path, keys: list[str], name_of: Callable[[str], str]) -> None:
    Authority.create(directory / "authority", "First aid").enrol(directory / "post", "post")
    async with open_node(directory / "post", host=HOST) as node:
        for key in keys:
            async with (await node.document(name_of(key))).edit() as root:
                root.setdefault("incidents", {})[key] = {"state": "waiting", "triage": "green", "notes": Text(NOTE)}
            for form in range(FORMS):
                await save_form(node, name_of(key), key, f"state {form}")
    async with open_node(directory / "post", host=HOST) as node:
        with measure("  open all"):
            for name in await node.documents():
                await node.document(name)
        document = await node.document(name_of(keys[-1]))
        last = document.history()[-1]
        with measure("  as_of"):
            await document.as_of(last.before)
        with measure("  undo a form"):
            await document.undo([last.entry])
        with measure("  save a form of an older version"):
            await save_form(node, name_of(keys[-1]), keys[-1], "home", last.after)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--records", type=int, default=3000)
    keys = list(map(str, range(parser.parse_args().records)))
    for label, name_of in ("one document", lambda _: "log"), ("one for each record", "incident {}".format):
        print(label)
        with TemporaryDirectory() as directory:
            trio.run(run, Path(directory), keys, name_of)


if __name__ == "__main__":
    main()
