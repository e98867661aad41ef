"""One measurement of `mesh.node`, in a process of its own: ``LOOP OPERATION DIRECTORY ENTRIES [PORT]``.

hypercore_worker.js has the same operations, except `sign`. The imports are in `main`, because they are measured too.
"""

import os
import sys
import time

KIND, BODY_BYTES, TASKS, BATCH = 1000, 300, 100, 100
SIGNED_HEADER_BYTES = 86
LOOPBACK = "127.0.0.1"


class Stopwatch:
    """Prints the CPU time of all threads and the elapsed time, in seconds since its creation."""

    def __init__(self):
        self.cpu_s, self.wall_s = time.process_time(), time.perf_counter()

    def report(self, name):
        print(name, time.process_time() - self.cpu_s, time.perf_counter() - self.wall_s)


async def append(loop, node, bodies):
    for body in bodies:
        await node.append(KIND, body)


async def append_tasks(loop, node, bodies):
    shares = [bodies[task::TASKS] for task in range(TASKS)]
    if loop.__name__ == "asyncio":
        await loop.gather(*(append(loop, node, share) for share in shares))
    else:
        async with loop.open_nursery() as nursery:
            for share in shares:
                nursery.start_soon(append, loop, node, share)


async def append_many(loop, node, bodies):
    for start in range(0, len(bodies), BATCH):
        await node.append_many(KIND, bodies[start : start + BATCH])


async def read(node, entries):
    size = 0
    async for entry in node.read():
        size += len(entry.body)
    assert size == entries * BODY_BYTES


async def receive(loop, node, entries):
    """The public interface does not say when a write or the background verification has finished."""
    stopwatch, host = Stopwatch(), node._host  # noqa: SLF001
    while host.entries_held <= entries:
        await loop.sleep(0.01)
    await host.replica.flushed()
    stopwatch.report("receive")
    await host.verifier.wait_idle()
    stopwatch.report("receive_verified")


async def operate(loop, node, operation, entries):
    match operation:
        case "append" | "append_tasks" | "append_many":
            bodies = [os.urandom(BODY_BYTES) for _ in range(entries)]
            stopwatch = Stopwatch()
            await globals()[operation](loop, node, bodies)
            stopwatch.report(operation)
        case "sign":
            from nacl.signing import SigningKey  # noqa: PLC0415

            key, message = SigningKey.generate(), os.urandom(BODY_BYTES + SIGNED_HEADER_BYTES)
            stopwatch = Stopwatch()
            for _ in range(entries):
                key.sign(message)
            stopwatch.report(operation)
        case "read":
            stopwatch = Stopwatch()
            await read(node, entries)
            stopwatch.report(operation)
        case "receive":
            await receive(loop, node, entries)
        case "serve":
            print(node.port, flush=True)
            await loop.to_thread.run_sync(sys.stdin.read)


def main(loop_name, operation, directory, entries, *ports):
    stopwatch = Stopwatch()
    loop = __import__(loop_name)
    from mesh.node import open_node  # noqa: PLC0415

    if operation == "open":
        stopwatch.report("import")

    async def run():
        async with open_node(directory, host=LOOPBACK, peers=[(LOOPBACK, int(port)) for port in ports]) as node:
            if operation == "open":
                stopwatch.report("open")
            await operate(loop, node, operation, int(entries))

    loop.run(run() if loop_name == "asyncio" else run)


if __name__ == "__main__":
    main(*sys.argv[1:])
