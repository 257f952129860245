"""The processes that all tests share. Tests run concurrently, so each uses only its own buckets and relays."""

import unittest
from concurrent.futures import ThreadPoolExecutor

import stores
from conformance import keys, read
from relay import Relay, create_certificate
from vault import Vault
from webhook import Webhook

webhooks = {"minio": Webhook(), "dropin": Webhook()}
minio = stores.MinIO("minio", **webhooks["minio"].variables())
dropin = stores.MinIOMode("dropin", **webhooks["dropin"].variables())
seaweedfs, garage = stores.SeaweedFS("seaweedfs"), stores.Garage("garage")
sources = minio, seaweedfs, garage
proxy = Relay(minio)
holdfast = stores.Holdfast("holdfast", HTTPS_PROXY=proxy.url)
# A second cluster, as a source of migrations and backups. It has two gateways.
other = stores.Holdfast("other")
other_gateway = stores.Holdfast("other-gateway", gateway_of=other)
vault, openbao = Vault("vault", "vault"), Vault("openbao", "bao")


def start():
    def start_one(store):
        store.start()
        stores.until(store.s3.list_buckets)

    create_certificate()
    for webhook in webhooks.values():
        webhook.start()
    with ThreadPoolExecutor(8) as pool:
        started = [pool.submit(server.start) for server in (vault, openbao)]
        list(pool.map(start_one, [*sources, holdfast, other, other_gateway, dropin]))
        for server in started:
            server.result()
    for cluster, remote in [*((holdfast, source) for source in sources), (holdfast, other), (other, minio)]:
        stores.until(lambda: cluster.add_remote(remote.name, remote.url))


MC_ALIASES = {
    f"MC_HOST_{store.name}": f"http://{stores.ACCESS_KEY}:{stores.SECRET_KEY}@127.0.0.1:{store.port}"
    for store in (minio, holdfast, dropin)
}


def mc_command(*arguments):
    # Concurrent processes would race to create a shared configuration.
    return "mc", f"--config-dir={stores.file_with('')}.mc", *arguments


def mc(*arguments, **options):
    """Runs `mc` with the aliases `minio`, `holdfast` and `dropin`."""
    return stores.run(*mc_command(*arguments), **MC_ALIASES | options)


def with_each_source(check):
    with ThreadPoolExecutor() as pool:
        for source, future in [(source, pool.submit(check, source)) for source in sources]:
            if error := future.exception():
                raise AssertionError(f"with {source.name}") from error


class Test(unittest.TestCase):
    def setUp(self):
        self.bucket = self._testMethodName.removeprefix("test_").replace("_", "-")[:50].rstrip("-")

    def shortDescription(self):
        """Keeps docstrings out of the list of results."""

    def create(self, store, objects={}, versioned=False):
        """Creates the test's bucket in a store."""
        store.s3.create_bucket(Bucket=self.bucket)
        if versioned:
            store.s3.put_bucket_versioning(Bucket=self.bucket, VersioningConfiguration={"Status": "Enabled"})
        for key, body in objects.items():
            self.put(store, key, body)

    def put(self, store, key, body=b"data", **arguments):
        return store.s3.put_object(Bucket=self.bucket, Key=key, Body=body, **arguments)

    def read(self, key, store=holdfast, **arguments):
        return read(store.s3, self.bucket, key, **arguments)

    def contents(self, store=holdfast):
        return {key: self.read(key, store) for key in keys(store.s3, self.bucket)}

    def remote(self, script, store=minio):
        """Adds a relay as a remote, and returns the remote's name."""
        relay = Relay(store, script)
        name = f"relay-{relay.server_port}"
        holdfast.add_remote(name, relay.url)
        return name

    def attach(self, remote, **options):
        return holdfast.cli("bucket", "create", self.bucket, "--on", remote, "--existing", self.bucket, **options)
