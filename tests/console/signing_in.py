"""The ways in, on a fresh `holdfast dev` that knows an identity provider and a proxy: `signing_in.py --binary holdfast`."""

import json

from playwright.sync_api import expect
from stand_ins import Provider, Proxy
from watcher import shows_trouble
from world import KEYS, arguments, call, named, opened, pick, policy, run, sign_in

PROXY_SECRET = "the-secret:of-the-proxy"


def role(root, name, trust):
    call(root, "PUT", "v1/policies/files", {"document": policy({"Effect": "Allow", "Action": "s3:*", "Resource": "arn:aws:s3:::team*"})})
    call(root, "PUT", f"v1/roles/{name}", {"policies": ["files"], "trust": trust})


def trusts(principal, condition=None, effect="Allow"):
    return {"Effect": effect, "Principal": principal, "Action": "sts:AssumeRoleWithWebIdentity", **({"Condition": condition} if condition else {})}


def visit(world, page, **claims):
    world.provider.claims = claims
    page.goto(world.given.console)
    named(page, "button", f"Sign in with {world.provider.host}").click()


def come_back(page):
    named(named(page, "dialog", "Sign in again"), "link", "Open sign-in in a new tab").click()
    expect(page.get_by_role("dialog")).to_have_count(0)
    page.bring_to_front()
    expect(page.get_by_text("1 file uploaded")).to_be_visible()


@shows_trouble("secret key is incorrect")
def a_wrong_secret_is_refused(world):
    page = world.blank()
    page.goto(world.given.console)
    sign_in(page, {**KEYS, "aws_secret_access_key": "wrong"})
    expect(page.get_by_role("alert")).to_contain_text("secret key is incorrect")
    sign_in(page, KEYS)
    expect(named(page, "heading", "Buckets")).to_be_visible()
    page.reload()
    expect(named(page, "heading", "Buckets")).to_be_visible()
    named(page, "button", "Sign out").click()
    expect(page.get_by_text("Use an access key")).to_be_visible()
    assert not page.context.cookies() and not page.evaluate("localStorage.length")


@shows_trouble("a different sign-in", "a different audience", "not started in this tab", "AccessDenied")
def older_trust_policies_let_nobody_in_and_the_one_shown_does(world):
    root, page, name = world.root(), world.blank(), world.provider.name
    loose = [None, {"StringNotEquals": {f"{name}:aud": "other"}}, {"StringLike": {f"{name}:aud": "*"}}]
    role(root, "programs", policy(trusts("*"), *(trusts({"Federated": name}, condition) for condition in loose)))
    visit(world, page, sub="17", preferred_username="ann")
    role(root, "anns", named(page, "dialog", "No role trusts ann").locator("pre").text_content())
    for claims, why in [({"nonce": "another"}, "a different sign-in"), ({"aud": "sts.amazonaws.com"}, "a different audience")]:
        visit(world, page, sub="17", **claims)
        expect(page.get_by_role("alert")).to_contain_text(why)
    page.goto(f"{world.given.console}/?code=unasked&state=unasked")
    expect(page.get_by_role("alert")).to_contain_text("not started in this tab")
    visit(world, page, sub="17", preferred_username="ann")
    expect(named(page, "button", "ann")).to_be_visible()
    world.open(page, "browse", world.bucket("closed"), "")
    named(page, "link", "Why denied?").click()
    expect(page.get_by_text("policies: files")).to_be_visible()


