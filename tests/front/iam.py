"""Checks the IAM API with boto3: its effect on S3, its access rules and its audit records. `iam.py BINARY`."""

import json
import sys
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import urlsplit

from botocore.exceptions import ClientError

from harness.clients import client
from server import BEARER, ROOT, Server, policy

BINARY = sys.argv.pop(1)
FORM = {"Content-Type": "application/x-www-form-urlencoded"}
FORM_BYTES = 256 << 10


def statement(effect, action, resource="*"):
    return policy({"Effect": effect, "Action": action, "Resource": resource})


def code(call, **arguments):
    """The error code of a call, or None if it succeeds."""
    try:
        call(**arguments)
    except ClientError as error:
        return error.response["Error"]["Code"]


class Iam(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.server = Server(BINARY)
        cls.addClassCleanup(cls.server.stop)
        cls.iam = cls.client("iam", *ROOT)

    @classmethod
    def client(cls, service, access, secret, token=None, region="us-east-1"):
        return client(f"http://{cls.server.address('s3')}", (access, secret, token), service, region=region)

    def user(self, name, action):
        """Creates a user with an inline policy that allows `action`, and returns the user's key."""
        self.iam.create_user(UserName=name, Path="/team/")
        self.iam.put_user_policy(UserName=name, PolicyName="own", PolicyDocument=statement("Allow", action))
        key = self.iam.create_access_key(UserName=name)["AccessKey"]
        return key["AccessKeyId"], key["SecretAccessKey"]

    def audited(self, **fields):
        """Waits for an audit record with these fields, by default of the IAM API."""
        fields = {"interface": "iam", **fields}
        deadline = time.monotonic() + 30
        while True:
            lines = (self.server.path / "audit").read_text().split("\n")[:-1]
            for record in map(json.loads, lines):
                if fields.items() <= record.items():
                    return record
            self.assertLess(time.monotonic(), deadline, f"no audit record has {fields}")
            time.sleep(0.05)

    def test_an_inline_denial_applies_survives_the_command_line_and_goes_with_its_user(self):
        key = self.user("ann", "s3:*")
        read, page = self.client("s3", *key).get_object_tagging, {"Bucket": "site", "Key": "page"}
        self.assertIsNone(code(read, **page))
        self.iam.put_user_policy(UserName="ann", PolicyName="never", PolicyDocument=statement("Deny", "s3:Get*"))
        self.server.allow("everything", "s3:*")
        self.server.run("user", "set", "ann", "--policies", "everything")
        self.assertEqual(self.iam.list_user_policies(UserName="ann")["PolicyNames"], ["never", "own"])
        self.assertEqual(code(read, **page), "AccessDenied")
        explained = self.server.run("explain", "--key", key[0], "--action", "s3:GetObject", "--resource", "site/page", check=False)
        self.assertIn(b"inline policy never of user ann", explained)
        self.assertEqual(code(self.iam.delete_user, UserName="ann"), "DeleteConflict")
        self.server.run("user", "remove", "ann")
        self.assertEqual(self.iam.create_user(UserName="ann")["User"]["Path"], "/")
        self.assertEqual(self.iam.list_user_policies(UserName="ann")["PolicyNames"], [])

    def test_keys_work_until_they_are_disabled_and_their_secrets_are_not_logged(self):
        access, secret = self.user("bob", "s3:*")
        s3 = self.client("s3", access, secret)
        self.assertIsNone(code(s3.list_buckets))
        self.iam.create_user(UserName="other")
        self.assertEqual(code(self.iam.delete_access_key, UserName="other", AccessKeyId=access), "NoSuchEntity")
        self.iam.update_access_key(UserName="bob", AccessKeyId=access, Status="Inactive")
        self.assertEqual(code(s3.list_buckets), "InvalidAccessKeyId")
        record = self.audited(what="CreateAccessKey", resource=f"UserName=bob AccessKeyId={access}", result="done")
        self.assertEqual((record["who"], record["access_key"]), ("arn:aws:iam::000000000000:root", ROOT[0]))
        self.audited(what="DeleteAccessKey", result="failed", code="NoSuchEntity")
        for file in ("audit", "log"):
            self.assertNotIn(secret, (self.server.path / file).read_text())

    def test_only_the_admin_permissions_count(self):
        denied = "AccessDenied"
        for name, action, expected in (
            ("star", ["*", "admin:*"], (denied, denied)),
            ("own", "iam:*", (None, denied)),
            ("reader", "admin:Read", (None, denied)),
            ("writer", "admin:Write", (denied, None)),
        ):
            iam = self.client("iam", *self.user(name, action), region="eu-west-1")
            self.assertEqual((code(iam.get_user), code(iam.create_group, GroupName=name)), expected, name)
        record = self.audited(what="CreateGroup", resource="GroupName=star", result="refused")
        self.assertEqual(record["needed"], {"action": "admin:Write", "resource": "*"})
        self.audited(what="GetUser", who="arn:aws:iam::000000000000:user/team/writer", result="refused")

    def test_a_denial_of_an_iam_action_applies_to_an_administrator(self):
        iam = self.client("iam", *self.user("deputy", ["admin:Read", "admin:Write"]))
        kept = self.iam.create_policy(PolicyName="kept", Path="/a/", PolicyDocument=statement("Allow", "s3:*"))["Policy"]["Arn"]
        arns = [self.iam.create_user(UserName="kept", Path="/a/")["User"]["Arn"], "arn:aws:iam:::user/deputy", kept]
        denial = statement("Deny", ["iam:Delete*", "iam:CreateAccessKey"], arns)
        self.iam.put_user_policy(UserName="deputy", PolicyName="never", PolicyDocument=denial)
        self.assertEqual(code(iam.delete_user, UserName="kept"), "AccessDenied")
        self.assertEqual(code(iam.delete_policy, PolicyArn=kept.replace("000000000000", "")), "AccessDenied")
        self.assertEqual(code(iam.create_access_key), "AccessDenied")
        self.assertEqual((code(iam.create_user, UserName="spare"), code(iam.delete_user, UserName="spare")), (None, None))
        needed = self.audited(what="DeleteUser", resource="UserName=kept", result="refused")["needed"]
        self.assertEqual(needed, {"action": "iam:DeleteUser", "resource": "arn:aws:iam::000000000000:user/a/kept"})

    def test_people_rotate_their_own_keys_and_gain_nothing(self):
        usual = policy({"Effect": "Allow", "Action": ["iam:*AccessKey*", "iam:GetUser"], "Resource": "arn:aws:iam::*:user/${aws:username}"})
        old, others = self.user("rita", "sts:AssumeRole"), self.user("rob", ["*", "iam:*"])
        self.iam.put_user_policy(UserName="rita", PolicyName="rotate", PolicyDocument=usual)
        made = self.client("iam", *old).create_access_key()["AccessKey"]
        iam = self.client("iam", made["AccessKeyId"], made["SecretAccessKey"])
        iam.update_access_key(AccessKeyId=old[0], Status="Inactive")
        self.assertEqual(iam.get_access_key_last_used(AccessKeyId=old[0])["UserName"], "rita")
        iam.delete_access_key(UserName="rita", AccessKeyId=old[0])
        self.assertEqual([key["AccessKeyId"] for key in iam.list_access_keys()["AccessKeyMetadata"]], [made["AccessKeyId"]])

        rob = self.client("iam", *others)
        for call, arguments in (
            (rob.create_access_key, {"UserName": "rita"}),
            (rob.list_access_keys, {"UserName": "rita"}),
            (rob.get_access_key_last_used, {"AccessKeyId": made["AccessKeyId"]}),
            (rob.get_access_key_last_used, {"AccessKeyId": "AKIAUNKNOWNUNKNOWN00"}),
            (rob.put_user_policy, {"UserName": "rob", "PolicyName": "more", "PolicyDocument": statement("Allow", "admin:Write")}),
        ):
            self.assertEqual(code(call, **arguments), "AccessDenied", arguments)
        self.assertEqual(code(rob.delete_access_key, AccessKeyId=made["AccessKeyId"]), "NoSuchEntity")

        def key(*flags):
            created = json.loads(self.server.run("key", "create", "rita", *flags, "-o", "json"))
            return self.client("iam", created["access_key"], created["secret_key"])

        (self.server.path / "rotate").write_text(usual)
        self.assertEqual(code(key("--policy", self.server.path / "rotate").create_access_key), "AccessDenied")
        expiring = key("--expires", "2999-01-01T00:00:00Z")
        self.assertEqual(code(expiring.update_access_key, AccessKeyId=made["AccessKeyId"], Status="Active"), "ValidationError")
        successor = expiring.create_access_key()["AccessKey"]["AccessKeyId"]
        listed = json.loads(self.server.run("key", "list", "-o", "json"))
        self.assertIn("2999-01-01", json.dumps([it for it in listed if it["access_key"] == successor]))
        self.assertEqual([code(iam.create_access_key) for _ in range(7)], [None] * 6 + ["LimitExceeded"])

        trust = policy({"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": "arn:aws:iam:::user/rob"}})
        role = self.iam.create_role(RoleName="rob", AssumeRolePolicyDocument=trust)["Role"]["Arn"]
        self.iam.put_role_policy(RoleName="rob", PolicyName="own", PolicyDocument=statement("Allow", "iam:*"))
        session = self.client("sts", *others).assume_role(RoleArn=role, RoleSessionName="rob")["Credentials"]
        in_session = self.client("iam", session["AccessKeyId"], session["SecretAccessKey"], session["SessionToken"])
        self.assertEqual(code(in_session.create_access_key, UserName="rob"), "AccessDenied")

    def test_policies_see_paths_and_a_grant_to_another_path_is_reported(self):
        key = self.user("pat", "sts:AssumeRole")
        sts = self.client("sts", *key)
        self.assertEqual(sts.get_caller_identity()["Arn"], "arn:aws:iam::000000000000:user/team/pat")
        trust = policy({"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": "arn:aws:iam::000000000000:user/team/pat"}})
        self.iam.create_role(RoleName="vault", Path="/admin/", AssumeRolePolicyDocument=trust)
        request = {"RoleArn": "arn:aws:iam::000000000000:role/vault", "RoleSessionName": "test"}
        self.assertIsNone(code(sts.assume_role, **request))

        self.iam.update_user(UserName="pat", NewPath="/other/")
        self.assertEqual(code(sts.assume_role, **request), "AccessDenied")
        self.assertIn(b"user/other/pat", self.server.run("policy", "check", check=False))
        self.assertIn(b"role vault", self.server.run("cluster", "status", check=False))

        self.iam.update_user(UserName="pat", NewPath="/team/")
        self.iam.put_user_policy(UserName="pat", PolicyName="never", PolicyDocument=statement("Deny", "sts:*", "arn:aws:iam::*:role/admin/*"))
        self.assertEqual(code(sts.assume_role, **request), "AccessDenied")

    def test_the_readers_of_a_bucket_include_its_creator_and_mark_conditions(self):
        creator = self.client("s3", *self.user("maker", "s3:CreateBucket"))
        creator.create_bucket(Bucket="plans")
        self.iam.delete_user_policy(UserName="maker", PolicyName="own")
        homes = statement("Allow", "s3:GetObject", "arn:aws:s3:::plans/home/${aws:username}/*")
        self.iam.create_group(GroupName="homes")
        self.iam.put_group_policy(GroupName="homes", PolicyName="own", PolicyDocument=homes)
        self.user("mia", "sts:AssumeRole")
        self.user("stranger", "sts:AssumeRole")
        self.iam.add_user_to_group(GroupName="homes", UserName="mia")
        self.iam.create_role(RoleName="audit", AssumeRolePolicyDocument=policy({"Effect": "Deny", "Action": "sts:*", "Principal": "*"}))
        office = {"IpAddress": {"aws:SourceIp": "10.0.0.0/8"}}
        session = {"AWS": "arn:aws:sts::000000000000:assumed-role/audit/night"}
        public = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::plans/open/*", "Condition": office}
        listing = {"Effect": "Allow", "Principal": session, "Action": "s3:ListBucket", "Resource": "arn:aws:s3:::plans"}
        creator.put_bucket_policy(Bucket="plans", Policy=json.dumps({"Version": "2012-10-17", "Statement": [public, listing]}))

        readers = json.loads(self.server.run("bucket", "readers", "plans", "-o", "json"))["readers"]
        rows = [(it["who"], it["can"][0], it["keys"], it["conditions"], it["why"]) for it in readers]
        for expected in (
            ("user maker", "read", "*", [], "bucket ownership"),
            ("public", "read", "open/*", ["aws:SourceIp"], "statement 0 of the bucket's policy"),
            ("user mia", "read", "home/mia/*", [], "statement 0 of inline policy own of group homes"),
            ("group homes", "read", "home/*/*", [], "statement 0 of inline policy own of group homes"),
            ("role audit", "list", "*", ["the session name night"], "statement 1 of the bucket's policy"),
        ):
            self.assertIn(expected, rows)
        self.assertEqual([row[2] for row in rows if row[0] == "user stranger"], [])
        self.assertIn(b"bucket ownership", self.server.run("bucket", "readers", "plans"))

    def test_no_interface_creates_a_user_with_the_name_of_the_root_key(self):
        self.assertEqual(code(self.iam.create_user, UserName=ROOT[0]), "EntityAlreadyExists")
        (self.server.path / "root.toml").write_text(f'[[users]]\nname = "{ROOT[0]}"\n')
        self.server.run("provision", self.server.path / "root.toml", check=False)
        self.server.run("user", "set", ROOT[0], check=False)
        self.assertEqual(code(self.iam.get_user, UserName=ROOT[0]), "NoSuchEntity")

    def test_key_and_session_policies_limit_an_administrator(self):
        key, read_only = self.user("admin", ["admin:Read", "admin:Write"]), statement("Allow", "admin:Read")
        trust = policy({"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": "arn:aws:iam:::user/team/admin"}})
        role = self.iam.create_role(RoleName="admins", Path="/team/", AssumeRolePolicyDocument=trust)["Role"]
        self.iam.put_role_policy(RoleName="admins", PolicyName="own", PolicyDocument=statement("Allow", ["admin:Read", "admin:Write"]))
        (self.server.path / "limit").write_text(read_only)
        limited = json.loads(self.server.run("key", "create", "admin", "--policy", self.server.path / "limit", "-o", "json"))
        sts = self.client("sts", *key)

        def session(**more):
            made = sts.assume_role(RoleArn=role["Arn"], RoleSessionName="test", **more)["Credentials"]
            return made["AccessKeyId"], made["SecretAccessKey"], made["SessionToken"]

        for credentials, expected in (
            (key, None),
            (session(), None),
            ((limited["access_key"], limited["secret_key"]), "AccessDenied"),
            (session(Policy=read_only), "AccessDenied"),
        ):
            iam = self.client("iam", *credentials)
            self.assertEqual((code(iam.list_roles), code(iam.tag_role, RoleName="admins", Tags=[])), (None, expected))

    def test_the_signature_must_cover_the_parameters(self):
        server, body = self.server, b"Action=CreateUser&UserName=signed"
        self.assertEqual(code(self.client("iam", ROOT[0], "wrong-secret").list_users), "SignatureDoesNotMatch")
        self.assertEqual(code(self.client("iam", "AKIAUNKNOWN", "wrong-secret").list_users), "InvalidClientTokenId")
        self.audited(code="SignatureDoesNotMatch", result="refused")
        headers = {**server.signed("POST", "/", body, service="iam"), **FORM}
        self.assertEqual(server.status("s3", "POST", "/", headers, body.replace(b"signed", b"forged")), 403)
        self.assertEqual(server.status("s3", "POST", "/", headers, body), 200)
        self.assertEqual(server.status("s3", "GET", "/site/page", server.signed("GET", "/site/page", service="iam")), 400)
        target = "/?" + urlsplit(self.iam.generate_presigned_url("get_user", HttpMethod="POST")).query
        with server.request("s3", "POST", target, FORM) as response:
            self.assertIn(b"Presigned URLs are not supported", response.read())
        self.assertEqual(code(self.iam.get_user, UserName="forged"), "NoSuchEntity")

    def test_a_change_is_audited_even_if_its_client_disconnects(self):
        for number in range(8):
            body = f"Action=CreateUser&Path=/hasty/&UserName=hasty{number}".encode()
            headers = {**self.server.signed("POST", "/", body, service="iam"), **FORM, "Content-Length": len(body)}
            with self.server.send("s3", self.server.head("s3", "POST", "/", headers) + body):
                time.sleep(number / 500)
        self.iam.create_user(UserName="patient", Path="/hasty/")
        for user in self.iam.list_users(PathPrefix="/hasty/")["Users"]:
            self.audited(what="CreateUser", resource=f"UserName={user['UserName']}")

    def test_a_change_of_mc_admin_is_audited_even_if_its_client_disconnects(self):
        body = statement("Allow", ["s3:GetObject"], ["arn:aws:s3:::site/*"]).encode()

        def head(name):
            target = f"/minio/admin/v3/add-canned-policy?name={name}"
            return "s3", "PUT", target, {**self.server.signed("PUT", target, body, region=""), "Content-Length": len(body)}

        for number in range(12):
            with self.server.send("s3", self.server.head(*head(f"rushed{number}")) + body):
                time.sleep(number / 500)
        self.assertEqual(self.server.status(*head("rushed"), body), 200)
        for name in (it["PolicyName"] for it in self.iam.list_policies()["Policies"]):
            if name.startswith("rushed"):
                self.audited(interface="admin", what="mc admin policy create", resource=name)

    def test_a_change_of_the_admin_api_is_audited_even_if_its_client_disconnects(self):
        headers = {**BEARER, "Content-Type": "application/json", "Content-Length": 2}
        for number in range(12):
            with self.server.send("admin", self.server.head("admin", "PUT", f"/v1/groups/brief{number}", headers) + b"{}"):
                time.sleep(number / 500)
        self.assertLess(self.server.status("admin", "PUT", "/v1/groups/brief", headers, b"{}"), 300)
        for name in (it["GroupName"] for it in self.iam.list_groups()["Groups"]):
            if name.startswith("brief"):
                self.audited(interface="admin", what="group set", resource=name)

    def test_a_body_ends_at_the_limit(self):
        for size, expected in ((FORM_BYTES, 200), (FORM_BYTES + 1, 400)):
            body = b"Action=GetUser".ljust(size, b"&")
            headers = {**self.server.signed("POST", "/", body, service="iam"), **FORM}
            self.assertEqual(self.server.status("s3", "POST", "/", headers, [body]), expected)

    def test_concurrent_changes_of_one_group_are_all_kept(self):
        self.iam.create_group(GroupName="crowd")
        names = [f"member{number}" for number in range(10)]

        def join(name):
            self.iam.create_user(UserName=name)
            self.iam.add_user_to_group(GroupName="crowd", UserName=name)

        with ThreadPoolExecutor(len(names)) as pool:
            list(pool.map(join, names))
        pages = self.iam.get_paginator("get_group").paginate(GroupName="crowd", PaginationConfig={"PageSize": 3})
        self.assertEqual([user["UserName"] for page in pages for user in page["Users"]], names)

    def test_what_is_unsupported_is_refused_by_name_and_audited(self):
        with self.assertRaisesRegex(ClientError, "InvalidAction.*does not support the IAM action GetAccountSummary"):
            self.iam.get_account_summary()
        with self.assertRaisesRegex(ClientError, "ValidationError.*parameter PermissionsBoundary"):
            self.iam.create_user(UserName="bounded", PermissionsBoundary="arn:aws:iam:::policy/limit")
        self.audited(what="GetAccountSummary", code="InvalidAction")
        self.assertIn("PermissionsBoundary", self.audited(resource="UserName=bounded", result="failed")["why"])


unittest.main()
