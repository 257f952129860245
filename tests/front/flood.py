"""Measures ordinary GETs while each listener in turn gets 400 hostile requests: `flood.py BINARY [SECONDS]`.

Prints a table of latencies (docs/results/benchmarks.md).
Fails if a GET or a health probe fails, or if the server exceeds its memory.
"""

import asyncio
import contextlib
import multiprocessing
import os
import sys
import threading
import time
from pathlib import Path

from server import LISTENERS, MIB, Server

CLIENTS = 400
CAP = 256 * MIB
GET_INTERVAL = 0.01
PROBE_INTERVAL = 0.1
# How long a hostile client waits before it replaces a connection that was closed.
RECONNECT = 1.0


@contextlib.contextmanager
def memory_cap():
    """The command prefix that puts a process in a new cgroup of 256 MiB; empty if none can be created."""
    v1 = Path("/sys/fs/cgroup/memory")
    root, limit = (v1, "memory.limit_in_bytes") if v1.exists() else (v1.parent, "memory.max")
    group = root / f"holdfast-flood-{os.getpid()}"
    with contextlib.ExitStack() as cleanup:
        try:
            group.mkdir()
            cleanup.callback(group.rmdir)
            with open(group / limit, "r+") as file:
                file.write(str(CAP))
            wrap = ["sh", "-c", f'echo $$ > {group}/cgroup.procs && exec "$@"', "sh"]
            print("Memory cap: a cgroup of 256 MiB, and the `memory` setting.\n")
        except OSError as error:
            wrap = []
            print(f"Memory cap: only the `memory` setting, because there is no cgroup ({error}).\n")
        yield wrap


async def hostile(port, first, drip):
    """Sends `first`, then `drip` every second, and starts again when the server closes the connection."""
    while True:
        with contextlib.suppress(OSError):
            reader, writer = await asyncio.open_connection("127.0.0.1", port)
            try:
                writer.write(first)
                while not reader.at_eof():
                    try:
                        await asyncio.wait_for(reader.read(1 << 16), 1)
                    except asyncio.TimeoutError:
                        writer.write(drip)
            finally:
                writer.transport.abort()
        await asyncio.sleep(RECONNECT)


def flood(port, first, drip):
    async def run():
        await asyncio.gather(*(hostile(port, first, drip) for _ in range(CLIENTS)))

    asyncio.run(run())


def sample(request, interval, seconds, samples):
    """Appends the milliseconds of each request, or `None` for one that failed."""
    deadline = time.monotonic() + seconds
    while (began := time.monotonic()) < deadline:
        try:
            succeeded = request() == 200
        except OSError:
            succeeded = False
        samples.append((time.monotonic() - began) * 1000 if succeeded else None)
        time.sleep(max(0, began + interval - time.monotonic()))


def measure(server, seconds, listener, kind):
    """Prints one row, and returns whether nothing failed."""
    attack = None
    if kind != "none":
        first, drip = {
            "slow head": (b"GET / HTTP/1.1\r\nx-slow: ", b"x"),
            "slow body": (server.unfinished(listener, 4096), b" "),
            "large body": (server.unfinished(listener, MIB) + b" " * (MIB - 576), b""),
        }[kind]
        attack = multiprocessing.Process(target=flood, args=(server.ports["s3" if listener == "mc" else listener], first, drip))
        attack.start()
    gets, probes = [], []
    probe = threading.Thread(target=sample, args=(lambda: server.status("ops", "GET", "/health/ready"), PROBE_INTERVAL, seconds, probes))
    try:
        probe.start()
        sample(lambda: server.s3("GET", "/site/page"), GET_INTERVAL, seconds, gets)
        probe.join()
    finally:
        if attack:
            attack.kill()
            attack.join()
    failed, peak = (gets + probes).count(None), server.peak_mib()
    times = sorted(filter(None, gets)) or [float("nan")]
    p50, p99, slowest = times[len(times) // 2], times[len(times) * 99 // 100], max(filter(None, probes), default=float("nan"))
    name = "`mc admin`" if listener == "mc" else listener
    print(f"| {name} | {kind} | {len(gets)} | {p50:.1f} | {p99:.1f} | {slowest:.0f} | {failed} | {peak} |", flush=True)
    return failed == 0 and peak * MIB <= CAP


def main(binary, seconds="10"):
    rows = [(listener, kind) for listener in LISTENERS for kind in ("slow head", "slow body", "large body")]
    rows = [("none", "none"), *rows, ("mc", "slow body"), ("mc", "large body")]
    passed = True
    with memory_cap() as wrap:
        print("| Listener | Flood | GETs | p50 ms | p99 ms | Slowest probe ms | Failed | Peak MiB |\n" + "|---" * 8 + "|")
        for listener, kind in rows:
            server = Server(binary, wrap=wrap)
            try:
                passed &= measure(server, float(seconds), listener, kind)
            finally:
                server.stop()
    return 0 if passed else 1


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
