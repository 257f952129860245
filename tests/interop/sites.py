"""Two sites of Holdfast or of MinIO, with the few operator's commands in which they differ.

A site is the list of its servers. Everything that an application does is in failover.py, and is the same for both.
"""

import json
import secrets
from concurrent.futures import ThreadPoolExecutor

from stores import ACCESS_KEY, SECRET_KEY, Holdfast, MinIO, file_with, run, until

USER = "application"
STATEMENT = {"Effect": "Allow", "Action": ["s3:*"], "Resource": ["arn:aws:s3:::*"]}
POLICY = json.dumps({"Version": "2012-10-17", "Statement": [STATEMENT]})


def start(servers):
    for server in servers:
        server.start()
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda server: until(server.s3.list_buckets), servers))


def kill(servers):
    for server in servers:
        server.kill()


class HoldfastSites:
    title = "Holdfast"

    def __init__(self):
        self.east, self.west = Holdfast.cluster("east", 3), Holdfast.cluster("west", 3)

    def add_user(self):
        self.east[0].cli("policy", "set", USER, file_with(POLICY))
        self.east[0].cli("user", "set", USER, "--policies", USER)

    def pair(self):
        secret = "--secret-file", file_with(secrets.token_hex(32))
        self.west[0].cli("site", "accept", "east", "--endpoint", self.east[0].url, *secret)
        self.east[0].cli("site", "start", "--to=west", "--endpoint", self.west[0].url, *secret)

    def create_key(self, site):
        key = json.loads(site[0].cli("key", "create", USER, "-o", "json"))
        return key["access_key"], key["secret_key"]

    def revoke(self, site, key):
        site[0].cli("key", "remove", key[0])

    def wait_until_ready(self, primary):
        primary[0].cli("site", "status", "--wait", "100s")
        until(lambda: primary[0].cli("site", "check"))

    def switch(self, primary, standby):
        primary[0].cli("site", "demote")
        standby[0].cli("site", "promote")


class MinIOSites:
    title = "MinIO"

    def __init__(self):
        self.east, self.west = [MinIO("minio-east")], [MinIO("minio-west")]
        self.config = f"--config-dir={file_with('')}.mc"

    def admin(self, *arguments):
        servers = self.east + self.west
        aliases = {f"MC_HOST_{self.alias([it])}": it.url.replace("//", f"//{ACCESS_KEY}:{SECRET_KEY}@") for it in servers}
        return run("mc", self.config, "admin", *arguments, **aliases)

    def alias(self, site):
        return site[0].name.removeprefix("minio-")

    def add_user(self):
        self.admin("policy", "create", "east", USER, file_with(POLICY))
        self.admin("user", "add", "east", USER, secrets.token_hex(16))
        self.admin("policy", "attach", "east", USER, "--user", USER)

    def pair(self):
        self.admin("replicate", "add", "east", "west")

    def create_key(self, site):
        key = json.loads(self.admin("user", "svcacct", "add", self.alias(site), USER, "--json"))
        return key["accessKey"], key["secretKey"]

    def revoke(self, site, key):
        self.admin("user", "svcacct", "rm", self.alias(site), key[0])

    def wait_until_ready(self, primary):
        """Both sites always take writes."""

    def switch(self, primary, standby):
        """There is no command: clients just change their endpoint."""
