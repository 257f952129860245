/** @file Previews, confirms and applies the rewind of a bucket. */

import { call, url } from "../lib/api.js";
import { column, el, hint, replace } from "../lib/dom.js";
import { count, exact, several, size } from "../lib/format.js";
import { icon } from "../lib/icons.js";
import { confirm, note, trouble } from "./dialog.js";

/** @typedef {{to: string, prefix: string, keep_new: boolean}} Rewind */
/** @typedef {{key: string, action: keyof typeof ACTIONS, bytes: number, error?: string}} Change */
/** A page of the server's report, or the sum of several.
 * @typedef {{restored: number, replaced: number, deleted: number, failed: number, keys: Change[], restricted?: {key: string, change: string}[], undo_to: string, progress: number, next: string | null}} Report */

/** In the order in which they are listed. */
const ACTIONS = { delete: "Delete", replace: "Replace", restore: "Restore" };
/** The number of keys that a list shows. */
const SHOWN = 100;

/** `onPick` is told the chosen time, and `onRewound` that the bucket may have changed.
 * @param {{bucket: string, prefix: string, earliest: number, left: AbortSignal, onPick: (time: number | null) => void, onRewound: () => unknown}} options */
export function rewindForm({ bucket, prefix, earliest, left, onPick, onRewound }) {
  const route = `v1/buckets/${encodeURIComponent(bucket)}/rewind`;
  const time = el("input", { type: "datetime-local", step: 1, required: true });
  const folder = el("input", { value: prefix, placeholder: "whole bucket, or folder/", spellcheck: "false", autocapitalize: "off" });
  const keepNew = el("input", { type: "checkbox" });
  const zone = Intl.DateTimeFormat().resolvedOptions().timeZone;
  const fields = el("fieldset", { class: "plain" },
    el("div", { class: "three" }, el("label", {}, `Undo changes from (${zone})`, time), el("label", {}, "Prefix", folder), el("button", { class: "primary" }, "Preview")),
    el("label", { class: "check" }, keepNew, "Keep objects that did not exist at that time"));
  const outcome = el("div", { class: "stack", "aria-live": "polite" });

  /** The time to return to. The field cannot hold it, because it has neither milliseconds nor an offset. */
  let target = NaN;
  let previewing = new AbortController();

  /** A preview must never be confirmed for other values than those in the form. */
  const discardPreview = () => {
    previewing.abort();
    replace(outcome);
  };
  /** A rewind keeps the changes made at its very time, so the target is just before the first one to undo. */
  const undoFrom = (/** @type {number} */ start) => {
    const isFirstSecond = start <= earliest && earliest < start + 1000;
    target = isFirstSecond ? earliest : start - 1;
    onPick(Number.isNaN(start) ? null : start);
  };
  const pick = (/** @type {number} */ start) => {
    if (fields.disabled) return;
    discardPreview();
    time.value = localTime(start);
    undoFrom(start);
  };
  time.addEventListener("input", () => undoFrom(new Date(time.value).getTime()));
  fields.addEventListener("input", discardPreview);
  left.addEventListener("abort", () => previewing.abort());

  const preview = async () => {
    discardPreview();
    previewing = new AbortController();
    const stopped = previewing.signal;
    const rewind = { to: new Date(target).toISOString(), prefix: folder.value, keep_new: keepNew.checked };
    const query = { to: rewind.to, prefix: rewind.prefix, "keep-new": String(rewind.keep_new) };

    const { total, error } = await readPages(outcome, "Comparing", (cursor) => call("GET", url(route, { ...query, cursor })), stopped);
    if (stopped.aborted) return;
    replace(outcome, error ? trouble(error) : previewOf(rewind, total, () => apply(rewind, total)));
  };

  /** Leaving the page does not stop it, because that would leave the bucket half rewound.
   * @param {Rewind} rewind @param {Report} expected @param {string} [undoTo] of an earlier attempt that was interrupted */
  const apply = async (rewind, expected, undoTo) => {
    if (!undoTo && !(await confirm(`Rewind ${bucket}?`, warning(rewind, expected), "Rewind", { danger: true, permanent: true }))) return;

    const askBeforeClosing = (/** @type {Event} */ event) => event.preventDefault();
    addEventListener("beforeunload", askBeforeClosing);
    fields.disabled = true;
    const { total, error } = await readPages(outcome, "Rewinding", (cursor) => call("POST", route, { ...rewind, cursor }));
    fields.disabled = false;
    removeEventListener("beforeunload", askBeforeClosing);

    const before = undoTo || total.undo_to;
    if (left.aborted) return note(error || total.failed ? `The rewind of ${bucket} is incomplete. Repeat it on the History page.` : `${bucket} was rewound`);
    const repeat = el("button", { type: "button", class: "primary", onclick: () => apply(rewind, expected, before) }, "Continue the rewind");
    const undo = before && el("button", { type: "button", onclick: () => previewUndo(before) }, icon("undo"), "Preview the undo");
    replace(outcome, resultOf(total, error), el("div", { class: "acts" }, !!error && repeat, undo));
    onRewound();
  };

  const previewUndo = (/** @type {string} */ before) => {
    pick(Date.parse(before) + 1);
    // The objects that the rewind has restored did not exist before it.
    keepNew.checked = false;
    preview();
  };

  const submit = (/** @type {Event} */ event) => {
    event.preventDefault();
    preview();
  };
  return { pick, card: el("section", { class: "card", "aria-label": "Rewind" }, el("h2", {}, "Rewind"), el("form", { onsubmit: submit }, fields), outcome) };
}

