"""The Cluster page: fault tolerance, usable space, and the charts of the traffic."""

import contextlib
import re

from botocore.exceptions import ClientError
from playwright.sync_api import Locator, Page, expect
from watcher import shows_trouble
from world import World, arguments, call, named, opened, run


def line_of(page: Page, chart: str, tone: str) -> Locator:
    return named(page, "figure", chart).locator(f".line.{tone}")


def a_single_node_survives_no_failure(world: World) -> None:
    page = world.root()
    world.open(page, "cluster")
    expect(named(page, "region", "Fault tolerance")).to_contain_text("NoneData has only one copy")
    expect(named(page, "region", "Usable space")).to_contain_text(re.compile(r"[\d.]+ \w*B left"))
    expect(page.get_by_text("every object is on 1 node.")).to_be_visible()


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


def a_slow_node_is_told_from_an_overloaded_cluster(world: World) -> None:
    page = world.page()
    status = call(page, "GET", "v1/cluster") | {"health": "ok", "overloaded": []}
    node = status["nodes"][0]
    node["slow"] = "network"
    page.route("**/v1/cluster", lambda route: route.fulfill(json=status))
    world.open(page, "cluster")
    expect(page.locator(".health")).to_have_text(f"The cluster is healthy, but node {node['name']} is slow (network)")
    expect(page.locator("table.nodes")).to_contain_text("slow (network)")

    del node["slow"]
    status |= {"health": "degraded", "overloaded": [{"resource": "disk_writes", "nodes": [node["id"]]}]}
    expect(page.locator(".health")).to_contain_text("needs attention; the cluster is overloaded (disk writes)")
    expect(page.locator("table.nodes")).to_contain_text("overloaded (disk writes)")


def requests_and_errors_reach_the_charts(world: World) -> None:
    page = world.root()
    world.open(page, "cluster")
    expect(named(page, "figure", "Busiest tenants (requests/s)")).to_contain_text("system/root")
    expect(named(page, "region", "Traffic")).to_contain_text("The newest values cover 1 gateway.")

    # The drawing is 100 high, and 0 is at its lower edge.
    above_zero = re.compile(r" \d?\d\.\d")
    expect(line_of(page, "Requests per second", "teal")).to_have_attribute("d", above_zero)
    expect(line_of(page, "Errors per second", "amber")).to_have_attribute("d", above_zero)
    expect(line_of(page, "Errors per second", "red")).not_to_have_attribute("d", above_zero)
    expect(line_of(page, "Time to first byte", "violet")).to_have_attribute("d", above_zero)


def silence_is_a_gap_and_missing_gateways_are_named(world: World) -> None:
    page = world.page()
    quiet = {"gateways": 2, "client_errors": 0, "server_errors": 0, "p50_us": None, "p99_us": None}
    steps = {0: 200, 1: 200, 3: 200, 4: 100}
    samples = [quiet | {"at_ms": 10_000 * at, "requests": count, "tenant_requests": [1]} for at, count in steps.items()]
    traffic = call(page, "GET", "v1/cluster/traffic") | {"from_ms": 0, "to_ms": 60_000, "samples": samples}
    traffic |= {"tenants": ["<img src=x>"], "missing_gateways": ["<b>west"]}
    page.route("**/v1/cluster/traffic", lambda route: route.fulfill(json=traffic))
    world.open(page, "cluster")

    card = named(page, "region", "Traffic")
    expect(card).to_contain_text("No report from <b>west.")
    expect(card).to_contain_text("<img src=x>")
    two_pieces = re.compile(r"^M\S+ 0\.0h0L\S+ 0\.0M\S+ 0\.0h0L\S+ 50\.0$")
    expect(line_of(page, "Requests per second", "teal")).to_have_attribute("d", two_pieces)

    requests = named(page, "figure", "Requests per second")
    expect(requests.get_by_role("listitem")).to_have_text("All requests–")
    requests.locator("svg").hover(position={"x": 2, "y": 20})
    expect(requests.get_by_role("listitem")).to_have_text("All requests20")


with opened(arguments(__doc__).parse_args()) as fresh:
    fresh.dev()
    # The gateway reports these requests while the first checks run.
    fresh.bucket("busy")
    for _ in range(10):
        with contextlib.suppress(ClientError):
            fresh.s3.head_object(Bucket="busy", Key="absent")

    checks = [
        a_single_node_survives_no_failure,
        domains_are_named_and_no_promise_outlasts_the_status,
        a_slow_node_is_told_from_an_overloaded_cluster,
        requests_and_errors_reach_the_charts,
        silence_is_a_gap_and_missing_gateways_are_named,
    ]
    run(fresh, checks)
