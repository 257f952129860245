"""Object Lock, default encryption, CORS and tags, set in the console and read back through S3."""

import urllib.request

from playwright.sync_api import Page, expect
from watcher import shows_trouble
from world import World, arguments, named, opened, run, settle


def settings_of(world: World, bucket: str) -> Page:
    page = world.root()
    world.open(page, "settings", world.bucket(bucket))
    settle(page)
    return page


def save(page: Page, button: str, method: str = "PUT") -> None:
    """Clicks a button, and waits until its card has been replaced with the stored state."""
    element = named(page, "button", button).element_handle()
    with page.expect_response(lambda response: response.request.method == method):
        element.click()
    page.wait_for_function("(element) => !element.isConnected", arg=element)


@shows_trouble("InvalidBucketState")
def object_lock_needs_versioning_and_a_confirmation(world: World) -> None:
    page = settings_of(world, "locked")
    dialog = page.get_by_role("dialog")
    named(page, "button", "Enable Object Lock").click()
    named(dialog, "button", "Enable").click()
    expect(page.get_by_role("alert")).to_contain_text("InvalidBucketState")

    named(page, "button", "Enable versioning").click()
    expect(named(page, "heading", "Versioning is on")).to_be_visible()
    page.get_by_label("Default retention").select_option("Compliance")
    page.get_by_label("Retention period").fill("2")
    named(page, "combobox", "Unit").select_option("Years")
    named(page, "button", "Enable Object Lock").click()
    expect(dialog).to_contain_text("Nobody can delete a new version for 2 years")
    expect(named(dialog, "button", "Enable")).not_to_be_focused()
    named(dialog, "button", "Enable").click()
    expect(named(page, "heading", "Object Lock is on")).to_be_visible()
    stored = world.s3.get_object_lock_configuration(Bucket="locked")["ObjectLockConfiguration"]
    assert stored["Rule"] == {"DefaultRetention": {"Mode": "COMPLIANCE", "Years": 2}}, stored
    expect(named(page, "combobox", "Unit")).to_have_value("Years")

    page.get_by_label("Default retention").select_option("None")
    save(page, "Save retention")
    stored = world.s3.get_object_lock_configuration(Bucket="locked")["ObjectLockConfiguration"]
    assert stored == {"ObjectLockEnabled": "Enabled"}, stored


def default_encryption_applies_and_keeps_a_ban_on_customer_keys(world: World) -> None:
    def encryption_of_an_upload() -> str | None:
        return world.s3.put_object(Bucket="encrypted", Key="a", Body=b"a").get("ServerSideEncryption")

    page = settings_of(world, "encrypted")
    kind = page.get_by_label("Encryption type")
    kind.select_option("SSE-S3")
    save(page, "Save encryption")
    assert encryption_of_an_upload() == "AES256"
    kind.select_option("None")
    save(page, "Save encryption", "DELETE")
    assert encryption_of_an_upload() is None

    ban = {"BlockedEncryptionTypes": {"EncryptionType": ["SSE-C"]}}
    world.s3.put_bucket_encryption(Bucket="encrypted", ServerSideEncryptionConfiguration={"Rules": [ban]})
    kind.select_option("SSE-KMS")
    page.get_by_label("KMS key").fill("dev")
    save(page, "Save encryption")
    expect(page.get_by_label("KMS key")).to_have_value("dev")
    assert encryption_of_an_upload() == "aws:kms"

    kind.select_option("None")
    save(page, "Save encryption")
    rules = world.s3.get_bucket_encryption(Bucket="encrypted")["ServerSideEncryptionConfiguration"]["Rules"]
    assert rules == [ban], rules


def a_cors_rule_admits_its_origin_and_keeps_the_other_rules(world: World) -> None:
    page = settings_of(world, "shared")
    other = {"ID": "a & b", "AllowedMethods": ["HEAD"], "AllowedOrigins": ["https://<b>.example.com"]}
    world.s3.put_bucket_cors(Bucket="shared", CORSConfiguration={"CORSRules": [other]})

    page.get_by_text("New CORS rule").click()
    page.get_by_label("Origins").fill("https://app.example.com/, https://*.example.org")
    named(page, "checkbox", "PUT").check()
    page.get_by_label("Exposed headers").fill("ETag")
    save(page, "Add CORS rule")
    expect(page.get_by_text("https://<b>.example.com may send HEAD")).to_be_visible()
    headers = {"Origin": "https://app.example.com", "Access-Control-Request-Method": "PUT"}
    preflight = urllib.request.Request(f"{world.given.s3}/shared/a", headers=headers, method="OPTIONS")
    with urllib.request.urlopen(preflight, timeout=30) as response:
        assert response.headers["Access-Control-Allow-Origin"] == headers["Origin"]
        assert response.headers["Access-Control-Expose-Headers"] == "ETag"

    save(page, "Remove CORS rule 2")
    assert world.s3.get_bucket_cors(Bucket="shared")["CORSRules"] == [other]
    save(page, "Remove CORS rule 1", "DELETE")
    expect(page.get_by_text("Scripts of other websites cannot use this bucket")).to_be_visible()


@shows_trouble("InvalidTag")
def tags_are_set_replaced_and_removed(world: World) -> None:
    page = settings_of(world, "tagged")
    world.s3.put_bucket_tagging(Bucket="tagged", Tagging={"TagSet": [{"Key": "empty", "Value": ""}]})
    for value in "shop", "finance":
        page.get_by_label("Tag key").fill("team")
        page.get_by_label("Tag value").fill(value)
        save(page, "Set tag")
    stored = {tag["Key"]: tag["Value"] for tag in world.s3.get_bucket_tagging(Bucket="tagged")["TagSet"]}
    assert stored == {"empty": "", "team": "finance"}, stored

    page.get_by_label("Tag key").fill("</Key>")
    named(page, "button", "Set tag").click()
    expect(page.get_by_role("alert")).to_contain_text("InvalidTag")

    save(page, "Remove the tag team")
    save(page, "Remove the tag empty", "DELETE")
    expect(page.get_by_text("No tags.")).to_be_visible()


with opened(arguments(__doc__).parse_args()) as fresh:
    fresh.dev()
    checks = [
        object_lock_needs_versioning_and_a_confirmation,
        default_encryption_applies_and_keeps_a_ban_on_customer_keys,
        a_cors_rule_admits_its_origin_and_keeps_the_other_rules,
        tags_are_set_replaced_and_removed,
    ]
    run(fresh, checks)
