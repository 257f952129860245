"""Runs a case in both stores, and classifies the difference."""

import itertools
import re
import traceback
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from string import Template
from threading import Lock
from urllib.parse import quote

import stores
from harness import clients
from webhook import Webhook

from . import facts
from .case import Request, digest


class Context:
    """One bucket in one store. `$version` is its first version ID, and `$upload` its first upload ID."""

    def __init__(self, store, bucket, given):
        self.store, self.bucket, self.values = store, bucket, {"bucket": bucket}
        for request in given:
            response = self.send(request)
            assert response.status < 300, f"{store.name}: {request.line}: {response}"
            if version := response.headers.get("x-amz-version-id"):
                self.values.setdefault("version", version)
            if upload := re.search(b"<UploadId>(.+?)<", response.body):
                self.values.setdefault("upload", upload[1].decode())

    def fill(self, text):
        return Template(text).safe_substitute(self.values)

    def send(self, request):
        method, rest = self.fill(request.line).split(" ")
        # `^` leaves the bucket out.
        target = rest[1:] if rest.startswith("^") else f"/{self.bucket}{rest}"
        body = self.fill(request.body).encode() if isinstance(request.body, str) else request.body
        headers = {name: self.fill(value) for name, value in request.headers.items()}
        headers = ({"content-md5": digest("md5", body)} if body else {}) | headers
        if request.signed:
            return self.store.request(method, target, headers, body)
        return clients.send(self.store.port, method, target, headers, body)

    def observe(self, request):
        is_object = re.fullmatch(r"(GET|HEAD) /[^/?][^?]*(\?(versionId|partNumber|response-|x-).*)?", request.line)
        return facts.of_response(self.send(request), is_object)

    def state(self, probes):
        """The versions, the current objects with their metadata, and the responses to the probes."""
        listing = self.observe(Request("GET ?versions"))
        if not listing.succeeded:
            return listing.facts
        state, document = {}, listing.facts["body"]
        for kind in "Version", "DeleteMarker":
            entries = document.get(kind, [])
            entries = entries if isinstance(entries, list) else [entries]
            state[kind] = [" ".join(it[name] for name in ("Key", "VersionId", "IsLatest")) for it in entries]
            for key in (it["Key"] for it in entries if kind == "Version" and it["IsLatest"] == "true"):
                state[f"/{key}"] = self.observe(Request(f"GET /{quote(key)}")).facts
                if "x-amz-tagging-count" in state[f"/{key}"]:
                    state[f"/{key}"]["tags"] = self.observe(Request(f"GET /{quote(key)}?tagging")).facts["body"]
        for probe in probes:
            outcome = self.observe(probe)
            state[probe.line] = outcome.facts if outcome.succeeded and probe.signed else outcome.facts["status"]
        return state


@dataclass
class Result:
    name: str
    # `same`; `refused` if only Holdfast refuses, and changes nothing; `accepted` if only MinIO refuses; `other error`
    # if both refuse in different ways; otherwise `different`; and `broken` if the case could not be run.
    kind: str
    details: list

    def __str__(self):
        return "\n    ".join([f"{self.name}: {self.kind}", *self.details[:8]])


class Pair:
    """A MinIO and a Holdfast that no other test uses. Each has a webhook and a master key."""

    def __init__(self):
        hooks = Webhook(), Webhook()
        self.minio = stores.MinIO("differential-minio", **hooks[0].variables())
        key = {"HOLDFAST_ENCRYPTION_KEYS": stores.ENCRYPTION_KEY}
        self.holdfast = stores.MinIOMode("differential-dropin", **hooks[1].variables() | key)
        self.minio.webhook, self.holdfast.webhook = hooks
        self.numbers, self.shared, self.lock = itertools.count(), {}, Lock()

    def __enter__(self):
        def start(store):
            store.webhook.start()
            store.start()
            stores.until(store.s3.list_buckets)

        with ThreadPoolExecutor() as pool:
            list(pool.map(start, (self.minio, self.holdfast)))
        return self

    def __exit__(self, *error):
        for store in self.minio, self.holdfast:
            store.kill()
            store.webhook.stop()

    def prepare(self, given):
        bucket = f"case-{next(self.numbers)}"
        return [Context(store, bucket, given) for store in (self.minio, self.holdfast)]

    def unchanged(self, given):
        """Buckets that are only read, which cases with the same preparation share."""
        with self.lock:
            if id(given) not in self.shared:
                self.shared[id(given)] = self.prepare(given)
            return self.shared[id(given)]

    def compare(self, case):
        try:
            return self.classify(case)
        except Exception:
            return Result(case.name, "broken", traceback.format_exc().splitlines()[-8:])

    def classify(self, case):
        reads = isinstance(case.action, Request) and case.action.reads()
        contexts = self.unchanged(case.given) if reads else self.prepare(case.given)
        theirs, ours = (case.action(context) for context in contexts)
        states = [None if reads else context.state(case.probes) for context in contexts]
        in_response, in_state = (
            facts.differences(theirs.facts, ours.facts, ".response"),
            facts.differences(*states, ".state"),
        )
        if theirs.succeeded and not ours.succeeded:
            before = None if reads else self.unchanged(case.given)[1].state(case.probes)
            if len({re.sub(r"case-\d+", "", str(state)) for state in (before, states[1])}) == 1:
                return Result(case.name, "refused", [f"{ours.facts} {ours.message}"])
            return Result(case.name, "different", [f"refused with {ours.facts}, but changed the state", *in_state])
        if ours.succeeded and not theirs.succeeded:
            return Result(case.name, "accepted", [f"MinIO: {theirs.facts} {theirs.message}"])
        kind = "different" if in_state or in_response and ours.succeeded else "other error" if in_response else "same"
        return Result(case.name, kind, in_response + in_state)
