"""The Cluster page: fault tolerance and usable space."""

import re

from playwright.sync_api import expect
from watcher import shows_trouble
from world import World, arguments, call, named, opened, run


def a_single_node_survives_no_failure(world: World) -> None:
    page = world.root()
    world.open(page, "cluster")
    expect(named(page, "region", "Fault tolerance")).to_contain_text("NoneData has only one copy")
    expect(named(page, "region", "Usable space")).to_contain_text(re.compile(r"[\d.]+ \w*B left"))
    expect(page.get_by_text(re.compile(r"shards?, each on 1 node\."))).to_be_visible()


@shows_trouble("temporarily unavailable")
def domains_are_named_and_no_promise_outlasts_the_status(world: World) -> None:
    page = world.page()
    status = call(page, "GET", "v1/cluster")
    status["tolerance"] = {"nodes": 2, "machines": 1, "zones": 0}
    status["space"] = {"free_bytes": 3 << 40, "total_bytes": 8 << 40, "coded": True}
    page.route("**/v1/cluster", lambda route: route.fulfill(json=status))
    world.open(page, "cluster")
    tolerance = named(page, "region", "Fault tolerance")
    expect(tolerance).to_contain_text(re.compile("Any 2 nodes may fail.*any 1 machine.*A whole zone must not fail"))
    expect(named(page, "region", "Usable space")).to_contain_text("3.0 TiB leftOf 8.0 TiB for erasure-coded objects")

    page.route("**/v1/cluster", lambda route: route.fulfill(status=503, json={"error": "temporarily unavailable"}))
    expect(tolerance).to_have_count(0)


with opened(arguments(__doc__).parse_args()) as fresh:
    fresh.dev()
    checks = [
        a_single_node_survives_no_failure,
        domains_are_named_and_no_promise_outlasts_the_status,
    ]
    run(fresh, checks)
