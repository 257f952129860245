"""Bucket notifications with NATS's TLS and credentials, Redis's persistence, and Kafka's quotas, logins and leaders."""

import json
import subprocess
import sys
from collections import Counter
from pathlib import Path

from brokers import Nats, NKey, Redis, ScriptedKafka, credentials_file
from fixtures import Test
from stores import ENVIRONMENT, HOME, Holdfast, file_with, until

DURABLE = "--appendonly", "yes", "--appendfsync", "always"


class OwnCluster(Test):
    """A test whose targets would show in the status of a shared cluster."""

    variables = {}

    def setUp(self):
        super().setUp()
        self.cluster = Holdfast(self.bucket, HOLDFAST_SHARDS="4", **self.variables)
        self.cluster.start()
        self.addCleanup(self.cluster.kill)
        until(lambda: self.create(self.cluster))

    def add(self, *flags, **options):
        return self.cluster.cli("remote", "add", "queue", "--for=*", *flags, **options)

    def notify(self, events=("s3:ObjectCreated:*",), store=None, **rule):
        """Sets the rule without a test event."""
        rules = {"QueueConfigurations": [{"QueueArn": "arn:aws:sqs:us-east-1:0:queue", "Events": events} | rule]}
        (store or self.cluster).s3.put_bucket_notification_configuration(
            Bucket=self.bucket, NotificationConfiguration=rules, SkipDestinationValidation=True
        )

    def status(self):
        return json.loads(self.cluster.cli("cluster", "status", "-o", "json"))

    def reader(self):
        return self.status()["feeds"][0]["readers"][0]

    def until_error(self, text):
        until(lambda: self.assertIn(text, self.reader()["error"] or ""))

    def until_delivered(self):
        until(lambda: (reader := self.reader())["backlog"] == reader["parked"] == 0)


