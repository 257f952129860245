"""Clients that never try again, while something happens to the cluster."""

import collections
import concurrent.futures
import random
import threading
import time

from harness.clients import client

BUCKET = "default"
# So many requests a second and client: what is measured is the cluster, not this machine.
PAUSE = 0.04


def connect(endpoint, access, secret, verify=None):
    """A client that asks once."""
    return client(endpoint, (access, secret), verify=verify, connect_timeout=20, read_timeout=20, max_pool_connections=8)


def body(key):
    """What stands under a key: anybody can tell whether it is the right one."""
    return random.Random(key).randbytes(200 if int(key.rsplit("-", 1)[1]) % 8 else 300_000)


def check(s3, key):
    if s3.get_object(Bucket=BUCKET, Key=key)["Body"].read() != body(key):
        raise ValueError(f"{key} has other bytes than were written")


class Clients:
    """Two that write below `prefix` and one that reads what was acknowledged, each with a connection of its own."""

    def __init__(self, connect, prefix, pause=PAUSE):
        self.connect, self.prefix, self.pause = connect, prefix, pause
        self.acknowledged, self.failures, self.durations = [], [], []
        self.counts = collections.Counter()
        self.gap, self.last_write = (0.0, "nothing"), None
        self.during, self.lock = "start", threading.Lock()
        self.ended = threading.Event()
        self.threads = [threading.Thread(target=self.write, args=(f"writer{at}",)) for at in range(2)]
        self.threads.append(threading.Thread(target=self.read))

    def __enter__(self):
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_):
        self.ended.set()
        for thread in self.threads:
            thread.join()

    def attempt(self, kind, request):
        """Whether it worked."""
        try:
            request()
        except Exception as error:  # Whatever a client may raise is a request that failed.
            self.failures.append(f"{kind} while {self.during}: {error!r}")
            return False
        self.counts[kind] += 1
        return True

    def write(self, name):
        s3, number = self.connect(), 0
        while not self.ended.wait(self.pause):
            number += 1
            key, began = f"{self.prefix}/{name}/d{number % 7}/k-{number}", time.monotonic()
            if self.attempt("PUT", lambda: s3.put_object(Bucket=BUCKET, Key=key, Body=body(key))):
                with self.lock:
                    now = time.monotonic()
                    if self.last_write:
                        self.gap = max(self.gap, (now - self.last_write, self.during))
                    self.last_write = now
                    self.durations.append(now - began)
                    self.acknowledged.append(key)

    def read(self):
        s3 = self.connect()
        while not self.ended.wait(self.pause):
            if self.acknowledged:
                self.attempt("GET", lambda: check(s3, random.choice(self.acknowledged)))

    def lost(self):
        """What was acknowledged and is not there as it was written."""
        s3 = self.connect()

        def found(key):
            try:
                check(s3, key)
            except Exception as error:
                return f"{key}: {error!r}"
        with concurrent.futures.ThreadPoolExecutor(8) as readers:
            return [lost for lost in readers.map(found, self.acknowledged) if lost]
