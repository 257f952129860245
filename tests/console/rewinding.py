"""A bucket is ruined, and rewound to the moment that its chart shows. The checks run in order, on one bucket."""

import time
import urllib.parse
from datetime import datetime, timedelta, timezone

from accessibility import obstacles
from harness.waiting import until
from playwright.sync_api import Page, Route, expect
from watcher import shows_trouble
from world import World, arguments, call, named, opened, policy, run, settle

BUCKET = "photos"
HOSTILE = "<img src=x onerror=document.title='run'>"
BEFORE = {"2025/a.jpg": b"a", "2025/b.jpg": b"b", "notes.txt": b"notes", HOSTILE: b"odd"}
RUINED = {"notes.txt": b"encrypted", "ransom.txt": b"pay", "2025/b.jpg": b"b"}


def contents(world: World) -> dict[str, bytes]:
    keys = [entry["Key"] for entry in world.s3.list_objects_v2(Bucket=BUCKET).get("Contents", [])]
    return {key: world.s3.get_object(Bucket=BUCKET, Key=key)["Body"].read() for key in keys}


def type_time_of_accident(world: World, page: Page, zone: timezone) -> None:
    # The browser rejects a value that is not in its shortest form.
    text = datetime.fromtimestamp(world.accident, zone).strftime("%Y-%m-%dT%H:%M:%S").removesuffix(":00")
    page.get_by_label("Undo changes from").fill(text)


def confirm_rewind(page: Page, button: str) -> None:
    named(page, "button", button).click()
    named(page.get_by_role("dialog"), "button", "Rewind").click()


@shows_trouble("quota")
def a_history_is_started(world: World) -> None:
    page = world.root()
    world.open(page, "browse", BUCKET, "")
    named(page, "link", "History").click()
    page.get_by_label("Days to keep").fill("3")
    named(page, "button", "Start history").click()
    named(page.get_by_role("dialog"), "button", "Keep history").click()
    expect(named(page, "heading", "History is kept for 3 days")).to_be_visible()


@shows_trouble("quota")
def the_chart_leads_to_the_state_before_the_accident(world: World) -> None:
    for key, body in BEFORE.items():
        world.s3.put_object(Bucket=BUCKET, Key=key, Body=body)
    world.accident = int(time.time()) + 2
    until("the accident falls into a bar of its own", lambda: time.time() > world.accident)
    for key in BEFORE.keys() - RUINED.keys():
        world.s3.delete_object(Bucket=BUCKET, Key=key)
    for key in "notes.txt", "ransom.txt":
        world.s3.put_object(Bucket=BUCKET, Key=key, Body=RUINED[key])

    page = world.root()
    world.open(page, "history", BUCKET, "")
    expect(named(page, "figure", "Writes and deletes").get_by_role("listitem")).to_have_text(["Writes6", "Deletes2"])
    page.locator("rect.bar.red").first.click()
    named(page, "button", "Preview").click()
    card = named(page, "region", "Rewind")
    expect(card).to_contain_text("4 objects would change: 2 restored, 1 replaced, 1 deleted.")
    expect(card.get_by_role("row").filter(has_text=HOSTILE)).to_contain_text("Restore")
    assert contents(world) == RUINED

    confirm_rewind(page, "Rewind 4 objects")
    expect(named(page, "heading", "The rewind is complete")).to_be_visible()
    assert contents(world) == BEFORE

    named(page, "button", "Preview the undo").click()
    confirm_rewind(page, "Rewind 4 objects")
    expect(card).to_contain_text("4 objects changed: 1 restored, 1 replaced, 2 deleted.")
    assert contents(world) == RUINED


@shows_trouble("quota")
def a_preview_is_discarded_when_the_form_changes(world: World) -> None:
    # The field shows the browser's time zone, which is not that of the server.
    page = world.page(timezone_id="Asia/Kolkata", viewport={"width": 360, "height": 740})
    world.open(page, "history", BUCKET, "")
    expect(page.locator(".trouble code")).to_have_text(f"holdfast bucket quota {BUCKET} --bytes SIZE")
    type_time_of_accident(world, page, timezone(timedelta(hours=5, minutes=30)))
    named(page, "button", "Preview").click()
    expect(named(page, "button", "Rewind 4 objects")).to_be_visible()

    named(page, "checkbox", "Keep objects that did not exist at that time").check()
    expect(named(page, "button", "Rewind 4 objects")).to_have_count(0)
    named(page, "button", "Preview").click()
    expect(named(page, "button", "Rewind 3 objects")).to_be_visible()

    page.get_by_label("Prefix").fill("2025/")
    named(page, "button", "Preview").click()
    expect(named(page, "button", "Rewind 1 object")).to_be_visible()
    wrong = obstacles(page, "history")
    assert not wrong, "\n".join(wrong)


