"""Checks that every listener and route is behind the front: `listeners.py BINARY`.

Listeners are taken from the table of settings, the admin API's routes from its OpenAPI document, and the other routes
from their `match` statements. A new listener fails these tests until `Server.unfinished` knows it.
"""

import http.client
import json
import re
import sys
import time
import unittest

from server import BEARER, LISTENERS, MIB, REPOSITORY, Server

BINARY = sys.argv.pop(1)
FORWARDING = {"X-Forwarded-For": "{}", "X-Real-IP": "{}", "Forwarded": "for={}"}
# A check of permissions every five seconds, and time for a busy machine.
REVOCATION_SECONDS = 15


def found(file, pattern, least):
    matches = re.findall(pattern, (REPOSITORY / file).read_text())
    assert len(matches) >= least, f"{pattern} no longer finds the routes in {file}"
    return matches


def status_of(link):
    with link, link.makefile("rb") as lines:
        return int(lines.readline().split()[1])


class Listeners(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.server = Server(BINARY, "--trusted-proxies=127.0.0.1/32", "--header-timeout-seconds=2")
        cls.addClassCleanup(cls.server.stop)

    def routes(self):
        """The listener, method, target, credentials and body limit of each route that is not S3's."""
        server, session = self.server, self.server.sign_in()
        with server.request("admin", "GET", "/v1/openapi.json", BEARER) as response:
            paths = json.load(response)["paths"]
        self.assertGreater(len(paths), 40)
        for path, item in paths.items():
            for method in set(item) - {"parameters"}:
                target = re.sub(r"\{\w+\}", "1", path)
                yield "admin", method.upper(), target, BEARER, 64 << 10
                yield "console", method.upper(), target, session, MIB
        for method, path in found("src/console/mod.rs", r'\(&Method::(\w+), "([^"]+)"\) =>', 8):
            yield "console", method, f"/{path}", session, MIB
        for method, path in found("src/mc/route.rs", r'\("([A-Z]+)", "([^"]+)"\) =>', 18):
            target = f"/minio/admin/v3/{path}"
            yield "s3", method, target, server.signed(method, target, region=""), 64 << 10

    def withheld(self, listener, method, target, headers, length):
        """The status of a request whose body is announced and never sent."""
        head = self.server.head(listener, method, target, {**headers, "Content-Length": length})
        return status_of(self.server.send(listener, head))

    def test_only_the_front_serves_http(self):
        files = [*REPOSITORY.glob("src/**/*.rs"), *REPOSITORY.glob("gateway/**/*.rs")]
        product = [file.relative_to(REPOSITORY) for file in files if "serve_connection" in file.read_text()]
        self.assertEqual([str(file) for file in product if "tests" not in str(file)], ["gateway/src/front/connection.rs"])

    def test_every_listener_closes_a_slow_head(self):
        self.assertGreaterEqual(len(LISTENERS), 5)
        links = {listener: self.server.send(listener, b"GET / HTTP/1.1\r\n") for listener in LISTENERS}
        for listener, link in links.items():
            with self.subTest(listener), link:
                link.settimeout(8)
                self.assertEqual(link.recv(1), b"")

    def test_every_route_refuses_a_large_or_anonymous_body_unread(self):
        for listener, method, target, credentials, limit in self.routes():
            with self.subTest(f"{listener} {method} {target}"):
                self.assertEqual(self.withheld(listener, method, target, credentials, limit + 1), 413)
                self.assertIn(self.withheld(listener, method, target, {}, 100), (401, 403))
        self.assertEqual(self.withheld("console", "POST", "/session", {}, (8 << 10) + 1), 413)

    def test_routes_without_a_body_do_not_wait_for_one(self):
        routes = [("ops", path) for path in found("src/process/ops.rs", r'"(/[^"]+)" =>', 5)]
        routes += [("console", f"/{path}") for path in found("src/console/mod.rs", r'"([^"]+)" => return', 3)]
        for listener, target in [*routes, ("console", "/"), ("website", "/page")]:
            with self.subTest(f"{listener} {target}"):
                self.assertNotIn(self.withheld(listener, "GET", target, {}, 100), (408, 413))

    def test_a_body_of_unknown_length_ends_at_the_limit(self):
        server, mc = self.server, "/minio/admin/v3/add-user"
        for listener, method, target, credentials, limit in (
            ("console", "POST", "/session", {}, 8 << 10),
            ("console", "POST", "/ticket", server.sign_in(), MIB),
            ("admin", "POST", "/v1/cluster/remove-node", BEARER, 64 << 10),
            ("s3", "PUT", mc, server.signed("PUT", mc, region=""), 64 << 10),
        ):
            for size, expected in ((limit, 400), (limit + 1, 413)):
                with self.subTest(f"{target} {size}"), server.request(listener, method, target, credentials, [b" " * size]) as response:
                    self.assertEqual(response.status, expected)
                    self.assertEqual(f"{limit} bytes".encode() in response.read(), expected == 413)

    def test_slow_anonymous_bodies_leave_room_for_everybody_else(self):
        server = self.server
        for listener in [*LISTENERS, "mc", "iam"]:
            for length in (1000, MIB - 1):
                with self.subTest(f"{listener} {length}"):
                    port = listener if listener in LISTENERS else "s3"
                    links = [server.send(port, server.unfinished(listener, length) + b" ") for _ in range(400)]
                    try:
                        # Connections are accepted in order, so the flood has arrived when this has been answered.
                        server.status(port, "GET", "/")
                        self.assertEqual(server.s3("GET", "/site/page"), 200)
                        self.assertEqual(server.s3("PUT", "/site/large", bytes(MIB)), 200)
                        self.assertEqual(server.status("ops", "GET", "/health/live"), 200)
                        self.assertEqual(server.status("admin", "GET", "/v1/cluster", BEARER), 200)
                        server.sign_in()
                    finally:
                        for link in links:
                            link.close()

    def test_every_listener_sees_the_client_behind_a_proxy(self):
        server = self.server
        session = server.sign_in(server.user("reader", "s3:*"))
        for at, (name, form) in enumerate(FORWARDING.items()):
            for address, expected in ((f"198.51.100.{at}", 200), (f"203.0.113.{at}", 403)):
                with self.subTest(f"{name} {address}"):
                    proxy = {name: form.format(address)}
                    self.assertEqual(server.status("s3", "GET", "/site/page", proxy), expected)
                    self.assertEqual(server.status("website", "GET", "/page", proxy), expected)
                    self.assertEqual(server.status("console", "GET", "/s3?bucket=site&key=page", {**session, **proxy}), expected)
            server.status("admin", "GET", "/v1/cluster", {name: form.format(f"192.0.2.{at}")})
            deadline = time.monotonic() + 10
            while f'"192.0.2.{at}"' not in (server.path / "audit").read_text():
                self.assertLess(time.monotonic(), deadline, f"the admin API ignores {name}")
                time.sleep(0.05)

    def test_streams_end_when_their_user_loses_access(self):
        server = self.server
        self.assertEqual(server.s3("PUT", "/site/folder/large", bytes(48 * MIB)), 200)
        sessions = {name: server.sign_in(server.user(name, ["admin:Read", "s3:*"])) for name in ("kept", "demoted", "out")}
        with server.request("console", "POST", "/ticket", sessions["out"], '{"bucket":"site","key":"folder/","zip":true}') as made:
            archive = "/file?ticket=" + json.load(made)["ticket"]
        changes = "/s3?bucket=site&events=s3:ObjectCreated:*"
        opened = [("kept", "/v1/trace"), ("demoted", "/v1/trace"), ("out", "/v1/trace"), ("out", changes), ("out", archive)]
        kept, *lost = streams = [server.request("console", "GET", target, sessions[name]) for name, target in opened]
        self.assertEqual([stream.status for stream in streams], [200] * len(opened))
        server.allow("demoted", "s3:*")
        self.assertEqual(server.status("console", "POST", "/sign-out", sessions["out"], '{"user":"out"}'), 200)
        deadline = time.monotonic() + REVOCATION_SECONDS
        for stream, what in zip(lost, opened[1:]):
            with self.subTest(what), stream, self.assertRaises((http.client.IncompleteRead, ConnectionError)):
                while stream.read1(MIB):
                    self.assertLess(time.monotonic(), deadline)
        self.assertEqual(server.s3("PUT", "/site/afterwards"), 200)
        with kept:
            self.assertTrue(any(b"afterwards" in line for line in kept))


unittest.main()
