/** @file Deleted objects of a folder that can still be restored. */

import { call, url } from "../lib/api.js";
import { column, el, replace } from "../lib/dom.js";
import { exact, moment, several, size } from "../lib/format.js";
import { icon } from "../lib/icons.js";
import { versions } from "../lib/s3.js";
import { canUndo, place, restore } from "../parts/actions.js";
import { attempt, trouble } from "../parts/dialog.js";
import { empty, page, trail, waiting } from "../parts/frame.js";

/** @typedef {{key: string, size: number, gone: string, id?: string, replaced: boolean, why: string}} Gone */

const PAGE = 1000;
/** Number of purged keys that are named. */
const NAMED = 20;

/** One page of objects in the undelete window or, in a versioned bucket, behind delete markers.
 * @param {string} bucket @param {string} prefix @param {boolean} versioned @param {any} [after]
 * @returns {Promise<{found: Gone[], next?: any}>} */
async function look(bucket, prefix, versioned, after) {
  if (versioned) {
    const { found, next } = await versions(bucket, prefix, after);
    const covered = found.filter(({ marker, latest }) => marker && latest);
    return { found: covered.map(({ key, id, modified }) => ({ key, id, size: -1, gone: modified, replaced: false, why: "deleted" })), next };
  }
  const query = { prefix, limit: PAGE, after: after?.key, "after-version": after?.version };
  /** @type {any[]} */
  const kept = await call("GET", url(`v1/buckets/${encodeURIComponent(bucket)}/deleted`, query));
  const found = kept.map(({ key, bytes, gone, replaced, why }) => ({ key, size: bytes, gone, replaced, why }));
  return { found, next: kept.length === PAGE ? kept[PAGE - 1] : undefined };
}

/** Names the deleted files that were purged within the undelete window.
 * @param {string} bucket @param {string} prefix */
async function purged(bucket, prefix) {
  /** @type {{key: string, replaced: boolean, outcome: string}[]} */
  const all = await call("GET", url(`v1/buckets/${encodeURIComponent(bucket)}/purged`, { prefix }));
  const lost = all.filter(({ replaced }) => !replaced);
  return lost.length > 0 && el("section", { class: "card" }, el("h2", {}, "Files that cannot be restored"),
    el("ul", { class: "keys" }, lost.slice(0, NAMED).map(({ key, outcome }) => el("li", {}, el("span", {}, key, " ", el("small", {}, outcome))))),
    lost.length > NAMED && el("p", { class: "hint" }, `There are ${lost.length - NAMED} more, which holdfast undelete --list names.`));
}

/** @param {string} bucket @param {string} prefix @param {AbortSignal} left */
export async function deleted(bucket, prefix, left) {
  const [wrong, body, acts] = [el("div", {}), el("div", { class: "stack" }, waiting()), el("div", { class: "acts" })];
  page("buckets", "Deleted files", el("div", { class: "head" }, trail(bucket, prefix, "Deleted files"), acts), wrong, body);
  const load = async () => {
    const there = await place(bucket, prefix);
    // Without the permission to read the versioning state, the listing of versions decides.
    there.versioning ??= (await versions(bucket, prefix)).found.some(({ id, marker }) => marker || id !== "null") ? "enabled" : "off";
    const versioned = there.versioning !== "off";
    const rows = el("tbody", {});
    /** @type {Gone[]} */
    const all = [];
    const may = canUndo(there);
    const back = (/** @type {Gone[]} */ some) => attempt(wrong, () => restore({
      bucket,
      keys: versioned ? [] : [...new Set(some.map(({ key }) => key))],
      markers: versioned ? some.map(({ key, id }) => ({ key, id: id ?? "" })) : [],
    }, load));
    const row = (/** @type {Gone} */ one) => el("tr", {},
      el("th", { scope: "row" }, el("span", { class: "entry", title: one.key }, icon("file"), el("span", {}, one.key.slice(prefix.length))),
        el("small", { class: "narrow" }, one.size < 0 ? moment(one.gone) : `${size(one.size)} · ${moment(one.gone)}`)),
      el("td", { class: "number" }, one.size < 0 ? "" : size(one.size)),
      el("td", { class: "minor" }, el("time", { datetime: one.gone, title: exact(one.gone) }, moment(one.gone)), one.why !== "deleted" && ` (${one.why})`),
      el("td", {}, el("div", { class: "acts" }, one.replaced ? el("span", { class: "hint" }, "newer object exists")
        : may && el("button", { type: "button", onclick: () => back([one]) }, icon("undo"), "Restore"))));
    const more = el("button", { type: "button", class: "wide", onclick: () => attempt(wrong, () => further()) }, "Show more");
    /** @type {any} */
    let next;
    const further = async () => {
      const page = await look(bucket, prefix, versioned, next);
      all.push(...page.found);
      rows.append(...page.found.map(row));
      next = page.next;
      more.hidden = !next;
    };
    await further();
    const lost = !versioned && await purged(bucket, prefix).catch(trouble);
    if (left.aborted) return;
    const restoreAll = () => attempt(wrong, async () => {
      const every = [...all];
      for (let after = next; after; ) {
        const page = await look(bucket, prefix, versioned, after);
        every.push(...page.found);
        after = page.next;
      }
      await back(every.filter(({ replaced }) => !replaced));
    });
    const free = new Set(all.filter(({ replaced }) => !replaced).map(({ key }) => key)).size;
    replace(acts, may && (free > 1 || !!next) && el("button", { type: "button", class: "primary", onclick: restoreAll }, icon("undo"), next ? "Restore all files" : `Restore ${several(free, "file")}`));
    const hint = versioned ? "In a versioned bucket, deleted files can be restored until their versions are deleted." : "Deleted and overwritten files can be restored for a limited time (one hour by default).";
    replace(body, el("p", { class: "hint" }, hint), lost, all.length || next
      ? [el("table", { class: "files gone" }, el("thead", {}, el("tr", {}, column("Name"), column(versioned ? el("span", { class: "unseen" }, "Size") : "Size", "number"),
        column("Deleted", "minor"), el("td", {}))), rows), more]
      : !lost && empty("check", "No deleted files"));
  };
  await load().catch((error) => left.aborted || replace(body, trouble(error)));
}
