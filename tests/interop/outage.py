"""Kills MinIO and Holdfast under load while their webhook is down, and counts the events that arrive afterwards.

Both run as one process with the same command line and variables. MinIO also runs with its optional queue on disk. Just
after a start, it acknowledges some writes without queueing their events, so its best case also gets a pause after each
restart. `make suite NAME=interop ARGS=outage` prints the table.
"""

import itertools
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from threading import Lock

from botocore.exceptions import BotoCoreError
from conformance import keys
from stores import HOME, MinIO, MinIOMode, until
from webhook import Webhook, subscribe

BUCKET = "outage"
KILLS = 5
WRITERS = 8
# Acknowledged writes before each kill. The total is far below the limit of MinIO's queue.
WRITES = 200
# Delivery has ended after this many seconds without an event. It exceeds both stores' longest retry delay.
SILENCE = 40
# The stores wait for their events concurrently, but only one at a time is under load.
LOAD = Lock()


def write_and_kill(store, numbers):
    """Kills the store with SIGKILL while clients write. Returns the keys whose writes it has acknowledged."""
    acknowledged = set()

    def write():
        with suppress(BotoCoreError):
            for number in numbers:
                store.s3.put_object(Bucket=BUCKET, Key=f"d{number % 10}/{number}", Body=b"x" * 4096)
                acknowledged.add(f"d{number % 10}/{number}")

    with ThreadPoolExecutor(WRITERS) as pool:
        writers = [pool.submit(write) for _ in range(WRITERS)]
        try:
            until(lambda: len(acknowledged) >= WRITES)
        finally:
            store.kill()
    for writer in writers:
        writer.result()
    return acknowledged


def start(store):
    store.start()
    until(store.s3.list_buckets)


def measure(kind, name, variables, pause=0):
    """Returns the acknowledged keys, the stored keys, and the keys whose events have arrived."""
    webhook, acknowledged, numbers = Webhook(), set(), itertools.count()
    store = kind(name, **webhook.variables() | variables)
    webhook.start()
    start(store)
    store.s3.create_bucket(Bucket=BUCKET)
    subscribe(store, BUCKET, "s3:ObjectCreated:*")
    # This shows that the configuration works.
    store.s3.put_object(Bucket=BUCKET, Key="first")
    until(lambda: "first" in webhook.keys(BUCKET))
    webhook.stop()
    with LOAD:
        for _ in range(KILLS):
            acknowledged |= write_and_kill(store, numbers)
            start(store)
            time.sleep(pause)
    stored = set(keys(store.s3, BUCKET))
    webhook.start()
    count, changed = 0, time.monotonic()
    while not stored <= webhook.keys(BUCKET) and time.monotonic() < changed + SILENCE:
        time.sleep(0.5)
        if count < len(webhook.requests):
            count, changed = len(webhook.requests), time.monotonic()
    store.kill()
    webhook.stop()
    return acknowledged, stored, webhook.keys(BUCKET)


def main():
    """Prints the table. Returns an error message if Holdfast has lost or invented an event."""

    def queue(name):
        return {"MINIO_NOTIFY_WEBHOOK_QUEUE_DIR_PRIMARY": str(HOME / name / "queue")}

    best = queue("best") | {"MINIO_API_SYNC_EVENTS": "on"}
    cases = {
        "MinIO": (MinIO, "default", {}),
        "MinIO with `queue_dir`": (MinIO, "queued", queue("queued")),
        "MinIO with `queue_dir`, `sync_events`, and no writes for 3 s after a start": (MinIO, "best", best, 3),
        "Holdfast": (MinIOMode, "ours", {}),
    }
    print(f"{KILLS} kills with {WRITERS} writers while the webhook is down:\n")
    print("| | acknowledged PUTs | of these, events that arrived | lost | stored objects without an event |")
    print("|---|---|---|---|---|")
    with ThreadPoolExecutor(len(cases)) as pool:
        results = {title: pool.submit(measure, *case) for title, case in cases.items()}
    for title, result in results.items():
        acknowledged, stored, arrived = result.result()
        sets = acknowledged, acknowledged & arrived, acknowledged - arrived, stored - arrived
        print(f"| {title} | {' | '.join(str(len(each)) for each in sets)} |")
        if title == "Holdfast" and not acknowledged <= stored == arrived:
            return "Holdfast's events do not match its objects"
