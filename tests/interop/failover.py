"""Switches an application with one key to the other site and back, with Holdfast and with MinIO's site replication.

`make suite NAME=interop ARGS=failover` prints the table. Further arguments select `Holdfast` or `MinIO`. The products run one after
the other. Every time runs from the start of a command or request until every server of both sites shows its effect.
"""

import itertools
import json
import statistics
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from threading import Event

from botocore.exceptions import ClientError
from conformance import error_code, keys, read
from harness.clients import client as plain_client
from harness.waiting import TIMEOUT
from sites import HoldfastSites, MinIOSites, kill, start
from stores import keep_logs, until

WRITERS = 4
# The delay between the requests of a writer, and of a probe, in seconds.
PACE, POLL = 0.05, 0.025
# The number of writes that each site must acknowledge before the next step.
WRITES = 40
# Both sites must list every acknowledged write. About this many are also read at each.
READS = 20
# A setting that has not arrived after this many seconds counts as not replicated.
SETTING_TIMEOUT = 10
# How long a revocation is awaited after an outage, in seconds.
OUTAGE_TIMEOUT = 70


def client(server, key=None):
    """A client that never retries. It is anonymous without a key."""
    s3 = plain_client(server.url, key)
    # After some denials, MinIO closes the connection without saying so.
    s3.meta.events.register("before-send", lambda request, **_: request.headers.update(Connection="close"))
    return s3


def seconds_until(action, clients, holds):
    """Runs `action`, and returns the time from its start until `holds` has been true for every client."""
    began = time.monotonic()
    action()
    while clients := [s3 for s3 in clients if not holds(s3)]:
        assert time.monotonic() < began + TIMEOUT, f"no effect at {[s3.meta.endpoint_url for s3 in clients]}"
        time.sleep(POLL)
    return time.monotonic() - began


@dataclass
class Write:
    bucket: str
    key: str
    # The start of the first attempt, and the acknowledgement.
    began: float
    ended: float
    was_refused: bool
    site: list


