#!/usr/bin/env python3
"""Installs and operates Holdfast on Kubernetes with the commands of the documentation, while clients without retries write
and read. Run it through `make kube-test`, which provides the cluster and the image."""

import argparse
import os
import signal
import sys
import time
import traceback

import checks
import claims
import installs
import operations
import overlays
import recovery
import revisions
import rotation
import salvage
import sites
from namespace import Namespace, Skipped
from release import Release, Tally

# The first step of each part installs Holdfast.
PARTS = {
    "install": [installs.first_object, checks.helm_test, checks.peer_mtls],
    "restarts": [installs.servers, operations.rolling_restart],
    "cold-start": [installs.servers, recovery.cold_start, recovery.reinstall],
    "provision": [installs.servers, operations.provision, checks.env_from, operations.enable_tls],
    "apart": [installs.apart, checks.helm_test, operations.rolling_restart_once],
    "upgrade": [installs.old_chart, operations.upgrade, operations.require_mtls, checks.peer_mtls, operations.finalize],
    "scale": [installs.crowded, operations.scale_up, checks.zones_are_distinct, operations.scale_down],
    "rollback": [revisions.corrected_install, revisions.grow, revisions.bare_scale, revisions.roll_back, revisions.lose_all_volumes,
                 revisions.fresh_start],
    "rollback-scaled": [revisions.slow_install, revisions.scale_by_hand, revisions.roll_back_after_timeout,
                        revisions.rollback_ends_outage],
    "rollback-old": [revisions.previous_chart, revisions.upgrade_and_roll_back, revisions.upgrade_and_grow, revisions.lose_all_volumes],
    "gitops": [revisions.first_sync, revisions.sync_refuses_rename, revisions.sync_four, revisions.scale_by_hand, revisions.sync_unchanged,
               revisions.revert, revisions.sync_ends_outage, revisions.lose_all_volumes, revisions.start_again],
    "zones": [installs.five_pods, operations.read_zones, checks.zones_are_distinct],
    "volumes": [installs.servers, recovery.lost_volume, operations.grow_volumes],
    "disks": [installs.several_disks, operations.restart_disks, recovery.lost_disk],
    "machine": [installs.servers, recovery.dead_machine],
    "backup": [installs.servers, installs.second_release, recovery.backup, recovery.restore],
    "salvage": [installs.servers, salvage.one_survivor],
    "salvage-copy": [salvage.single_copies, salvage.two_machines],
    "secrets": [installs.servers, rotation.cluster_secret],
    "certificates": [installs.own_certificates, checks.helm_test, checks.peer_mtls],
    "claims": [installs.servers, claims.enable, claims.two_namespaces, claims.disable],
    "remotes": [sites.remotes],
    "sites": [sites.site_pair],
    **{f"overlay-{name}": [overlays.step(name)] for name in overlays.names()},
}
# The parts that need a place in .ci/suites. The other overlays need APIs that its cluster lacks.
ROTATION = [part for part in PARTS if not overlays.extensions(part.removeprefix("overlay-"))]


def arguments():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("parts", nargs="*", metavar="PART", help=f"default: all of {', '.join(PARTS)}")
    parser.add_argument("--restarts", type=int, default=10, metavar="N", help="number of rolling restarts (default: 10)")
    parser.add_argument("--old-image", metavar="REPOSITORY", help="image for the old chart in `upgrade` (default: the image under test)")
    parser.add_argument("--machines", metavar="PROGRAM", help="script that created the cluster and may kill its nodes")
    parser.add_argument("--list", action="store_true", help="print the selected parts and exit")
    parser.add_argument("--list-for-ci", action="store_true", help="print the parts that the default cluster can run and exit")
    options = parser.parse_args()
    if unknown := [part for part in options.parts if part not in PARTS]:
        parser.error(f"unknown part {', '.join(unknown)}; choose from {', '.join(PARTS)}")
    options.parts = options.parts or list(PARTS)
    return options


def plan(parts):
    """The steps for each namespace. A part that follows `install` and needs the default release reuses it."""
    runs = []
    for part in parts:
        steps = [(part, step) for step in PARTS[part]]
        if runs and runs[-1][-1][0] == "install" and PARTS[part][0] is installs.servers:
            runs[-1] += steps[1:]
        else:
            runs.append(steps)
    return runs


def row(step, seconds, requests, failed, result):
    line = f"{step:<42} {seconds:>7} {requests:>8} {failed:>6}  {result}"
    print(line, flush=True)
    return line


def run_steps(steps, options, table):
    """Runs the steps until one fails or the installation is skipped. Returns whether none failed."""
    with Namespace() as namespace:
        tally = Tally()
        release = Release(namespace, tally)
        for part, step in steps:
            began, failure, skipped = time.monotonic(), None, False
            tally.requests = tally.failed = 0
            try:
                result = ": ".join(filter(None, ["ok", step(release, options)]))
            except Skipped as reason:
                result, skipped = f"skipped: {reason}", True
            except Exception:
                result, failure = "FAILED", traceback.format_exc()
            table.append(row(f"{part}: {step.__name__}", round(time.monotonic() - began), tally.requests, tally.failed, result))
            if failure:
                print(failure, namespace.diagnosis(), sep="\n", flush=True)
                return False
            if skipped and step is steps[0][1]:
                break
    return True


def main():
    options = arguments()
    if options.list_for_ci:
        print(*ROTATION)
        return
    if options.list:
        print(f"Kubernetes test: {', '.join(options.parts)}")
        return
    if not os.environ.get("KUBECONFIG"):
        sys.exit("KUBECONFIG is not set; run this test through `make kube-test`")
    # Delete the namespace when terminated, too.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    began = time.monotonic()
    table = [row("step", "seconds", "requests", "failed", "result")]
    passed = [run_steps(steps, options, table) for steps in plan(options.parts)]
    if not all(passed):
        print(*table, sep="\n")
        sys.exit(f"kube-test: {passed.count(False)} steps failed")
    skipped = sum("  skipped: " in line for line in table)
    print(f"kube-test: {len(table) - 1 - skipped} steps passed and {skipped} were skipped in {time.monotonic() - began:.0f} s")


if __name__ == "__main__":
    main()
