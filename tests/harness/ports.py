"""Loopback ports that stay reserved until this process exits.

They are below the ephemeral range, so no outgoing connection takes one while its server is stopped. The blocks and
their lock files are those of tests/src/cluster/ports.rs, so tests in both languages can run at the same time.
"""

import fcntl
import os
import socket
import tempfile
import threading
from collections.abc import Iterator
from pathlib import Path

FIRST = 12_000
LAST = 32_000
BLOCK = 40


def _is_free(port: int) -> bool:
    """Binds the port without listening on it.

    A process that another thread starts has a copy of the probe until it executes its program. A copy that listens
    would keep the port from its server, but one that is only bound shares it through SO_REUSEADDR.
    """
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind(("127.0.0.1", port))
        except OSError:
            return False
    return True


def _reserve(block: int) -> bool:
    """Locks a block for the rest of this process, unless another process holds it."""
    folder = Path(tempfile.gettempdir()) / "holdfast-test-ports"
    folder.mkdir(exist_ok=True)

    lock = os.open(folder / str(block), os.O_CREAT | os.O_RDONLY, 0o666)
    try:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        os.close(lock)
        return False
    return True


def _reserved_ports() -> Iterator[int]:
    blocks = list(range(FIRST, LAST, BLOCK))
    start = os.getpid() % len(blocks)

    for block in filter(_reserve, blocks[start:] + blocks[:start]):
        yield from filter(_is_free, range(block, block + BLOCK))
    raise OSError("no block of ports is free")


_PORTS = _reserved_ports()
_PORTS_LOCK = threading.Lock()


def free_ports(count: int) -> list[int]:
    """Returns ports that no earlier call has returned. Most are consecutive."""
    with _PORTS_LOCK:
        return [next(_PORTS) for _ in range(count)]


def free_port() -> int:
    return free_ports(1)[0]