class Application:
    """Writes to all buckets in turn. Its key never changes, and `site` stands for the DNS record of its endpoint."""

    def __init__(self, sites, key, buckets):
        self.site, self.buckets, self.writes, self.stopped = sites.east, buckets, [], Event()
        self.clients = {server: client(server, key) for server in sites.east + sites.west}

    def __enter__(self):
        self.pool = ThreadPoolExecutor(WRITERS)
        self.writers = [self.pool.submit(self.write, number) for number in range(WRITERS)]
        return self

    def __exit__(self, *_):
        self.stopped.set()
        for writer in self.writers:
            writer.result()

    def write(self, writer):
        for number in itertools.count(writer * len(self.buckets) // WRITERS):
            bucket, key = self.buckets[number % len(self.buckets)], f"w{writer}/{number}"
            began, was_refused = time.monotonic(), False
            while not self.stopped.wait(PACE if was_refused else 0):
                site = self.site
                try:
                    self.clients[site[writer % len(site)]].put_object(Bucket=bucket, Key=key, Body=key.encode())
                    self.writes.append(Write(bucket, key, began, time.monotonic(), was_refused, site))
                    break
                except ClientError as error:
                    was_refused = True
                    if error.response["ResponseMetadata"]["HTTPStatusCode"] not in (403, 503):
                        raise
            if self.stopped.wait(PACE):
                return

    def wait_for_writes(self):
        """Waits until every writer has got past the switch, and the current site has acknowledged enough."""
        count = len(self.writes)

        def has_written():
            for writer in self.writers:
                if writer.done():
                    raise RuntimeError("a writer has failed") from writer.exception()
            new = [write for write in self.writes[count:] if write.site is self.site]
            return len(new) >= WRITES and len({write.key.split("/")[0] for write in new}) == WRITERS

        until(has_written)

    def pause_since(self, began):
        """The time from the first write that was refused until the last one was acknowledged, or the slowest write."""
        writes = [write for write in self.writes if write.ended >= began]
        refused = [write for write in writes if write.was_refused]
        span = max(write.ended for write in refused) - min(write.began for write in refused) if refused else 0
        return max(span, *(write.ended - write.began for write in writes))


@dataclass
class Results:
    """Times are in seconds."""

    pauses: list = field(default_factory=list)
    # How many of the last writes before each switch the new site did not list right after it.
    unlisted: int = 0
    acknowledged: int = 0
    revocations: list = field(default_factory=list)
    policies: list = field(default_factory=list)
    new_buckets: list = field(default_factory=list)
    # The other rows of the table.
    differences: dict = field(default_factory=dict)


class Drill:
    def __init__(self, sites, buckets):
        self.sites, self.buckets, self.results = sites, [f"app-{number:03}" for number in range(buckets)], Results()
        self.servers = sites.east + sites.west

    def __enter__(self):
        start(self.servers)
        return self

    def __exit__(self, *_):
        kill(self.servers)

    def clients(self, key=None):
        return [client(server, key) for server in self.servers]

    def usable_key(self, site):
        key = self.sites.create_key(site)
        clients = self.clients(key)
        seconds_until(lambda: None, clients, lambda s3: not error_code(s3.list_buckets))
        return key, clients

    def pair(self):
        """The user, its key and half of the buckets exist before the pairing, and nothing is ever set up at west."""
        sites, half = self.sites, len(self.buckets) // 2
        sites.add_user()
        self.key = sites.create_key(sites.east)
        self.east, self.west = client(sites.east[0], self.key), client(sites.west[0], self.key)
        until(self.east.list_buckets)
        for number, bucket in enumerate(self.buckets):
            if number == half:
                sites.pair()
                sites.wait_until_ready(sites.east)
            self.east.create_bucket(Bucket=bucket)
        until(lambda: [bucket["Name"] for bucket in self.west.list_buckets()["Buckets"]] == self.buckets)

    def switch_there_and_back(self):
        sites, results = self.sites, self.results
        with Application(sites, self.key, self.buckets) as application:
            application.wait_for_writes()
            for old, new in (sites.east, sites.west), (sites.west, sites.east):
                sites.wait_until_ready(old)
                began = time.monotonic()
                sites.switch(old, new)
                application.site, s3 = new, application.clients[new[0]]
                last = [write for write in application.writes if write.site is old][-WRITERS:]
                results.unlisted += sum(it.key not in keys(s3, it.bucket, it.key) for it in reversed(last))
                application.wait_for_writes()
                results.pauses.append(application.pause_since(began))
                self.revoke(new)
        results.acknowledged = len(application.writes)
        repeated = sum(write.was_refused for write in application.writes)
        print(f"{sites.title}: {repeated} of {results.acknowledged} writes were repeated", file=sys.stderr)
        for s3 in self.east, self.west:
            for bucket in self.buckets:
                written = {write.key for write in application.writes if write.bucket == bucket}
                until(lambda: written <= set(keys(s3, bucket)))
            for write in application.writes[:: max(1, len(application.writes) // READS)]:
                assert read(s3, write.bucket, write.key) == write.key.encode(), write

    def revoke(self, site):
        key, clients = self.usable_key(site)
        lag = seconds_until(lambda: self.sites.revoke(site, key), clients, is_unknown_key)
        self.results.revocations.append(lag)
        self.revoked = clients

    def change_settings(self, number):
        bucket, anonymous = f"later-{number}", self.clients()
        exists = lambda s3: not error_code(s3.head_bucket, Bucket=bucket)  # noqa: E731
        lag = seconds_until(lambda: self.east.create_bucket(Bucket=bucket), self.clients(self.key), exists)
        self.results.new_buckets.append(lag)
        listing = {"Effect": "Allow", "Principal": "*", "Action": "s3:ListBucket", "Resource": f"arn:aws:s3:::{bucket}"}
        policy = json.dumps({"Version": "2012-10-17", "Statement": [listing]})
        if not error_code(self.east.get_public_access_block, Bucket=bucket):
            self.east.delete_public_access_block(Bucket=bucket)
        for action, expected in [
            (lambda: self.east.put_bucket_policy(Bucket=bucket, Policy=policy), None),
            (lambda: self.east.delete_bucket_policy(Bucket=bucket), "AccessDenied"),
        ]:
            is_decided = lambda s3: error_code(s3.list_objects_v2, Bucket=bucket) == expected  # noqa: E731
            self.results.policies.append(seconds_until(action, anonymous, is_decided))

    def compare_behaviour(self):
        east, west, bucket, rows = self.east, self.west, self.buckets[0], self.results.differences
        rows["Versioning of a bucket that had none"] = east.get_bucket_versioning(Bucket=bucket).get("Status", "off")
        claims = [error_code(s3.put_object, Bucket=bucket, Key="claim", IfNoneMatch="*") for s3 in (west, east)]
        rows["`If-None-Match: *` at the second site, then at the first"] = ", ".join(code or "200" for code in claims)
        for name, (setting, arguments) in SETTINGS.items():
            rows[name] = self.follows(bucket, setting, arguments)

    def follows(self, bucket, setting, arguments):
        def value(s3):
            try:
                return getattr(s3, f"get_{setting}")(Bucket=bucket) | {"ResponseMetadata": None}
            except ClientError:
                return None

        if code := error_code(getattr(self.east, f"put_{setting}"), Bucket=bucket, **arguments):
            return f"refused ({code})"
        deadline = time.monotonic() + SETTING_TIMEOUT
        while time.monotonic() < deadline:
            if value(self.west) == value(self.east) is not None:
                return "replicated"
            time.sleep(PACE)
        return "not replicated"

    def revoke_during_an_outage(self):
        key, clients = self.usable_key(self.sites.east)
        kill(self.sites.west)
        self.sites.revoke(self.sites.east, key)
        start(self.sites.west)
        began = time.monotonic()
        while (works := not all(map(is_unknown_key, clients))) and time.monotonic() < began + OUTAGE_TIMEOUT:
            time.sleep(0.25)
        row = f"{'still works' if works else 'fails'} {time.monotonic() - began:.1f} s after its start"
        self.results.differences["A key that was revoked while the second site was down"] = row


def is_unknown_key(s3):
    return error_code(s3.list_buckets) == "InvalidAccessKeyId"


EXPIRY = {"ID": "old", "Status": "Enabled", "Filter": {"Prefix": "old/"}, "Expiration": {"Days": 30}}
ENCRYPTION = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}
CORS = {"AllowedMethods": ["GET"], "AllowedOrigins": ["https://app.example"]}
SETTINGS = {
    "Bucket tags": ("bucket_tagging", {"Tagging": {"TagSet": [{"Key": "team", "Value": "a"}]}}),
    "Default encryption": ("bucket_encryption", {"ServerSideEncryptionConfiguration": {"Rules": [ENCRYPTION]}}),
    "Lifecycle rules": ("bucket_lifecycle_configuration", {"LifecycleConfiguration": {"Rules": [EXPIRY]}}),
    "CORS rules": ("bucket_cors", {"CORSConfiguration": {"CORSRules": [CORS]}}),
    "Website": ("bucket_website", {"WebsiteConfiguration": {"IndexDocument": {"Suffix": "index.html"}}}),
}


def run(sites, buckets, rounds, compares=False):
    """Fails unless the key works at both sites, no acknowledged write is lost, and revoked keys fail at both."""
    with Drill(sites, buckets) as drill:
        drill.pair()
        drill.switch_there_and_back()
        for number in range(rounds):
            drill.revoke(sites.east)
            drill.change_settings(number)
        assert all(map(is_unknown_key, drill.revoked)), "a revoked key works again"
        if compares:
            drill.compare_behaviour()
            drill.revoke_during_an_outage()
        return drill.results


def rows(results):
    def spread(times):
        return f"median {statistics.median(times):.2f} s, longest {max(times):.2f} s of {len(times)}"

    return {
        "Write pause, there and back": " and ".join(f"{pause:.2f} s" for pause in results.pauses),
        "Acknowledged writes, all of which both sites have in the end": results.acknowledged,
        f"Of the last {WRITERS} before each switch, not yet listed at the new site": results.unlisted,
        "Revocation of a key": spread(results.revocations),
        "Change of a bucket policy": spread(results.policies),
        "New bucket": spread(results.new_buckets),
    } | results.differences


def main(titles):
    """Prints the table. Returns an error message if Holdfast has missed one of its aims."""
    kinds = [kind for kind in (HoldfastSites, MinIOSites) if kind.title in titles or not titles]
    if len(kinds) < len(set(titles)):
        return "the arguments after `failover` must be Holdfast or MinIO"
    try:
        results = {kind.title: run(kind(), buckets=100, rounds=8, compares=True) for kind in kinds}
    except Exception as error:
        raise RuntimeError(f"the servers' logs are in {keep_logs()}") from error
    columns = [rows(each) for each in results.values()]
    print(f"| | {' | '.join(results)} |\n|---|{'---|' * len(results)}")
    for name in columns[0]:
        print(f"| {name} | {' | '.join(str(column[name]) for column in columns)} |")
    if (ours := results.get(HoldfastSites.title)) and (max(ours.pauses) > 5 or max(ours.revocations) > 2):
        return "Holdfast has paused writes for more than 5 s, or taken more than 2 s for a revocation"
