"""Checks the limits and the usage of tenants through the commands of a real server: `tenants.py BINARY`."""

import json
import sys
import unittest

from harness.waiting import until
from server import Server

BINARY = sys.argv.pop(1)
PROVISION = """
[[users]]
name = "bob"
tenant = "shop"

[[tenants]]
name = "shop"
buckets = 2
bytes = "10kB"
"""


class Tenants(unittest.TestCase):
    def setUp(self) -> None:
        self.server = Server(BINARY)
        self.addCleanup(self.server.stop)
        self.keys = {name: self.server.user(name, "s3:*") for name in ("ann", "bob", "eve")}

    def s3(self, user: str, method: str, target: str, body: bytes = b"") -> tuple[int, str]:
        headers = self.server.signed(method, target, body, key=self.keys[user])
        with self.server.request("s3", method, target, headers, body) as response:
            return response.status, response.read().decode()

    def command(self, *words: object) -> object:
        return json.loads(self.server.run(*words, "-o", "json"))

    def usage(self, by: str) -> dict[str, dict]:
        return {row["name"]: row for row in self.command("bucket", "usage", "--by", by)["usage"]}

    def metrics(self) -> str:
        with self.server.request("ops", "GET", "/metrics") as response:
            return response.read().decode()

    def test_limits_hold_for_all_members_and_usage_names_them(self) -> None:
        file = self.server.path / "provision.toml"
        file.write_text(PROVISION)
        self.server.run("user", "set", "ann", "--tenant", "shop")
        self.assertEqual(self.command("provision", file)["changed"], ["tenant of bob", "limits of tenant shop"])
        self.assertEqual(self.command("provision", file)["changed"], [])
        limits = {"requests": None, "bandwidth": None, "buckets": 2, "bytes": 10_000}
        self.assertEqual(self.command("tenant", "list"), [{"name": "shop", "members": ["ann", "bob"], **limits}])

        for user, bucket in ("ann", "first"), ("bob", "second"), ("eve", "other"), ("ann", "first"):
            self.assertEqual(self.s3(user, "PUT", f"/{bucket}")[0], 200)
        status, error = self.s3("ann", "PUT", "/third")
        self.assertEqual(status, 400)
        self.assertRegex(error, "TooManyBuckets.*limit of 2 buckets")

        self.assertEqual(self.s3("ann", "PUT", "/first/a", bytes(6000))[0], 200)
        self.assertEqual(self.s3("bob", "PUT", "/second/a", bytes(3000))[0], 200)
        until("the stored bytes are measured", lambda: 'tenant_stored_bytes{tenant="shop"} 9000' in self.metrics())
        status, error = self.s3("eve", "PUT", "/second/b", bytes(1001))
        self.assertEqual(status, 403)
        self.assertRegex(error, "QuotaExceeded.*limit of 10000 stored bytes")
        self.assertEqual(self.s3("ann", "PUT", "/other/b", bytes(1001))[0], 200)

        until("the traffic is reported", lambda: self.usage("bucket")["second"]["traffic"])
        until("the tenant's traffic is reported", lambda: self.usage("tenant")["shop"]["traffic"])
        shop = self.usage("tenant")["shop"]
        self.assertEqual((shop["buckets"], shop["objects"], shop["bytes"]), (2, 2, 9000))
        self.assertGreater(shop["traffic"]["requests_per_second"], 0)
        self.assertRegex(self.server.run("bucket", "usage", "--by", "bucket").decode(), r"(?m)^first +shop +1 +6000")

        self.server.run("tenant", "limit", "shop", "--bytes", "none")
        until("the limit is lifted", lambda: self.s3("bob", "PUT", "/second/b", bytes(5000))[0] == 200)


unittest.main()
