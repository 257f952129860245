"""A directory user in the console, on a fresh `holdfast dev` with a real OpenLDAP: `directory.py --binary holdfast`."""

import concurrent.futures
import json
import pathlib
import re
import sys
import urllib.error
import urllib.parse
import urllib.request
from xml.etree import ElementTree

from accessibility import obstacles
from botocore.exceptions import ClientError
from harness import processes
from harness.waiting import until
from playwright.sync_api import expect
from watcher import shows_trouble
from world import arguments, call, named, opened, policy, run, settle

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "ldap"))
from slapd import Slapd, group_dn, password_of, user_dn

NARROW = {"viewport": {"width": 360, "height": 740}}
READ = {"Effect": "Allow", "Action": ["s3:ListBucket", "s3:GetObject"], "Resource": "arn:aws:s3:::reports*"}


def holdfast(world, *words, status=0):
    done = processes.run([world.given.binary, *words], {"HOLDFAST_ADMIN": world.admin}, status=status)
    return done.stdout + done.stderr


def enter_password(place, name, password=None):
    place.get_by_label("User name").fill(name)
    place.get_by_label("Password").fill(password or password_of(name))
    place.get_by_label("Password").press("Enter")


class Visitor:
    """Sends what the page would send, without the cost of a browser."""

    def __init__(self, world, **headers):
        self.url, self.headers = world.given.console, {"Origin": world.given.console, **headers}
        self.opener = urllib.request.build_opener(urllib.request.HTTPCookieProcessor(), urllib.request.ProxyHandler({}))

    def call(self, method, path, body=None, status=200):
        request = urllib.request.Request(f"{self.url}/{path}", None if body is None else json.dumps(body).encode(), self.headers, method=method)
        try:
            response = self.opener.open(request, timeout=120)
        except urllib.error.HTTPError as error:
            response = error
        answer = json.load(response)
        assert status in (response.status, None), (method, path, response.status, answer)
        return answer

    def sign_in(self, proof):
        self.headers["x-holdfast-console"] = self.call("POST", "session", proof)["header"]
        return self


def login(name):
    return {"username": name, "password": password_of(name)}


def sts_session(world, name, **more):
    form = {"Action": "AssumeRoleWithLDAPIdentity", "Version": "2011-06-15", "LDAPUsername": name, "LDAPPassword": password_of(name), **more}
    with urllib.request.urlopen(world.given.s3, urllib.parse.urlencode(form).encode(), timeout=120) as response:
        document = ElementTree.parse(response)
    fields = {"access_key": "AccessKeyId", "secret_key": "SecretAccessKey", "session_token": "SessionToken"}
    return {ours: document.findtext(f".//{{*}}{theirs}") for ours, theirs in fields.items()}


def works(world, key):
    try:
        return bool(world.client(aws_access_key_id=key["access_key"], aws_secret_access_key=key["secret_key"]).list_objects_v2(Bucket="reports"))
    except ClientError as error:
        assert error.response["ResponseMetadata"]["HTTPStatusCode"] == 403, error
        return False


def audited(world, what):
    lines = (world.files / "audit.log").read_text().split("\n")[:-1]
    return [(record["who"].rpartition("/")[2], record["resource"], record["result"]) for record in map(json.loads, lines) if record["what"] == what]


def an_operator_maps_a_group_and_checks_a_person(world):
    assert re.search(r"sign-in +refused", holdfast(world, "ldap", "check", "ann", status=1))
    assert "is not a distinguished name" in holdfast(world, "group", "set", "analysts", "--ldap", "analysts", status=1)
    holdfast(world, "group", "set", "analysts", "--ldap", group_dn("analysts"))
    holdfast(world, "group", "set", "analysts", "--policies", "read")
    assert group_dn("analysts") in holdfast(world, "group", "list")
    found = json.loads(holdfast(world, "ldap", "check", "ANN", "-o", "json"))
    assert [found[name] for name in ("dn", "user", "groups", "policies")] == [user_dn("ann"), "ann", ["analysts"], ["read"]], found


