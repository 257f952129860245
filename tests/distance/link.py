"""A long link within one network namespace. It delays IP packets, so the kernel's own TCP windows apply."""

import fcntl
import os
import select
import struct
import threading
import time
from collections import deque
from dataclasses import dataclass

from harness import lab

# A server that listens on NEAR is reached over the link at FAR.
NEAR, FAR = "198.51.100.1", "198.51.100.2"
# Jumbo frames keep the work of this program small. With larger ones, the receive window can stay at one packet.
MTU = 9000
# `TUNSETIFF` of if_tun.h, and its flags for bare IP packets.
SET_INTERFACE, BARE_PACKETS = 0x400454CA, 0x1001
# A packet of at most this many bytes is an acknowledgement or a message of a protocol.
CONTROL_MAX = 4096


@dataclass
class Packet:
    time: float
    length: int
    # Its source and destination ports.
    connection: bytes


class Link:
    def __init__(self, round_trip: float) -> None:
        self.round_trip = round_trip
        # The packets with data, in both directions.
        self.packets: list[Packet] = []

        self._device = os.open("/dev/net/tun", os.O_RDWR)
        fcntl.ioctl(self._device, SET_INTERFACE, struct.pack("16sH22x", b"long", BARE_PACKETS))
        lab.run("ip", "address", "add", f"{NEAR}/24", "dev", "long")
        lab.run("ip", "link", "set", "long", "mtu", MTU, "txqueuelen", 10_000, "up")
        threading.Thread(target=self._carry, daemon=True).start()

    def _carry(self) -> None:
        in_flight: deque[tuple[float, bytes]] = deque()
        while True:
            while in_flight and in_flight[0][0] <= time.monotonic():
                os.write(self._device, in_flight.popleft()[1])

            wait = max(0, in_flight[0][0] - time.monotonic()) if in_flight else None
            if not select.select([self._device], [], [], wait)[0]:
                continue

            packet, now = os.read(self._device, MTU), time.monotonic()
            if packet[0] >> 4 != 4:
                continue
            # Exchanging the two addresses sends the packet back, and keeps its checksums valid.
            in_flight.append((now + self.round_trip / 2, packet[:12] + packet[16:20] + packet[12:16] + packet[20:]))
            if len(packet) > CONTROL_MAX:
                self.packets.append(Packet(now, len(packet), packet[20:24]))
