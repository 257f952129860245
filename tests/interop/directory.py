"""What the tests of LDAP share: a directory and servers for each test, and a client that signs in."""

import json
import sys
from pathlib import Path
from urllib.parse import urlencode
from xml.etree import ElementTree

import stores
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from fixtures import Test
from harness.clients import send

sys.path.append(str(Path(__file__).parent.parent / "ldap"))
from slapd import Slapd, password_of  # noqa: E402

BUCKET = "shared"
DENIED, UNAVAILABLE = (400, "InvalidParameterValue"), (503, "ServiceUnavailable")
# Tests fail to sign in more often than a person may. Rounds run when a test asks for them.
SETTINGS = {"HOLDFAST_LDAP_ATTEMPTS": "100", "HOLDFAST_LDAP_SYNC_INTERVAL": "8h"}


class SignIn:
    """The response to AssumeRoleWithLDAPIdentity. `outcome` is its status and error code."""

    def __init__(self, store, name, password=None, **fields):
        password = password_of(name) if password is None else password
        fields |= {"Action": "AssumeRoleWithLDAPIdentity", "Version": "2011-06-15", "LDAPUsername": name, "LDAPPassword": password}
        response = send(store.port, "POST", "/", {"content-type": "application/x-www-form-urlencoded"}, urlencode(fields))
        self.document = ElementTree.fromstring(response.body)
        self.outcome, self.message = (response.status, self.text("Code")), self.text("Message")

    def text(self, element):
        return self.document.findtext(f".//{{*}}{element}")

    @property
    def credentials(self):
        assert self.outcome == (200, None), (self.outcome, self.message)
        return tuple(map(self.text, ("AccessKeyId", "SecretAccessKey", "SessionToken")))


def status(store, credentials, method, key):
    request = AWSRequest(method, f"{store.url}/{BUCKET}/{key}")
    S3SigV4Auth(Credentials(*credentials), "s3", "us-east-1").add_auth(request)
    return send(store.port, method, f"/{BUCKET}/{key}", dict(request.headers)).status


def access(store, credentials):
    """What the credentials may do in the bucket: "read", "write", "read write" or nothing."""
    statuses = {"read": status(store, credentials, "GET", "object"), "write": status(store, credentials, "PUT", "new")}
    assert set(statuses.values()) <= {200, 400, 403}, statuses
    return " ".join(name for name, found in statuses.items() if found == 200)


def policy(action, key="*", effect="Allow"):
    statement = {"Effect": effect, "Action": [action], "Resource": [f"arn:aws:s3:::{BUCKET}/{key}"]}
    return stores.file_with(json.dumps({"Version": "2012-10-17", "Statement": [statement]}))


class DirectoryTest(Test):
    def slapd(self, **options):
        """Ann is in the groups `readers` and `writers`, and Bob in `readers`. Cyd is only in a group without policies."""
        slapd = self.enterContext(Slapd(stores.HOME / f"{self.bucket}-slapd", **options))
        for name in "ann", "bob", "cyd":
            slapd.add_user(name)
        for group, *members in ("readers", "ann", "bob"), ("writers", "ann"), ("others", "ann", "cyd"):
            slapd.add_group(group, *members)
        return slapd

    def start(self, kind, name, **variables):
        """Starts a server with a bucket that has one object."""
        store = kind(f"{self.bucket}-{name}", **(variables if kind is stores.MinIO else SETTINGS | variables))
        store.start()
        self.addCleanup(lambda: store.kill())
        stores.until(lambda: store.s3.create_bucket(Bucket=BUCKET))
        store.s3.put_object(Bucket=BUCKET, Key="object", Body=b"data")
        return store

    def holdfast(self, variables, readers, writers):
        """Starts Holdfast, and maps the groups with these distinguished names."""
        holdfast = self.start(stores.Holdfast, "holdfast", **variables)
        entries = [("readers", readers, "s3:GetObject"), ("writers", writers, "s3:PutObject")]
        tables = [
            f"[[policies]]\nname='{name}'\ndocument_file='{policy(action)}'\n[[groups]]\nname='{name}'\nldap='{dn}'\npolicies=['{name}']\n"
            for name, dn, action in entries
        ]
        holdfast.cli("provision", stores.file_with("".join(tables)))
        return holdfast

    def key(self, holdfast, user):
        """Creates an access key of a user."""
        created = json.loads(holdfast.cli("key", "create", user, "-o", "json"))
        return created["access_key"], created["secret_key"]

    def expect(self, store, expected, *credentials):
        """Waits until a change has reached the gateway."""
        stores.until(lambda: self.assertEqual([access(store, each) for each in credentials], [expected] * len(credentials)))