@shows_trouble("password", "AccessDenied")
def a_person_signs_in_and_creates_and_revokes_a_key(world):
    page = world.blank(**NARROW)
    page.goto(world.given.console)
    enter_password(page, "ann", "wrong")
    expect(page.get_by_role("alert")).to_contain_text("password")
    wrong = obstacles(page, "sign-in")
    enter_password(page, "ANN", password_of("ann"))
    expect(named(page, "button", "ann")).to_be_visible()
    named(page, "link", "Access keys").click()
    named(page, "button", "New key").click()
    expect(page.get_by_role("option")).to_have_text(["1 day", "7 days", "10 days"])
    wrong += obstacles(page, "new key")
    named(page, "button", "Create key").click()
    key = {"access_key": page.get_by_role("textbox", name="Access key").input_value(), "secret_key": page.get_by_label("Secret key").input_value()}
    named(page, "button", "Close").click()
    revoke = named(page, "button", f"Revoke {key['access_key']}")
    expect(revoke).to_be_visible()
    wrong += obstacles(page, "keys")
    assert not wrong, "\n".join(wrong)
    assert works(world, key)
    # The session ends meanwhile, and the request waits for the password.
    page.context.clear_cookies()
    revoke.click()
    named(page, "button", "Revoke").click()
    enter_password(named(page, "dialog", "Sign in again"), "ann")
    expect(page.get_by_text("No access keys yet")).to_be_visible()
    until("the key is refused", lambda: not works(world, key))
    for what in "CreateAccessKey", "DeleteAccessKey":
        until(f"{what} is audited", lambda: audited(world, what) == [("ann", key["access_key"], "done")])
    world.open(page, "browse", world.bucket("closed"), "")
    named(page, "link", "Why denied?").click()
    expect(page.get_by_text("policies: read")).to_be_visible()
    assert password_of("ann") not in (world.files / "audit.log").read_text() + (world.files / "dev.log").read_text()


def a_password_needs_tls(world):
    remote = {"X-Forwarded-For": "192.0.2.7"}
    plain, secure = (Visitor(world, **remote, **{"X-Forwarded-Proto": scheme}) for scheme in ("http", "https"))
    assert [visitor.call("GET", "sign-in")["ldap"] for visitor in (plain, secure)] == ["needs_tls", "available"]
    assert "HTTPS" in plain.call("POST", "session", login("ann"), status=403)["error"]
    assert secure.call("POST", "session", login("ann"))["name"] == "ann"


def own_keys_are_bounded_and_need_the_password(world):
    bob, ann = (Visitor(world).sign_in(login(name)) for name in ("bob", "ann"))
    other = ann.call("POST", "keys", {"expires": "1d"})
    for refused in {"expires": "11d"}, {"expires": "never"}, {"expires": "2001-01-01"}, {}, {"expires": "1d", "user": "ann"}:
        bob.call("POST", "keys", refused, status=400)
    with concurrent.futures.ThreadPoolExecutor(6) as lanes:
        answers = list(lanes.map(lambda _: bob.call("POST", "keys", {"expires": "10d"}, status=None), range(12)))
    keys = [answer for answer in answers if "at most 10" not in answer.get("error", "")]
    assert len(keys) == 10, answers
    bob.call("DELETE", "keys", {"access_key": other["access_key"]}, status=404)
    assert {key["access_key"] for key in bob.call("GET", "keys")["keys"]} == {key["access_key"] for key in keys}
    question = {"user": "ann", "action": "s3:GetObject", "resource": "reports/a"}
    bob.call("POST", "explain", question, status=403)
    bob.call("GET", "v1/ldap/users/ann", status=403)
    # Neither a key nor a session can make its own successor.
    limited = sts_session(world, "ann", Policy=policy(READ | {"Action": "s3:ListBucket"}))
    for proof, decision in (other, "allowed"), (sts_session(world, "ann"), "allowed"), (limited, "denied"):
        visitor = Visitor(world).sign_in(proof)
        for method, body in ("GET", None), ("POST", {"expires": "1d"}), ("DELETE", {"access_key": other["access_key"]}):
            visitor.call(method, "keys", body, status=403)
        assert visitor.call("POST", "explain", question)["decision"] == decision
    assert works(world, other)
    bob.call("POST", "sign-out", {"user": "bob"})
    until("the session has ended", lambda: "error" in bob.call("GET", "session", status=None))
    assert works(world, keys[0])


