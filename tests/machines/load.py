"""Clients without retries, which remember what each key may contain and check every byte that they read."""

import collections
import random
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from botocore.exceptions import BotoCoreError, ClientError
from harness.clients import client

BUCKET = "machines"
# Inline bodies, the smallest blob, and blobs with and without a partial stripe.
LENGTHS = [100, 40_000, 65_537, 262_144, 300_000, 1_000_000]
PAUSE_SECONDS = 0.2


def content(version):
    """The bytes of a version, which is a seed and a length."""
    return random.Random(version[0]).randbytes(version[1])


def is_unavailable(error):
    return not isinstance(error, ClientError) or error.response["ResponseMetadata"]["HTTPStatusCode"] == 503


class Objects:
    def __init__(self, machines, keys):
        self.clients = {
            machine: client(f"http://{machine.address}:9000", keys, connect_timeout=2, read_timeout=40) for machine in machines
        }
        # For each key, its last acknowledged version and those of later writes that failed. None is a deletion.
        self.possible = {}
        self.counts, self.violations = collections.Counter(), []
        # A description of each request that found the service unavailable.
        self.unavailable = []

    def client(self):
        """The gateway of a running machine, as a load balancer would choose it."""
        return random.choice([client for machine, client in self.clients.items() if machine.process is not None])

    def write(self, key, version):
        self.possible[key] = self.possible.get(key, {None}) | {version}
        if version is None:
            self.client().delete_object(Bucket=BUCKET, Key=key)
        else:
            self.client().put_object(Bucket=BUCKET, Key=key, Body=content(version))
        self.possible[key] = {version}

    def read(self, key):
        try:
            body = self.client().get_object(Bucket=BUCKET, Key=key)["Body"].read()
        except ClientError as error:
            if error.response["Error"]["Code"] != "NoSuchKey":
                raise
            body = None
        assert body in [version and content(version) for version in self.possible[key]], f"{key} is lost or has wrong bytes"

    def fill(self, count, length):
        self.client().create_bucket(Bucket=BUCKET)
        with ThreadPoolExecutor(4) as pool:
            list(pool.map(lambda number: self.write(f"d{number}/old", (number, length)), range(count)))

    def verify(self):
        """Reads every key that was ever written. The load must be stopped."""
        assert not self.violations, self.violations
        with ThreadPoolExecutor(4) as pool:
            list(pool.map(self.read, self.possible))
        return len(self.possible)

    def stored_bytes(self):
        return sum(min(version[1] if version else 0 for version in versions) for versions in self.possible.values())


class Load:
    """Clients that write, overwrite, delete and read while the block runs. Each has its own keys, and all read the old ones."""

    def __init__(self, objects, clients=3):
        self.objects, self.over = objects, threading.Event()
        self.old = [key for key in objects.possible if key.endswith("/old")]
        self.threads = [threading.Thread(target=self.work, args=(number,)) for number in range(clients)]

    def __enter__(self):
        for thread in self.threads:
            thread.start()

    def __exit__(self, *_):
        self.over.set()
        for thread in self.threads:
            thread.join()

    def work(self, number):
        objects = self.objects
        while not self.over.wait(PAUSE_SECONDS):
            key, draw, began = f"d{random.randrange(100)}/client-{number}", random.random(), time.monotonic()
            try:
                if draw < 0.25:
                    objects.read(random.choice(self.old))
                elif draw < 0.5 and key in objects.possible:
                    objects.read(key)
                else:
                    objects.write(key, None if draw > 0.9 else (random.getrandbits(64), random.choice(LENGTHS)))
                objects.counts["succeeded"] += 1
            except (BotoCoreError, ClientError) as error:
                objects.counts["failed"] += 1
                if is_unavailable(error):
                    objects.unavailable.append(f"{time.strftime('%X')}, after {time.monotonic() - began:.1f} s: {error}")
                else:
                    objects.violations.append(f"{key}: {error}")
            except Exception as error:
                objects.violations.append(f"{key}: {error!r}")