def who_fits_several_roles_chooses_and_comes_back_by_a_new_tab(world):
    root, page, name = world.root(), world.blank(), world.provider.name
    group = trusts({"Federated": name}, {"StringEquals": {f"{name}:aud": Provider.CLIENT}, "ForAnyValue:StringEquals": {f"{name}:groups": "staff"}})
    for called, more in {"one": [], "two": [], "denied": [trusts("*", {"StringEquals": {f"{name}:sub": "bob"}}, "Deny")]}.items():
        role(root, called, policy(group, *more))
    with page.expect_response("**/session") as answer:
        visit(world, page, sub="bob", groups=["all", "staff"])
    assert answer.value.json()["roles"] == ["one", "two"]
    call(page, "POST", "session", {"choice": answer.value.json()["choice"], "role": "denied"}, status=403)
    assert "invalid_grant" in call(page, "POST", "session", json.loads(answer.value.request.post_data), status=502)["error"]
    named(page, "button", "two").click()
    named(page, "link", "team").click()
    expect(page.get_by_text("Nothing here yet")).to_be_visible()
    pick(page, "Upload files", world.file("bob.txt", b"bob"), meanwhile=page.context.clear_cookies)
    come_back(page)
    assert call(page, "GET", "session")["name"].startswith("two/bob-")
    named(page, "button", "Share bob.txt").click()
    expect(page.get_by_text("when your session expires")).to_be_visible()


def who_has_more_groups_than_fit_into_a_sign_in_chooses_too(world):
    root, page = world.root(), world.blank()
    with page.expect_response("**/session") as answer:
        visit(world, page, sub="bob", groups=["staff", *(f"department-with-a-long-name-{at}" for at in range(400))])
    choice = answer.value.json()["choice"]
    call(page, "POST", "session", {"choice": choice, "role": "denied"}, status=403)
    named(page, "button", "two").click()
    expect(named(page, "link", "team")).to_be_visible()
    role(root, "one", policy(trusts("*", effect="Deny")))
    call(page, "POST", "session", {"choice": choice, "role": "one"}, status=403)


# The second tab reloads after the sign-out, and the proxy may end its own session halfway through that.
@shows_trouble("^not signed in$")
def a_proxy_names_its_user(world):
    proxy, page = Proxy(world.given.console, secret=PROXY_SECRET), world.blank()
    role(world.root(), "admins", policy(trusts({"Federated": "oauth-proxy"}, {"StringEquals": {"oauth-proxy:sub": "kube:admin"}})))
    proxy.user = "kube:admin"
    page.goto(proxy.url)
    named(page, "button", "Continue as kube:admin").click()
    named(page, "link", "team").click()
    pick(page, "Upload files", world.file("admin.txt", b"admin"), meanwhile=lambda: setattr(proxy, "user", None))
    expect(named(page, "dialog", "Sign in again")).to_be_visible()
    proxy.user = "kube:admin"
    come_back(page)
    named(page, "button", "Sign out").click()
    expect(named(page, "heading", "The proxy's page")).to_be_visible()


def another_user_in_another_tab_leaves_nothing_of_the_first(world):
    first = world.page()
    call(first, "PUT", "v1/users/eve", {})
    key = call(first, "POST", "v1/keys", {"user": "eve"})
    expect(named(first, "link", "team")).to_be_visible()
    first.context.clear_cookies()
    second = first.context.new_page()
    second.goto(world.given.console)
    sign_in(second, {"aws_access_key_id": key["access_key"], "aws_secret_access_key": key["secret_key"]})
    expect(named(first, "button", "eve")).to_be_visible()
    expect(first.get_by_text("No buckets yet")).to_be_visible()


with opened(arguments(__doc__).parse_args()) as fresh:
    fresh.provider = Provider(fresh.files)
    fresh.dev(OIDC_ISSUER=fresh.provider.issuer, OIDC_CLIENT=Provider.CLIENT, OIDC_CLIENT_SECRET=Provider.SECRET, CONSOLE_PROXY_SECRET=PROXY_SECRET)
    fresh.bucket("team")
    run(fresh, [
        a_wrong_secret_is_refused,
        older_trust_policies_let_nobody_in_and_the_one_shown_does,
        who_fits_several_roles_chooses_and_comes_back_by_a_new_tab,
        who_has_more_groups_than_fit_into_a_sign_in_chooses_too,
        a_proxy_names_its_user,
        another_user_in_another_tab_leaves_nothing_of_the_first,
    ])
