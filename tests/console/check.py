"""What people do with the web console, by a real browser against a real cluster.

    check.py --console http://127.0.0.1:9004 --s3 http://127.0.0.1:9000

Keys come from CONSOLE_ACCESS_KEY and CONSOLE_SECRET_KEY. With `--binary` in place of the addresses it starts a node of its own. Each
check is a function below, in the order of the list at the end.
"""

import concurrent.futures
import http.client
import os
import pathlib
import re
import signal
import time
import urllib.parse
import urllib.request
import zipfile

from accessibility import obstacles
from harness.waiting import until
from playwright.sync_api import expect
from stand_ins import Proxy, serve
from watcher import shows_trouble
from world import KEYS, arguments, call, named, opened, pick, policy, run, settle

ODD = ["a/../b", "<img src=x onerror=document.title='run'>", "cod\u202efdp.exe", "100 % & more?.txt", "ünï cödé+plus", "x" * 200]
FILES = 1000


def an_upload_goes_on_after_a_reload(world):
    bucket, content = world.bucket("large"), os.urandom(1 << 20) * 100
    path = world.file("large.bin", content)
    page = world.page()
    world.open(page, "browse", bucket, "")
    page.on("dialog", lambda dialog: dialog.accept())
    later = re.compile(r"partNumber=([4-9]|\d\d)")
    page.route(later, lambda route: route.abort())
    pick(page, "Upload files", path)
    parts = lambda: sum(len(world.s3.list_parts(Bucket=bucket, Key="large.bin", UploadId=upload["UploadId"]).get("Parts", []))
                        for upload in world.s3.list_multipart_uploads(Bucket=bucket).get("Uploads", []))
    until("a few parts have arrived", lambda: page.title() and parts() == 3)
    page.reload()
    page.unroute(later)
    expect(named(page, "heading", "Incomplete uploads")).to_be_visible()
    before, sent = parts(), []
    page.on("request", lambda request: sent.append(request) if "partNumber" in request.url else None)
    pick(page, "Upload files", path)
    expect(page.get_by_text("1 file uploaded")).to_be_visible(timeout=120_000)
    assert len(sent) <= -(-len(content) // (8 << 20)) - before, f"{len(sent)} parts were sent although {before} were there"
    assert world.s3.get_object(Bucket=bucket, Key="large.bin")["Body"].read() == content
    pick(page, "Upload files", path)
    expect(page.get_by_text("already exists")).to_be_visible(timeout=60_000)


def an_upload_waits_for_a_new_sign_in(world):
    root = world.root()
    bucket = world.bucket("session")
    statement = {"Effect": "Allow", "Action": "s3:*", "Resource": "*"}
    keys = world.user(root, "sam", {"Version": "2012-10-17", "Statement": [statement]})
    page = world.page(keys)
    world.open(page, "browse", bucket, "")
    content, held = os.urandom(9 << 20), []
    page.route(re.compile("partNumber=2"), lambda route: route.continue_() if held else held.append(route))
    with page.expect_response(re.compile("partNumber=1")):
        pick(page, "Upload files", world.file("late.txt", content))
    world.open(root, "people", "users")
    named(root, "button", "sam").click()
    named(root, "button", "Sign out everywhere").click()
    expect(root.get_by_text("sam is signed out everywhere")).to_be_visible()
    until("the gateway has heard of it", lambda: "error" in call(page, "GET", "session", status=(200, 401)) and held)
    held[0].continue_()
    dialog = named(page, "dialog", "Sign in again")
    dialog.get_by_label("Secret key").fill(keys["aws_secret_access_key"])
    named(dialog, "button", "Sign in").click()
    expect(page.get_by_text("1 file uploaded")).to_be_visible()
    assert world.s3.get_object(Bucket=bucket, Key="late.txt")["Body"].read() == content


def a_folder_arrives_whole(world):
    bucket = world.bucket("folder")
    for number in range(FILES):
        world.file(f"tree/d{number % 7}/f{number}", str(number).encode() * 9)
    page = world.page()
    world.open(page, "browse", bucket, "")
    pick(page, "Upload a folder", world.files / "tree")
    expect(page.get_by_text(f"{FILES:,} files uploaded")).to_be_visible(timeout=120_000)
    pages = world.s3.get_paginator("list_objects_v2").paginate(Bucket=bucket)
    found = {entry["Key"]: entry["Size"] for one in pages for entry in one.get("Contents", [])}
    assert found == {f"tree/d{number % 7}/f{number}": 9 * len(str(number)) for number in range(FILES)}
    pick(page, "Upload files", world.file("tree.txt", b"1"))
    expect(named(page, "link", "tree.txt")).to_be_visible()
    pick(page, "Upload files", world.file("tree.txt", b"2"))
    named(page, "button", "Replace").click()
    until("it is replaced", lambda: world.s3.get_object(Bucket=bucket, Key="tree.txt")["Body"].read() == b"2")


def first_rows_come_at_once(world):
    bucket, page = world.bucket("many"), world.root()
    world.s3.put_bucket_policy(Bucket=bucket, Policy=policy({"Effect": "Allow", "Principal": "*", "Action": "s3:PutObject", "Resource": "arn:aws:s3:::many/*"}))

    def write(lane):
        connection = http.client.HTTPConnection(urllib.parse.urlsplit(world.given.s3).netloc)
        for number in range(lane, world.given.keys, 32):
            connection.request("PUT", f"/many/{number:06}", b"")
            answer = connection.getresponse()
            assert (answer.status, answer.read()) == (200, b"")

    def first_rows():
        world.open(page, "connect")
        took = page.evaluate("""async () => {
          const began = performance.now();
          location.hash = "#/browse/many/";
          while (!document.querySelector(".files tbody tr, .trouble")) await new Promise(requestAnimationFrame);
          return performance.now() - began;
        }""")
        print(f"first rows of {world.given.keys:,} keys: {took:.0f} ms")
        return took

    with concurrent.futures.ThreadPoolExecutor(32) as lanes:
        list(lanes.map(write, range(32)))
    # The best of five: other programs use the machine, too.
    assert any(first_rows() < 1000 for _ in range(5))
    expect(page.locator(".files tbody tr")).to_have_count(1000)
    page.get_by_role("button", name="Show more").click()
    expect(page.locator(".files tbody tr")).to_have_count(min(2000, world.given.keys))


def saved(page, button):
    """What is in the zip that a button gives, checksums verified."""
    with page.expect_download() as download:
        button.click()
    with zipfile.ZipFile(download.value.path()) as archive:
        return {name: archive.read(name) for name in archive.namelist()}


def a_folder_is_saved_as_a_zip(world):
    bucket, root = world.bucket("zipped"), world.root()
    files = {"d/large": os.urandom(3 << 20), "d/sub/ü +%.txt": b"text", "d/empty": b"", "d/folder/": b""}
    for key, content in {**files, "d/../../up": b"up", "d/..\\back": b"back", "d/secret": b"secret", "dx": b"beside"}.items():
        world.s3.put_object(Bucket=bucket, Key=key, Body=content)
    statements = [{"Effect": "Allow", "Action": "s3:*", "Resource": "*"}, {"Effect": "Deny", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::zipped/d/secret"}]
    page = world.page(world.user(root, "zoe", {"Version": "2012-10-17", "Statement": statements}))
    world.open(page, "browse", bucket, "")
    found = saved(page, named(page, "button", "Download d/ as zip"))
    last, problems = found.popitem()
    assert last == "d-PROBLEMS.txt" and b'"d/secret" is missing: 403' in problems, problems
    assert found == {**files, "d-renamed/1-up": b"up", "d-renamed/2-..back": b"back"}, list(found)
    world.open(page, "browse", "folder", "")
    assert len(saved(page, named(page, "button", "Zip"))) == FILES + 1, "more than one page of a listing"


def odd_names_do_no_harm(world):
    bucket, page = world.bucket("odd"), world.root()
    for key in ODD:
        world.s3.put_object(Bucket=bucket, Key=key, Body=key.encode())
    world.open(page, "browse", bucket, "")
    expect(named(page, "link", "cod[U+202E]fdp.exe")).to_be_visible()
    for key in ODD:
        world.open(page, "object", bucket, *key.split("/"))
        with page.expect_download() as download:
            named(page, "button", "Download").first.click()
        assert pathlib.Path(download.value.path()).read_bytes() == key.encode(), key
        assert "\u202e" not in download.value.suggested_filename
    assert "run" not in page.title()


def a_page_of_html_is_shown_as_text(world):
    bucket, page = world.bucket("html"), world.root()
    text = "<script>document.title = 'run'</script><h1>Heading</h1>"
    world.s3.put_object(Bucket=bucket, Key="page.html", Body=text, ContentType="text/html")
    world.open(page, "object", bucket, "page.html")
    expect(page.locator("pre")).to_have_text(text)
    assert "run" not in page.title()


def a_delete_is_undone(world):
    for bucket in [world.bucket("plain"), world.bucket("versioned")]:
        if bucket == "versioned":
            world.s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
        for key in ["one.txt", "sub/two.txt", "sub/three.txt"]:
            world.s3.put_object(Bucket=bucket, Key=key, Body=key.encode())
        page = world.page()
        world.open(page, "browse", bucket, "")
        for box in ["Select one.txt", "Select sub/"]:
            named(page, "checkbox", box).check()
        named(page, "button", "Delete").click()
        named(page.get_by_role("dialog"), "button", "Delete").click()
        expect(page.get_by_text("Nothing here yet")).to_be_visible()
        named(page, "button", "Undo").click()
        expect(named(page, "link", "one.txt")).to_be_visible()
        assert world.s3.get_object(Bucket=bucket, Key="sub/two.txt")["Body"].read() == b"sub/two.txt"
        # Later, from the page that lists what is gone.
        named(page, "checkbox", "Select one.txt").check()
        named(page, "button", "Delete").click()
        expect(page.get_by_text("one.txt was deleted")).to_be_visible()
        named(page, "link", "Deleted files").click()
        named(page, "button", "Restore").first.click()
        expect(page.get_by_text("1 object restored")).to_be_visible()
        assert world.s3.get_object(Bucket=bucket, Key="one.txt")["Body"].read() == b"one.txt"


def actions_on_all_reach_beyond_the_first_page(world):
    bucket = world.bucket("pages")
    world.s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    for key in "abc":
        world.s3.create_multipart_upload(Bucket=bucket, Key=key)
        world.s3.put_object(Bucket=bucket, Key="often")
        world.s3.put_object(Bucket=bucket, Key=key)
        world.s3.delete_object(Bucket=bucket, Key=key)
    page = world.page()
    page.route(re.compile(r"[?&]versions\b"), lambda route: route.continue_(url=route.request.url + "&max-keys=2"))
    page.route(re.compile(r"[?&]uploads\b"), lambda route: route.continue_(url=route.request.url + "&max-uploads=2"))

    world.open(page, "deleted", bucket, "")
    named(page, "button", "Restore all files").click()
    expect(page.get_by_text("3 objects restored")).to_be_visible()

    world.open(page, "object", bucket, "often")
    named(page, "button", "Show more").click()
    expect(named(page, "button", "Download this version")).to_have_count(3)

    world.open(page, "browse", bucket, "")
    expect(named(page, "button", "Show more")).to_be_visible()
    named(page, "button", "Abort all").click()
    expect(named(page, "heading", "Incomplete uploads")).to_be_hidden()
    assert "Uploads" not in world.s3.list_multipart_uploads(Bucket=bucket)


def a_restored_version_keeps_its_kms_key_and_context(world):
    bucket, page = world.bucket("kms"), world.root()
    world.s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    context = "eyJ0ZWFtIjoiYSJ9"  # {"team":"a"}
    encryption = {"ServerSideEncryption": "aws:kms", "SSEKMSEncryptionContext": context}
    key = world.s3.put_object(Bucket=bucket, Key="a.txt", Body=b"old", **encryption)["SSEKMSKeyId"]
    world.s3.put_object(Bucket=bucket, Key="a.txt", Body=b"new")
    world.open(page, "object", bucket, "a.txt")
    with page.expect_response(lambda response: response.request.method == "PUT") as copy:
        named(page, "button", "Make current").click()
    assert copy.value.headers.get("x-amz-server-side-encryption-context") == context
    expect(page.locator(".facts")).to_contain_text(f"Encryptionaws:kmsKMS key{key}")
    expect(page.locator("pre")).to_have_text("old")


def a_link_needs_no_session(world):
    page = world.root()
    world.open(page, "browse", "html", "")
    named(page, "button", "Share page.html").click()
    link = page.get_by_label("Link", exact=True)
    expect(link).to_have_value(re.compile("X-Amz-Signature"))
    with urllib.request.urlopen(link.input_value()) as answer:
        assert b"Heading" in answer.read()


@shows_trouble("AccessDenied")
def who_may_see_one_bucket_sees_that_one(world):
    statement = [{"Effect": "Allow", "Action": ["s3:ListBucket", "s3:GetObject"], "Resource": ["arn:aws:s3:::plain", "arn:aws:s3:::plain/*"]}]
    keys = world.user(world.root(), "rita", {"Version": "2012-10-17", "Statement": statement})
    page = world.page(keys)
    expect(page.locator("tbody tr")).to_have_count(1)
    expect(named(page, "link", "plain")).to_be_visible()
    assert named(page, "link", "Cluster").count() == 0
    named(page, "link", "plain").click()
    expect(named(page, "link", "one.txt")).to_be_visible()
    assert named(page, "button", "Upload files").count() == 0
    world.open(page, "browse", "html", "")
    named(page, "link", "Why denied?").click()
    expect(page.get_by_text("Denied: no policy allows the action")).to_be_visible()


def inline_policies_are_shown(world):
    iam, page = world.client("iam", **KEYS), world.root()
    allow = {"Effect": "Allow", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::plain/*"}
    iam.create_user(UserName="ines")
    iam.put_user_policy(UserName="ines", PolicyName="reports", PolicyDocument=policy(allow))
    world.open(page, "people", "users")
    expect(named(page, "cell", "reports (inline)")).to_be_visible()
    named(page, "button", "ines").click()
    expect(page.get_by_role("dialog")).to_contain_text("only the IAM API changes them: reports")
    named(page, "button", "Close").click()


@shows_trouble("AccessDenied")
def a_denial_shows_its_statement(world):
    statements = [{"Effect": "Allow", "Action": ["s3:ListBucket", "s3:PutObject"], "Resource": "*"},
                  {"Sid": "NoPrograms", "Effect": "Deny", "Action": "s3:PutObject", "Resource": "arn:aws:s3:::*.exe"}]
    page = world.page(world.user(world.root(), "dan", {"Version": "2012-10-17", "Statement": statements}))
    world.open(page, "browse", world.bucket("denial"), "")
    pick(page, "Upload files", world.file("setup.exe", b"MZ"))
    expect(page.get_by_role("alert")).to_contain_text("AccessDenied")
    named(page, "link", "Why denied?").click()
    expect(page.get_by_label("Deciding statement")).to_contain_text('"Sid": "NoPrograms"')


@shows_trouble("No listener serves websites", "The bucket is not publicly readable")
def settings_show_what_they_will_do(world):
    bucket, page = world.bucket("settings"), world.page()
    for key in ["old/a", "old/b", "other"]:
        world.s3.put_object(Bucket=bucket, Key=key, Body=b"123")
    page.clock.set_fixed_time(time.time() + 31 * 86_400)
    world.open(page, "settings", bucket)
    expect(page.get_by_text("This bucket is not replicated.")).to_be_visible()
    named(page, "textbox", "Prefix").fill("old/")
    named(page, "button", "Add rule").click()
    expect(page.get_by_role("dialog")).to_contain_text("2 objects (6 B) would be deleted")
    named(page.get_by_role("dialog"), "button", "Add rule").click()
    expect(page.get_by_text("In old/: objects expire 30 days")).to_be_visible()
    page.get_by_label("User or role").fill("rita")
    named(page, "textbox", "Folder").fill("old")
    named(page, "button", "Add to policy").click()
    named(page, "button", "Save policy").click()
    expect(page.get_by_text("Policy saved")).to_be_visible()
    assert "arn:aws:s3:::settings/old/*" in world.s3.get_bucket_policy(Bucket=bucket)["Policy"]
    named(page, "button", "Enable website").click()
    expect(page.get_by_text("No listener serves websites")).to_be_visible()


@shows_trouble("Last error: .*500")
def settings_show_a_failing_target(world):
    bucket, root = world.bucket("events"), world.root()
    port = serve(lambda *_: (500, [("content-length", "0")], b""))
    call(root, "PUT", "v1/remotes/thumbs/target", {"webhook": f"http://127.0.0.1:{port}/", "for": bucket})
    only = {"Key": {"FilterRules": [{"Name": "prefix", "Value": "<b>"}]}}
    rule = {"QueueArn": "arn:aws:sqs:us-east-1:000000000000:thumbs", "Events": ["s3:ObjectCreated:*"], "Filter": only}
    world.s3.put_bucket_notification_configuration(Bucket=bucket, NotificationConfiguration={"QueueConfigurations": [rule]}, SkipDestinationValidation=True)
    world.s3.put_object(Bucket=bucket, Key="<b>", Body=b"1")
    until("the error is reported", lambda: call(root, "GET", "v1/cluster?feeds=true")["feeds"][0]["readers"][0]["error"])
    owner = world.page(world.user(root, "olga", {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "s3:*", "Resource": "*"}]}))
    for page, errors in [(root, 1), (owner, 0)]:
        world.open(page, "settings", bucket)
        target = named(page, "region", "Target thumbs")
        expect(target).to_contain_text("s3:ObjectCreated:* for keys with prefix <b>")
        expect(target).to_contain_text("Backlog: 1 ·")
        expect(target.get_by_text(re.compile("Last error: .*500"))).to_have_count(errors)
    assert call(owner, "GET", f"v1/buckets/{bucket}/delivery")[0]["error"] is None
    call(owner, "GET", "v1/cluster?feeds=true", status=403)
    world.s3.put_bucket_notification_configuration(Bucket=bucket, NotificationConfiguration={})


@shows_trouble("This bucket is a read-only standby")
def a_standby_is_shown_as_read_only(world):
    root = world.root()
    port = serve(lambda *_: (200, [("content-length", "0")], b""))
    call(root, "PUT", "v1/remotes/east", {"endpoint": f"http://127.0.0.1:{port}", "access_key": "EAST", "secret_key": "secret"})
    owner = world.page(world.user(root, "stan", {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "s3:*", "Resource": "*"}]}))
    standby = {"standby_of": "east/photos", "standby_key": call(owner, "GET", "session")["access_key"]}
    call(owner, "PUT", "v1/buckets/photos-dr", standby, status=403)
    warning = call(root, "PUT", "v1/buckets/photos-dr", standby)["warning"]
    assert "must change the bucket name" in warning and "s3:ReplicateObject" not in warning, warning
    for page, primary in [(root, "Primary: east/photos"), (owner, "Primary: photos")]:
        world.open(page, "settings", "photos-dr")
        expect(named(page, "region", "Replication")).to_contain_text(f"Role: standby · {primary}")
    world.open(owner, "browse", "photos-dr", "")
    expect(owner.get_by_text("This bucket is a read-only standby")).to_be_visible()
    expect(named(owner, "button", "Upload files")).to_have_count(0)
    world.open(root, "cluster")
    expect(root.get_by_role("row").filter(has_text="east/photos")).to_contain_text("standby")


@shows_trouble("Bucket logs is unpaired", "read-only standby")
def a_second_site_shows_its_role_and_lag(world):
    root = world.root()
    world.open(root, "cluster")
    expect(named(root, "heading", "Scrub")).to_be_visible()
    expect(named(root, "region", "Second site")).to_have_count(0)
    port = serve(lambda *_: (503, [("content-length", "0")], b""))
    call(root, "POST", "v1/site/accept", {"partner": {"name": "<b>north", "endpoint": f"http://127.0.0.1:{port}", "secret": "s" * 32}})
    world.open(root, "cluster")
    card = named(root, "region", "Second site")
    expect(card).to_contain_text(re.compile("waiting for its primary.*<b>north.*never"))
    expect(card).not_to_contain_text("lag")
    site = call(root, "GET", "v1/site")
    call(root, "POST", "v1/site/stop", {})
    # This cluster stays unpaired for the other checks, so the browser gets the state of a standby that is behind.
    site |= {"role": "standby", "settings_lag_seconds": 3.2, "objects_lag_seconds": 600, "unpaired_buckets": [{"bucket": "logs", "reason": "it is remote"}]}
    page = world.page()
    page.route("**/v1/site", lambda route: route.fulfill(json=site))
    page.route(re.compile(r"/v1/cluster\?feeds=true"), lambda route: route.fulfill(json={"site": site}))
    world.open(page, "cluster")
    expect(named(page, "region", "Second site")).to_contain_text(re.compile("Settings lag3 sObjects lag10 min.*Bucket logs is unpaired: it is remote"))
    world.open(page, "people")
    expect(page.get_by_role("note")).to_contain_text("read-only standby")


def live_requests_end_with_their_page(world):
    page = world.root()
    world.open(page, "live")
    expect(page.locator("main").get_by_text(re.compile(r"^Gateway \S+"))).to_be_visible()
    world.s3.list_buckets()
    expect(page.locator(".live")).to_contain_text("ListBuckets")
    with page.expect_event("requestfailed", lambda request: "trace" in request.url):
        world.open(page, "connect")


def everything_works_below_a_path(world):
    """Behind a proxy that takes `/tools/s3` off."""
    page = world.page(console=Proxy(world.given.console, "/tools/s3").url)
    named(page, "link", "plain").click()
    pick(page, "Upload files", world.file("below.txt", b"below"))
    expect(named(page, "link", "below.txt")).to_be_visible()
    assert saved(page, named(page, "button", "Zip"))["plain/below.txt"] == b"below"
    named(page, "link", "below.txt").click()
    expect(page.locator("pre")).to_have_text("below")
    named(page, "link", "Cluster").click()
    expect(page.locator(".nodes")).to_be_visible()


def pages_can_be_used_by_everybody(world):
    """By axe's rules, without a mouse, and on a narrow screen."""
    places = [("buckets",), ("browse", "plain", ""), ("object", "versioned", "one.txt"),
              ("deleted", "plain", ""), ("settings", "plain"), ("connect",),
              ("people", "users"), ("people", "policies"), ("activity",), ("why",), ("live",), ("cluster",)]
    world.s3.put_object(Bucket="versioned", Key="one.txt", Body=b"a second version")
    wrong, page = [], world.page(viewport={"width": 360, "height": 740})
    for place in places:
        world.open(page, *place)
        settle(page)
        if place[0] == "object":
            expect(named(page, "heading", "Versions")).to_be_visible()
        wrong += obstacles(page, place)
    assert not wrong, "\n".join(wrong)
    world.open(page, "buckets")
    named(page, "link", "plain").press("Enter")
    named(page, "button", "Share one.txt").press("Enter")
    expect(named(page, "dialog", "Share link")).to_be_visible()
    page.keyboard.press("Escape")
    expect(named(page, "button", "Share one.txt")).to_be_focused()


def a_page_that_cannot_be_fetched_offers_a_reload(world):
    """As after an upgrade, which removes the folder of the files that are loaded on demand."""
    page = world.page()
    page.route("**/pages/people.js", lambda route: route.fulfill(status=404), times=1)
    named(page, "link", "People").click()
    named(page, "button", "Reload").click()
    expect(named(page, "heading", "People")).to_be_visible()


@shows_trouble("response is incomplete")
def a_truncated_response_is_an_error(world):
    page = world.page()
    page.route("**/lag", lambda route: route.fulfill(content_type="application/json", body='{"role": "prim'))
    world.open(page, "settings", world.bucket("truncated"))
    expect(page.get_by_role("alert")).to_contain_text("The server's response is incomplete")


def a_silent_node_is_named(world):
    name, pid = world.given.stop.split("=")
    page = world.root()
    world.open(page, "cluster")
    expect(page.get_by_text("The cluster is healthy")).to_be_visible()
    expect(named(page, "region", "Fault tolerance")).to_contain_text("Any 1 node may fail")
    os.kill(int(pid), signal.SIGSTOP)
    try:
        expect(page.get_by_text(re.compile(f"node {name} .* has been down"))).to_be_visible(timeout=5_000)
        expect(named(page, "region", "Fault tolerance")).to_contain_text("NoneNodes are down")
    finally:
        os.kill(int(pid), signal.SIGCONT)


CHECKS = [
    an_upload_goes_on_after_a_reload,
    an_upload_waits_for_a_new_sign_in,
    a_folder_arrives_whole,
    first_rows_come_at_once,
    a_folder_is_saved_as_a_zip,
    odd_names_do_no_harm,
    a_page_of_html_is_shown_as_text,
    a_delete_is_undone,
    actions_on_all_reach_beyond_the_first_page,
    a_restored_version_keeps_its_kms_key_and_context,
    a_link_needs_no_session,
    who_may_see_one_bucket_sees_that_one,
    inline_policies_are_shown,
    a_denial_shows_its_statement,
    settings_show_what_they_will_do,
    settings_show_a_failing_target,
    a_standby_is_shown_as_read_only,
    a_second_site_shows_its_role_and_lag,
    live_requests_end_with_their_page,
    everything_works_below_a_path,
    pages_can_be_used_by_everybody,
    a_page_that_cannot_be_fetched_offers_a_reload,
    a_truncated_response_is_an_error,
]


parser = arguments(__doc__)
parser.add_argument("--console")
parser.add_argument("--s3")
parser.add_argument("--stop", help="a node that may be stopped for a while: NAME=PID")
parser.add_argument("--keys", type=int, default=1010, help="objects of the large bucket: more than a page")
with opened(parser.parse_args()) as there:
    if there.given.binary:
        there.dev()
    elif not (there.given.console and there.given.s3):
        parser.error("say --console and --s3, or --binary")
    there.s3 = there.client(**KEYS)
    run(there, CHECKS + [a_silent_node_is_named] * bool(there.given.stop))
