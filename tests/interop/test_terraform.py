"""Manages buckets and identities with Terraform's AWS provider, and uses the keys that it creates.

`make suite NAME=terraform` runs this file. It is not part of `make suite NAME=interop`, because the provider is large and slow to start.
"""

import json
import re
import shutil
import time
import unittest
from pathlib import Path

from botocore.exceptions import ClientError
from harness import clients
from harness.clients import send
from stores import AWS_KEYS, Holdfast, keep_logs, run, until
from tofu import Tofu
from webhook import Webhook

HERE = Path(__file__).parent
PAGE = (HERE.parents[1] / "docs/terraform.md").read_text()


def example(language):
    """The page's code block in that language."""
    return re.search(f"```{language}\n(.*?)```", PAGE, re.DOTALL)[1]


def import_id(address, attributes):
    match address.split(".")[0].removeprefix("aws_iam_").split("_"):
        case [kind, "policy", "attachment"]:
            return f"{attributes[kind]}/{attributes['policy_arn']}"
        case ["user", "group", "membership"]:
            return "/".join([attributes["user"], *attributes["groups"]])
    return attributes["id"]


def outcome(operation, **arguments):
    """The error code of a request, or `OK`."""
    try:
        operation(**arguments)
        return "OK"
    except ClientError as error:
        return error.response["Error"]["Code"]


