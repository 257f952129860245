"""A small site that `aws s3 sync` uploads and the console publishes, visited by a real browser at BUCKET.localhost.

The checks run in order, on one bucket.
"""

import urllib.parse

from harness import processes
from harness.ports import free_port
from playwright.sync_api import expect
from watcher import shows_trouble
from world import KEYS, arguments, call, named, opened, policy, run

BUCKET = "site"
FILES = {
    "index.html": '<!doctype html><title>Home</title><link rel="stylesheet" href="style.css"><h1>Home</h1>'
                  '<a href="docs">Docs</a><p></p><script src="app.js"></script>',
    "style.css": "h1 { color: rgb(1, 2, 3); }",
    "app.js": "document.querySelector('p').textContent = 'The script ran';",
    "docs/index.html": "<!doctype html><title>Docs</title><h1>Docs</h1>",
    "404.html": "<!doctype html><title>Lost</title><h1>Lost</h1>",
}
RULES = [{"Condition": {"KeyPrefixEquals": "manual/"}, "Redirect": {"ReplaceKeyPrefixWith": "docs/"}}]
HOSTILE = "<img src=x onerror=document.title='run'>"


def upload(world):
    for name, text in FILES.items():
        world.file(f"site/{name}", text.encode())
    keys = {name.upper(): value for name, value in KEYS.items()}
    variables = processes.environment(**keys, HOME=str(world.files), AWS_DEFAULT_REGION="us-east-1")
    command = "aws", "--endpoint-url", world.given.s3, "s3", "sync", "--quiet", world.files / "site", f"s3://{BUCKET}"
    processes.run(command, variables)


def visitor(world):
    """A new tab of the browser that is signed in to the console."""
    return world.root().context.new_page()


@shows_trouble("The bucket is not publicly readable")
def the_switch_does_not_make_a_bucket_public(world):
    page, site = world.root(), visitor(world)
    assert site.goto(world.site).status == 404
    world.open(page, "settings", BUCKET)
    named(page, "button", "Enable website").click()
    warning = page.get_by_text("The bucket is not publicly readable")
    expect(warning).to_be_visible()
    expect(named(page, "link", world.site)).to_be_visible()
    assert site.goto(world.site).status == 403
    public = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{BUCKET}/*"}
    page.get_by_role("textbox", name="Bucket policy").fill(policy(public))
    with page.expect_response(lambda response: response.url.endswith("/explain")):
        named(page, "button", "Save policy").click()
    expect(warning).to_have_count(0)


def the_readers_of_the_bucket_include_the_public(world):
    page = world.root()
    world.open(page, "settings", BUCKET)
    named(page, "button", "Show readers").click()
    public = named(page, "list", "Readers").get_by_role("listitem").filter(has_text="public can read: all keys.")
    expect(public).to_contain_text("statement 0 of the bucket's policy")
    named(page, "button", "Save policy").click()
    expect(named(page, "list", "Readers")).to_have_count(0)


def pages_load_their_styles_and_scripts(world):
    site = visitor(world)
    assert site.goto(world.site).status == 200
    expect(named(site, "heading", "Home")).to_have_css("color", "rgb(1, 2, 3)")
    expect(site.get_by_text("The script ran")).to_be_visible()
    named(site, "link", "Docs").click()
    expect(named(site, "heading", "Docs")).to_be_visible()
    assert site.url == f"{world.site}docs/"


def a_hostile_key_stays_text(world):
    site = visitor(world)
    assert site.goto(world.site + urllib.parse.quote(HOSTILE)).status in (403, 404)
    assert site.locator("img").count() == 0 and site.title() != "run"
    # Only a visitor who may list the bucket learns that a key is missing, and sees its name.
    resources = [f"arn:aws:s3:::{BUCKET}", f"arn:aws:s3:::{BUCKET}/*"]
    public = {"Effect": "Allow", "Principal": "*", "Action": ["s3:GetObject", "s3:ListBucket"], "Resource": resources}
    world.s3.put_bucket_policy(Bucket=BUCKET, Policy=policy(public))
    assert site.reload().status == 404
    expect(site.locator("body")).to_contain_text(HOSTILE)
    assert site.locator("img").count() == 0 and site.title() != "run"


def saving_keeps_the_routing_rules(world):
    page, site = world.root(), visitor(world)
    world.open(page, "settings", BUCKET)
    named(page, "textbox", "Error document").fill("404.html")
    # The rules are added after the page has loaded.
    configuration = {"IndexDocument": {"Suffix": "index.html"}, "RoutingRules": RULES}
    world.s3.put_bucket_website(Bucket=BUCKET, WebsiteConfiguration=configuration)
    with page.expect_response(lambda response: response.request.method == "PUT"):
        named(page, "button", "Save website").click()
    stored = world.s3.get_bucket_website(Bucket=BUCKET)
    assert (stored["RoutingRules"], stored["ErrorDocument"]) == (RULES, {"Key": "404.html"}), stored
    assert site.goto(f"{world.site}nothing").status == 404
    expect(named(site, "heading", "Lost")).to_be_visible()


def redirects_are_followed(world):
    world.s3.put_object(Bucket=BUCKET, Key="moved.html", WebsiteRedirectLocation="/docs/index.html")
    site = visitor(world)
    for path in "manual/index.html", "moved.html":
        assert site.goto(world.site + path).status == 200
        assert site.url == f"{world.site}docs/index.html", site.url


def a_script_cannot_use_the_console(world):
    page, site = world.root(), visitor(world)
    site.goto(world.site)
    console = world.given.console.rstrip("/")
    # Even the secret that the console's own page sends does not help.
    secret = page.evaluate("localStorage.getItem('holdfast-console')")
    seen = site.evaluate("""async ([console, secret]) => {
      const status = (url, how) => fetch(url, { credentials: "include", ...how }).then(({ status }) => status, () => "blocked");
      const headers = { "x-holdfast-console": secret };
      return {
        stored: document.cookie + Object.keys(localStorage),
        read: await status(`${console}/session`, { headers }),
        write: await status(`${console}/v1/users/intruder`, { method: "PUT", headers, body: "{}" }),
        console_here: await status("/session", { headers }),
        s3_here: await status("/index.html", { method: "DELETE" }),
      };
    }""", [console, secret])
    assert seen == {"stored": "", "read": "blocked", "write": "blocked", "console_here": 404, "s3_here": 405}, seen
    assert "intruder" not in str(call(page, "GET", "v1/users"))


def the_switch_turns_the_site_off(world):
    page = world.root()
    world.open(page, "settings", BUCKET)
    named(page, "button", "Disable website").click()
    named(page.get_by_role("dialog"), "button", "Disable").click()
    expect(named(page, "heading", "Website is off")).to_be_visible()
    assert visitor(world).goto(f"{world.site}?uncached").status == 404


with opened(arguments(__doc__).parse_args()) as fresh:
    port = free_port()
    fresh.dev(WEBSITE_LISTEN=f"127.0.0.1:{port}", WEBSITE_DOMAINS="localhost")
    fresh.site = f"http://{fresh.bucket(BUCKET)}.localhost:{port}/"
    upload(fresh)
    run(fresh, [
        the_switch_does_not_make_a_bucket_public,
        the_readers_of_the_bucket_include_the_public,
        pages_load_their_styles_and_scripts,
        a_hostile_key_stays_text,
        saving_keeps_the_routing_rules,
        redirects_are_followed,
        a_script_cannot_use_the_console,
        the_switch_turns_the_site_off,
    ])
