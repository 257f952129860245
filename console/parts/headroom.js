/** @file The failures that the cluster survives now, and the space that is left. */

import { el, hint } from "../lib/dom.js";
import { several, size } from "../lib/format.js";

/** @typedef {{nodes: number, machines: number | null, zones: number | null}} Tolerance */
/** @typedef {{free_bytes: number, total_bytes: number, coded: boolean, may_shrink: boolean}} Space */

/** @param {Tolerance | undefined} tolerance @param {Space | undefined} space @param {number} voters of the group with the fewest */
export function headroom(tolerance, space, voters) {
  return el("div", { class: "headroom" }, toleranceTile(tolerance, voters), spaceTile(space));
}

/** @param {string} title @param {string} answer @param {boolean} isWarning @param {import("../lib/dom.js").Children[]} details */
function tile(title, answer, isWarning, ...details) {
  return el("section", { class: "card", "aria-label": title }, el("h2", {}, title), el("p", { class: isWarning ? "answer care" : "answer" }, answer), details);
}

/** @param {Tolerance | undefined} tolerance @param {number} voters */
function toleranceTile(tolerance, voters) {
  const title = "Fault tolerance";
  if (!tolerance) return tile(title, "Unknown", false, hint("The cluster is still bootstrapping."));
  if (!tolerance.nodes) {
    const reason = voters === 1 ? "Data has only one copy, and is lost with its disk. Surviving a failure takes three nodes."
      : voters === 2 ? "With two copies, a quorum needs both. Surviving a failure takes three nodes."
      : "Nodes are down, catching up, damaged or full. One more failure can interrupt service or destroy data.";
    return tile(title, "None", true, hint(reason));
  }

  const domains = Object.entries({ machine: tolerance.machines, zone: tolerance.zones });
  const survived = domains.flatMap(([kind, number]) => number ? `any ${several(number, kind)}` : []);
  const fatal = domains.flatMap(([kind, number]) => number === 0 ? kind : []);
  return tile(title, `Any ${several(tolerance.nodes, "node")} may fail`, false,
    hint("Every shard would keep its quorum and its replicated data.", survived.length > 0 && ` That also holds for ${survived.join(" or ")}.`),
    fatal.length > 0 && hint(el("strong", {}, `A whole ${fatal.join(" or ")} must not fail.`)));
}

/** @param {Space | undefined} space */
function spaceTile(space) {
  const title = "Usable space";
  if (!space) return tile(title, "Unknown", false, hint("Some nodes have not reported their disks."));

  const { free_bytes: free, total_bytes: total } = space;
  const high = 0.85 * total;
  return tile(title, `${size(free)} left`, total - free > high,
    el("meter", { min: 0, max: total, high, optimum: 0, value: total - free, "aria-label": `${size(total - free)} of ${size(total)} used` }),
    hint(`Of ${size(total)} for ${space.coded ? "erasure-coded objects" : "objects"} that spread evenly, until a disk is 95% full.`),
    space.may_shrink && hint(el("strong", {}, "A drain or rebuild can reduce it.")));
}
