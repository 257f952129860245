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
    if (left.aborted) return;
    const free = all.filter(({ replaced }) => !replaced);
    replace(acts, may && free.length > 1 && el("button", { type: "button", class: "primary", onclick: () => back(free) }, icon("undo"), `Restore ${several(free.length, "file")}`));
    const hint = versioned ? "In a versioned bucket, deleted files can be restored until their versions are deleted." : "Deleted and overwritten files can be restored for a limited time (one hour by default).";
    replace(body, el("p", { class: "hint" }, hint), all.length || next
      ? [el("table", { class: "files gone" }, el("thead", {}, el("tr", {}, column("Name"), column(versioned ? el("span", { class: "unseen" }, "Size") : "Size", "number"),
        column("Deleted", "minor"), el("td", {}))), rows), more]
      : empty("check", "No deleted files"));
  };
  await load().catch((error) => left.aborted || replace(body, trouble(error)));
}