/** Adds up all pages of a report, and shows the progress meanwhile. After an error, the sum has the pages before it.
 * @param {HTMLElement} place @param {string} doing @param {(cursor: string | undefined) => Promise<Report>} request @param {AbortSignal} [stopped] */
async function readPages(place, doing, request, stopped) {
  /** @type {Report} */
  const total = { restored: 0, replaced: 0, deleted: 0, failed: 0, keys: [], undo_to: "", progress: 0, next: null };
  try {
    do {
      replace(place, el("label", {}, `${doing}: ${several(changed(total), "object")} so far`, el("progress", { max: 1, value: total.progress })));
      const page = await request(total.next ?? undefined);
      for (const kind of /** @type {const} */ (["restored", "replaced", "deleted", "failed"])) total[kind] += page[kind];
      total.keys = [...total.keys, ...page.keys].sort((a, b) => rank(a) - rank(b) || (a.key < b.key ? -1 : 1)).slice(0, SHOWN);
      total.restricted = [...total.restricted ?? [], ...page.restricted ?? []].slice(0, SHOWN + 1);
      total.undo_to ||= page.undo_to;
      total.progress = page.progress;
      total.next = page.next;
    } while (total.next && !stopped?.aborted);
    return { total };
  } catch (error) {
    return { total, error };
  }
}

const rank = (/** @type {Change} */ { action, error }) => error ? -1 : Object.keys(ACTIONS).indexOf(action);
const changed = (/** @type {Report} */ { restored, replaced, deleted }) => restored + replaced + deleted;
const counts = (/** @type {Report} */ { restored, replaced, deleted }) => `${count(restored)} restored, ${count(replaced)} replaced, ${count(deleted)} deleted`;

/** @param {Rewind} rewind @param {Report} total @param {() => void} apply */
function previewOf(rewind, total, apply) {
  const heading = el("h3", {}, `Preview of the state before ${exact(Date.parse(rewind.to) + 1)}`);
  if (!changed(total) && !total.failed) return [heading, el("p", {}, "Nothing would change.")];

  return [heading,
    el("p", {}, `${several(changed(total), "object")} would change: ${counts(total)}.`),
    total.failed > 0 && el("p", { class: "trouble" }, `${several(total.failed, "object")} cannot be rewound.`),
    keyTable(total.keys, changed(total) + total.failed),
    restrictions(total),
    changed(total) > 0 && el("div", {}, el("button", { type: "button", class: "danger", onclick: apply }, icon("undo"), `Rewind ${several(changed(total), "object")}`))];
}

/** @param {Rewind} rewind @param {Report} expected */
function warning({ to, prefix }, expected) {
  const scope = prefix ? `Keys that start with ${prefix} return` : "The whole bucket returns";
  return [`${scope} to the state before ${exact(Date.parse(to) + 1)}. Objects: `, el("strong", {}, counts(expected)),
    ". Stop the writers first, because changes since the preview are undone too. You can undo the rewind."];
}

/** @param {Report} total @param {unknown} error */
function resultOf(total, error) {
  const title = error ? "The rewind was interrupted" : total.failed ? "The rewind is incomplete" : "The rewind is complete";
  return [el("h3", {}, title),
    el("p", {}, `${error ? "At least " : ""}${several(changed(total), "object")} changed: ${counts(total)}.`),
    !!error && trouble(error),
    restrictions(total),
    total.failed > 0 && [el("p", { class: "trouble" }, `${several(total.failed, "object")} could not be rewound.`), keyTable(total.keys, total.failed)]];
}

/** @param {Report} total */
function restrictions({ restricted = [] }) {
  return restricted.length > 0 && el("div", {},
    el("p", {}, "So that access does not widen, these objects come back with other grants or tags:"),
    el("ul", { class: "keys" }, restricted.slice(0, SHOWN).map(({ key, change }) => el("li", {}, el("span", {}, key, " ", el("small", {}, change))))),
    restricted.length > SHOWN && hint(`Showing the first ${count(SHOWN)}. A preview with holdfast rewind lists all.`));
}

/** @param {Change[]} keys @param {number} all how many there are */
function keyTable(keys, all) {
  const row = (/** @type {Change} */ { key, action, bytes, error }) => el("tr", {},
    el("th", { scope: "row" }, key, error && el("small", {}, error)),
    el("td", {}, el("span", { class: `badge ${error || action === "delete" ? "bad" : action === "replace" ? "care" : ""}` }, error ? "Fails" : ACTIONS[action])),
    el("td", { class: "minor number" }, size(bytes)));
  const table = el("table", { class: "changes" }, el("thead", {}, el("tr", {}, column("Key"), column("Change"), column("Size", "minor number"))), el("tbody", {}, keys.map(row)));
  const list = el("div", { class: "scrolls", tabindex: "0", role: "group", "aria-label": "Keys" }, table);
  // Many systems hide their scrollbars.
  const more = el("p", { class: "hint", hidden: true }, `Scroll the list to see all ${several(keys.length, "row")}.`);
  new ResizeObserver(() => { more.hidden = list.scrollHeight <= list.clientHeight; }).observe(list);
  return [list, more,
    all > keys.length && hint(`Showing ${count(keys.length)} of ${count(all)}. The command holdfast rewind lists all.`)];
}

/** A time as the value of a `datetime-local` field.
 * @param {number} ms */
function localTime(ms) {
  return new Date(ms - new Date(ms).getTimezoneOffset() * 60_000).toISOString().slice(0, 19);
}