class Terraform(unittest.TestCase):
    def setUp(self):
        self.holdfast, self.webhook = Holdfast(self._testMethodName), Webhook()
        self.holdfast.start()
        self.addCleanup(self.holdfast.kill)
        self.webhook.start()
        self.s3, self.iam = self.holdfast.s3, self.holdfast.client("iam")
        until(self.s3.list_buckets)
        until(lambda: self.holdfast.cli("remote", "add", "hook", f"--webhook={self.webhook.url}", "--for=data"))

    def create_operator(self):
        """Returns the key of a user who has the permissions that the page names."""
        self.iam.create_user(UserName="terraform")
        self.iam.put_user_policy(UserName="terraform", PolicyName="manage", PolicyDocument=example("json"))
        key = self.iam.create_access_key(UserName="terraform")["AccessKey"]
        return key["AccessKeyId"], key["SecretAccessKey"]

    def workspace(self, name, key):
        tofu = Tofu(name, self.holdfast.url, key)
        shutil.copytree(HERE / "terraform", tofu.directory, dirs_exist_ok=True)
        (tofu.directory / "example.tf").write_text(example("hcl"))
        tofu.init()
        return tofu

    def step(self, tofu, expected, command, *arguments):
        """Runs a command, and checks and prints its summary."""
        began = time.monotonic()
        output = tofu.run(command, "-parallelism=20", *arguments)
        summary = re.search(f"^{expected}.*", output, re.MULTILINE)
        self.assertTrue(summary, output)
        print(f"tofu {command}: {summary[0]} ({time.monotonic() - began:.0f} s)", flush=True)

    def client(self, service, *key):
        return clients.client(self.holdfast.url, key, service)

    def expect(self, code, operation, **arguments):
        """Waits for the outcome, because a gateway takes up to five seconds to apply a policy."""
        until(lambda: self.assertEqual(outcome(operation, **arguments), code))

    def writer(self, key):
        """An S3 client in a session of the role."""
        sts, request = self.client("sts", *key), {"RoleArn": self.role, "RoleSessionName": "test"}
        self.expect("OK", sts.assume_role, **request)
        session = sts.assume_role(**request)["Credentials"]
        return self.client("s3", session["AccessKeyId"], session["SecretAccessKey"], session["SessionToken"])

    def test_apply_plan_change_import_and_destroy(self):
        operator = self.create_operator()
        tofu = self.workspace("managed", operator)
        self.step(tofu, "Apply complete!", "apply", "-auto-approve", "-var=changed=false")
        self.step(tofu, "No changes", "plan", "-detailed-exitcode", "-var=changed=false")
        state = tofu.resources()
        keys = {name: state[f"aws_iam_access_key.{name}"] for name in ("app", "ann", "spare")}
        self.keys = {name: (key["id"], key["secret"]) for name, key in keys.items()}
        self.app, self.ann, self.spare = (self.client("s3", *key) for key in self.keys.values())
        self.role = state["aws_iam_role.writer"]["arn"]
        self.check_first_version()

        in_place = r"Apply complete! Resources: 0 added, [1-9]\d* changed, 0 destroyed"
        self.step(tofu, in_place, "apply", "-auto-approve", "-var=changed=true")
        self.step(tofu, "No changes", "plan", "-detailed-exitcode", "-var=changed=true")
        self.check_second_version()

        state, imported = tofu.resources(), self.workspace("imported", operator)
        blocks = [{"to": address, "id": import_id(address, attributes)} for address, attributes in state.items()]
        (imported.directory / "import.tf.json").write_text(json.dumps({"import": blocks}))
        unchanged = f"Apply complete! Resources: {len(state)} imported, 0 added, 0 changed, 0 destroyed"
        self.step(imported, unchanged, "apply", "-auto-approve", "-var=changed=true", "-var=force_destroy=false")

        self.leave_work_for_force_destroy()
        destroyed = f"Destroy complete! Resources: {len(state)} destroyed"
        self.step(tofu, destroyed, "destroy", "-auto-approve", "-var=changed=true")
        self.check_nothing_is_left()

    def check_first_version(self):
        self.expect("OK", self.app.put_object, Bucket="reports", Key="a", Body=b"report")
        self.assertEqual(self.app.get_object(Bucket="reports", Key="a")["Body"].read(), b"report")
        self.app.delete_object(Bucket="reports", Key="a")
        self.expect("AccessDenied", self.app.put_object, Bucket="data", Key="a")
        self.expect("AccessDenied", self.client("iam", *self.keys["app"]).list_users)

        writer = self.writer(self.keys["ann"])
        for key in "in/a", "public/a", "a+b c/a":
            self.expect("OK", writer.put_object, Bucket="data", Key=key, Body=b"data")
        self.expect("AccessDenied", writer.put_object, Bucket="data", Key="closed/a")
        written = writer.put_object(Bucket="data", Key="drafts/a")
        self.assertEqual(written["ServerSideEncryption"], "AES256")
        self.assertIn('rule-id="prefix"', written["Expiration"])
        self.assertIn("VersionId", written)
        until(lambda: any('"in/a"' in json.dumps(event) for _, event in self.webhook.requests))
        public = send(self.holdfast.port, "GET", "/data/public/a", {"origin": "https://app.example"})
        self.assertEqual((public.status, public.headers["access-control-allow-origin"]), (200, "*"))

        self.expect("OK", self.spare.get_object, Bucket="data", Key="in/a")
        self.expect("AccessDenied", self.ann.get_object, Bucket="data", Key="a+b c/a")
        self.expect("AccessDenied", self.ann.list_objects_v2, Bucket="data")

    def check_second_version(self):
        self.expect("AccessDenied", self.ann.get_object, Bucket="data", Key="in/a")
        self.expect("OK", self.ann.get_object, Bucket="data", Key="a+b c/a")
        self.expect("OK", self.ann.list_objects_v2, Bucket="data")
        self.expect("InvalidAccessKeyId", self.spare.list_objects_v2, Bucket="data")
        sts = self.client("sts", *self.keys["ann"])
        self.expect("AccessDenied", sts.assume_role, RoleArn=self.role, RoleSessionName="test")
        writer = self.writer(self.keys["app"])
        self.expect("AccessDenied", writer.put_object, Bucket="data", Key="in/b")
        self.expect("OK", writer.delete_object, Bucket="data", Key="in/a")
        until(lambda: send(self.holdfast.port, "GET", "/data/public/a").status == 403)

    def leave_work_for_force_destroy(self):
        self.iam.create_access_key(UserName="ann")
        locked = {"Bucket": "locked", "ChecksumAlgorithm": "CRC32"}
        self.s3.put_object(Key="retained", **locked)
        self.expect("OK", self.s3.get_object_retention, Bucket="locked", Key="retained")
        # The provider bypasses a retention or lifts a legal hold, but not both on one object.
        self.s3.put_object(Key="held", ObjectLockLegalHoldStatus="ON", **locked)
        self.s3.put_object_retention(Key="held", Retention={}, BypassGovernanceRetention=True, **locked)

    def check_nothing_is_left(self):
        for client in self.app, self.ann:
            self.expect("InvalidAccessKeyId", client.list_buckets)
        self.assertEqual(self.s3.list_buckets()["Buckets"], [])
        self.assertEqual([user["UserName"] for user in self.iam.list_users()["Users"]], ["terraform"])
        self.assertEqual(self.iam.list_groups()["Groups"], [])
        self.assertEqual(self.iam.list_roles()["Roles"], [])
        self.assertEqual(self.iam.list_policies(Scope="Local")["Policies"], [])

    def test_the_commands_of_the_page(self):
        variables = AWS_KEYS | {"AWS_ENDPOINT_URL": self.holdfast.url, "AWS_DEFAULT_REGION": "us-east-1"}
        key = run("bash", "-ec", example("sh"), **variables).split()[-2:]
        self.s3.create_bucket(Bucket="any")
        s3 = self.client("s3", *key)
        self.expect("OK", s3.list_objects_v2, Bucket="any")
        self.expect("AccessDenied", s3.put_object, Bucket="any", Key="a")


if __name__ == "__main__":
    if not unittest.main(exit=False).result.wasSuccessful():
        raise SystemExit(f"The server's log is in {keep_logs()}")