@shows_trouble("lose their access by")
def an_operator_sees_who_has_left_and_that_the_directory_is_down(world):
    cyd, root = Visitor(world).sign_in(login("cyd")), world.root()
    expect(named(root, "link", "Access keys")).to_have_count(0)
    key = cyd.call("POST", "keys", {"expires": "1d"})
    world.slapd.delete(user_dn("cyd"))
    holdfast(world, "ldap", "sync")
    until("the key is refused", lambda: not works(world, key))
    cyd.call("POST", "keys", {"expires": "1d"}, status=401)
    assert re.search(rf"cyd +gone +true .*{user_dn('cyd')}", holdfast(world, "user", "list"))
    explain = "explain", "--action", "s3:GetObject", "--resource", "reports/a"
    assert re.search(r"(?s)denied.*why .*directory", holdfast(world, *explain, "--key", key["access_key"]))
    assert re.search(rf"(?s)allowed.*{user_dn('ann')}", holdfast(world, *explain, "--user", "ann"))
    assert json.loads(holdfast(world, "ldap", "status", "-o", "json"))["users"] == {"active": 2, "gone": 1}
    # The form of a mapped group keeps the mapping, and the members that it does not show.
    world.open(root, "people", "groups")
    named(root, "button", "analysts").click()
    expect(root.get_by_label("LDAP group")).to_have_value(group_dn("analysts"))
    with root.expect_request(lambda request: request.method == "PUT") as saved:
        named(root, "button", "Save").click()
    assert "ldap" not in saved.value.post_data_json, "an unchanged DN would accept the successor of a lost group"
    expect(root.get_by_role("dialog")).to_have_count(0)
    (group,) = call(root, "GET", "v1/groups")
    assert group["ldap"] == group_dn("analysts") and {"ann", "bob"} <= set(group["members"]), group
    world.slapd.stop()
    holdfast(world, "ldap", "sync", status=1)
    assert "The last synchronization failed" in holdfast(world, "ldap", "status", status=1)
    world.open(root, "people", "users")
    settle(root)
    expect(root.get_by_role("note")).to_contain_text("lose their access by")
    expect(root.get_by_role("row").filter(has_text="cyd")).to_contain_text("LDAPleft the directory")
    holdfast(world, "group", "remove", "analysts")
    holdfast(world, "group", "set", "analysts")
    assert "LDAP" not in holdfast(world, "group", "list")


with opened(arguments(__doc__).parse_args()) as fresh:
    fresh.slapd = fresh.ending.enter_context(Slapd(fresh.files / "slapd"))
    people = "ann", "bob", "cyd"
    for person in people:
        fresh.slapd.add_user(person)
    fresh.slapd.add_group("analysts", *people)
    settings = {name.removeprefix("HOLDFAST_"): value for name, value in fresh.slapd.holdfast_variables().items()}
    fresh.dev(**settings | {"LDAP_KEY_MAX": "10d", "LDAP_SYNC_INTERVAL": "1h", "TRUSTED_PROXIES": "127.0.0.1/32", "AUDIT_LOG": str(fresh.files / "audit.log")})
    fresh.bucket("reports")
    holdfast(fresh, "policy", "set", "read", fresh.file("read.json", policy(READ).encode()))
    run(fresh, [
        an_operator_maps_a_group_and_checks_a_person,
        a_person_signs_in_and_creates_and_revokes_a_key,
        a_password_needs_tls,
        own_keys_are_bounded_and_need_the_password,
        an_operator_sees_who_has_left_and_that_the_directory_is_down,
    ])