@shows_trouble("quota", "does not respond", "1 object could not be rewound")
def an_interrupted_rewind_continues_and_names_its_failures(world: World) -> None:
    """The server's pages are simulated, because a real rewind needs thousands of keys for a second page."""
    page = world.page(timezone_id="UTC")
    empty = {"restored": 0, "replaced": 0, "deleted": 0, "failed": 0, "keys": [], "progress": 0.5, "next": None}
    empty["undo_to"] = "2026-01-01T00:00:00.000Z"
    failure = {"key": "held", "action": "replace", "bytes": 1, "error": "it was written meanwhile"}
    responses = [
        {"json": empty | {"restored": 2, "next": "second"}},
        {"status": 503, "json": {"error": "shard 2 does not respond"}},
        {"json": empty | {"failed": 1, "keys": [failure], "next": "again"}},
        {"json": empty | {"deleted": 1}},
    ]
    cursors = []

    def respond(route: Route) -> None:
        cursors.append(route.request.post_data_json.get("cursor"))
        route.fulfill(**responses.pop(0))

    page.route("**/rewind", respond)
    world.open(page, "history", BUCKET, "")
    type_time_of_accident(world, page, timezone.utc)
    named(page, "button", "Preview").click()
    confirm_rewind(page, "Rewind 4 objects")
    card = named(page, "region", "Rewind")
    expect(card).to_contain_text("The rewind was interruptedAt least 2 objects changed")

    named(page, "button", "Continue the rewind").click()
    expect(card).to_contain_text("The rewind is incomplete1 object changed")
    expect(card.get_by_role("row").filter(has_text="held")).to_contain_text("it was written meanwhile")
    assert cursors == [None, "second", None, "again"], cursors


@shows_trouble("quota")
def the_chart_is_enlarged_around_the_chosen_bar(world: World) -> None:
    """The browser gets a history of eight hours."""
    page = world.page()
    start = datetime(2026, 1, 1, tzinfo=timezone.utc)
    slots = [{"start": (start + timedelta(hours=hour)).isoformat(), "writes": 1, "deletes": 0} for hour in range(8)]
    history = call(page, "GET", f"v1/buckets/{BUCKET}/history") | {"earliest": start.isoformat()}
    page.route("**/history", lambda route: route.fulfill(json=history))
    page.route("**/history/activity?*", lambda route: route.fulfill(json={"slot_seconds": 3600, "slots": slots}))

    world.open(page, "history", BUCKET, "")
    page.locator("rect.bar").nth(3).click()
    with page.expect_request("**/history/activity?*") as zoomed:
        named(page, "button", "Zoom in").click()
    assert "from=2026-01-01T02:30:00.000Z&to=2026-01-01T03:30:00.000Z" in urllib.parse.unquote(zoomed.value.url)


@shows_trouble("quota")
def rewinding_needs_admin_write_and_access_to_the_bucket(world: World) -> None:
    root = world.root()
    allowed = {"Effect": "Allow", "Action": ["s3:*", "admin:Read"], "Resource": "*"}
    call(root, "PUT", "v1/policies/watchers", {"document": policy(allowed)})
    call(root, "PUT", "v1/users/wanda", {"policies": ["watchers"]})
    key = call(root, "POST", "v1/keys", {"user": "wanda"})
    page = world.page({"aws_access_key_id": key["access_key"], "aws_secret_access_key": key["secret_key"]})

    world.open(page, "history", BUCKET, "")
    settle(page)
    expect(named(page, "figure", "Writes and deletes")).to_be_visible()
    expect(page.locator("main form")).to_have_count(0)
    call(page, "GET", f"v1/buckets/{BUCKET}/rewind?to=1s", status=403)
    call(page, "POST", f"v1/buckets/{BUCKET}/rewind", {"to": "1s"}, status=403)
    call(page, "PUT", f"v1/buckets/{BUCKET}/history", {"days": 9}, status=403)

    administers = allowed | {"Action": ["s3:*", "admin:Read", "admin:Write"]}
    denied = {"Effect": "Deny", "Action": "s3:DeleteObject", "Resource": f"arn:aws:s3:::{BUCKET}/legal/*"}
    call(root, "PUT", "v1/policies/watchers", {"document": policy(administers, denied)})
    until("the gateway has the new policy", lambda: call(page, "GET", "session")["may_change_cluster"])
    refusal = call(page, "POST", f"v1/buckets/{BUCKET}/rewind", {"to": "1s"}, status=403)
    assert "s3:DeleteObject" in refusal["error"], refusal

    call(root, "PUT", "v1/policies/watchers", {"document": policy(administers)})
    until(
        "a preview is allowed",
        lambda: "keys" in call(page, "GET", f"v1/buckets/{BUCKET}/rewind?to=1s", status=(200, 403)),
    )

    # Not even the root key can shorten a history.
    call(root, "POST", f"v1/buckets/{BUCKET}/history/shorten", {"days": 0}, status=403)


with opened(arguments(__doc__).parse_args()) as fresh:
    fresh.dev()
    fresh.bucket(BUCKET)
    checks = [
        a_history_is_started,
        the_chart_leads_to_the_state_before_the_accident,
        a_preview_is_discarded_when_the_form_changes,
        an_interrupted_rewind_continues_and_names_its_failures,
        the_chart_is_enlarged_around_the_chosen_bar,
        rewinding_needs_admin_write_and_access_to_the_bucket,
    ]
    run(fresh, checks)
