"""A member of a library mesh that takes one command per line. 0.7 runs it too, so it uses only `mesh.node`."""

import json
import sys

import trio

from mesh.node import APPLICATION_KINDS, Authority, open_node

HOST = "127.0.0.1"


def create_mesh():
    """Enrol members: `DIRECTORY NAME...`."""
    directory, *names = sys.argv[1:]
    authority = Authority.create(f"{directory}/authority", "Survey")
    for name in names:
        authority.enrol(f"{directory}/{name}", name)


def serve():
    """Run a member until its input ends: `DIRECTORY PORT [PEER_PORT]`."""
    directory, port, *peer_ports = sys.argv[1:]
    trio.run(_serve, directory, int(port), [(HOST, int(peer_port)) for peer_port in peer_ports])


async def _serve(directory, port, peers):
    async with open_node(directory, host=HOST, port=port, peers=peers) as node:
        _emit("ready")
        async for line in trio.wrap_file(sys.stdin):
            match line.split():
                case ["edit", label]:
                    await _edit(node, label)
                    _emit("edited")
                case ["sync", peer_port]:
                    await node.sync((HOST, int(peer_port)))
                    _emit("synced")
                case ["forward"]:
                    _emit("forwarded", ids=await _forward(node))
                case ["show"]:
                    _emit("shown", **await _show(node))
                case _:
                    raise ValueError(f"unknown command: {line!r}")


def _emit(event, **fields):
    sys.stdout.write(json.dumps({"event": event, **fields}) + "\n")
    sys.stdout.flush()


async def _edit(node, label):
    """Write `label` to a map, to a document and as an entry."""
    await (await node.map("board")).set(label, node.name)
    async with (await node.document("notes")).edit() as root:
        root.setdefault("lines", []).append(label)
    await node.append(APPLICATION_KINDS[0], label.encode())


async def _forward(node):
    """Return the ids of the entries that the forwarder had not sent yet."""
    ids = []

    async def send(batch):
        ids.extend(entry.id.hex() for entry in batch)

    await node.forward("archive", send, follow=False)
    return ids


async def _show(node):
    entries = [entry async for entry in node.read()]
    return {
        "map": dict(await node.map("board")),
        "document": list((await node.document("notes"))["lines"]),
        "entries": [entry.body.decode() for entry in entries if entry.kind == APPLICATION_KINDS[0]],
        "ids": [entry.id.hex() for entry in entries],
    }