class Brokers(OwnCluster):
    def nats(self, **options):
        server = Nats(**options)
        self.addCleanup(server.kill)
        return server, (f"--nats=tls://127.0.0.1:{server.port}", "--topic=s3", f"--endpoint-ca={server.certificate}")

    def test_nats_with_tls_first_and_a_credentials_file(self):
        nats, flags = self.nats(tls_first=True, operator=True)
        stranger = NKey("U")
        self.add(*flags, f"--credentials-file={credentials_file(nats.identity['jwt'], stranger.seed)}")
        self.notify()
        self.put(self.cluster, "a")
        self.until_error("Authorization Violation")
        self.add(f"--nats=nats://127.0.0.1:{nats.port}", "--topic=s3")
        self.until_error("`handshake_first` needs a tls:// URL")

        credentials = credentials_file(nats.identity["jwt"], nats.user.seed)
        remote = {"name": "queue", "nats": f"tls://127.0.0.1:{nats.port}", "topic": "s3", "for": "*"}
        remote |= {"ca_file": nats.certificate, "credentials_file": credentials}
        lines = "".join(f'{name} = "{value}"\n' for name, value in remote.items())
        self.cluster.cli("provision", file_with(f"[[remotes]]\n{lines}"))
        self.put(self.cluster, "b")
        until(lambda: nats.stored() == 2)
        shown = self.cluster.cli("remote", "show", "queue") + (HOME / f"{self.cluster.name}.log").read_text()
        self.assertNotIn(nats.user.seed, shown)

    def test_nats_with_an_nkey(self):
        nats, flags = self.nats(tls_first=False, operator=False)
        refusal = self.add(*flags, f"--credentials-file={file_with(NKey('A').seed)}", status=1)
        self.assertIn("the seed of one NATS user", refusal)
        self.add(*flags, f"--credentials-file={file_with(nats.user.seed)}")
        self.notify()
        self.put(self.cluster, "a")
        until(lambda: nats.stored() == 1)

    def test_a_redis_that_would_forget_events_causes_warnings(self):
        no_config = "--rename-command", "CONFIG", ""
        for settings, expected in [
            ((), ["does not persist them to an append-only file"]),
            (("--appendonly", "yes"), ["`appendfsync everysec`"]),
            ((*DURABLE, "--maxmemory", "9mb", "--maxmemory-policy", "allkeys-lru"), ["`maxmemory-policy allkeys-lru`"]),
            (no_config, ["does not persist them to an append-only file"]),
            ((*DURABLE, *no_config), ["unknown persistence, because Redis does not reveal appendfsync;"]),
            ((*DURABLE, "--user", "default", "on", "nopass", "~*", "+xadd"), ["reveal appendonly, appendfsync, maxmemory"]),
            ((*DURABLE, "--requirepass", "other"), ["unknown persistence"]),
            (DURABLE, []),
        ]:
            redis = Redis(*settings)
            self.addCleanup(redis.kill)
            said = self.add(f"--redis={redis.url}", "--topic=s3").splitlines()
            for warnings in [line for line in said if line.startswith("warning: ")], self.warnings():
                self.assertEqual(len(warnings), len(expected), (settings, warnings))
                for text, warning in zip(expected, warnings):
                    self.assertIn(text, warning)
        redis.kill()
        self.assertIn("unknown persistence, because Redis could not be asked", self.warnings()[0])

    def warnings(self):
        return [problem for problem in self.status()["problems"] if problem.startswith("target queue")]

    def test_kafka_with_a_login_and_a_quota_stores_each_event_once(self):
        for mechanism in "plain", "scram-sha-256", "scram-sha-512":
            kafka, keys = ScriptedKafka(mechanism), [f"{mechanism}-{number}" for number in range(5)]
            self.addCleanup(kafka.server_close)
            self.addCleanup(kafka.shutdown)
            flags = f"--kafka=kafkas://127.0.0.1:{kafka.port}", "--topic=s3", f"--endpoint-ca={kafka.certificate}"
            flags += "--user=ann", f"--sasl={mechanism}"
            self.add(*flags, f"--password-file={file_with('wrong')}")
            self.notify()
            # A gateway learns of a changed target within a second, so the first events may go to the previous one.
            until(lambda: bool(self.put(self.cluster, "early")) and "SASL_AUTH" in (self.reader()["error"] or ""))
            self.add(*flags, f"--password-file={file_with(kafka.password)}")
            for key in keys:
                self.put(self.cluster, key)
            self.until_delivered()
            self.assertEqual([kafka.stored[key] for key in keys], [1] * len(keys))

    def test_a_kafka_partition_without_a_leader_holds_up_only_its_own_events(self):
        script = Path(__file__).parents[1] / "queues/mock_kafka.py"
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.DEVNULL}
        mock = self.enterContext(subprocess.Popen([sys.executable, "-B", script], env=ENVIRONMENT, text=True, **pipes))

        def ask(command):
            print(command, file=mock.stdin, flush=True)
            return json.loads(mock.stdout.readline())

        def stored():
            return Counter(record["key"].partition("/")[2] for record in ask("read"))

        servers, keys = json.loads(mock.stdout.readline()), [f"k{number}" for number in range(40)]
        self.add(f"--kafka=kafka://{servers}", "--topic=s3")
        self.notify(["s3:ObjectCreated:*", "s3:ObjectRemoved:*"])
        for key in keys:
            self.put(self.cluster, key)
        self.until_delivered()
        behind = {record["key"].partition("/")[2] for record in ask("read") if record["partition"] == 0}
        self.assertTrue(0 < len(behind) < len(keys))

        # One request makes batches for all partitions, two of which have moved to another broker.
        for command in "lead 0 -1", "lead 1 3", "lead 2 1":
            ask(command)
        self.cluster.s3.delete_objects(Bucket=self.bucket, Delete={"Objects": [{"Key": key} for key in keys]})
        self.until_error('partition 0 of the Kafka topic "s3" has no leader')
        until(lambda: len(ask("read 1 2 3")) == 2 * (len(keys) - len(behind)))
        ask("lead 0 2")
        self.cluster.cli("parked", self.bucket, "--retry")
        self.until_delivered()
        self.assertEqual(stored(), Counter(keys * 2))
