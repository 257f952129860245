/** @file A bucket's history: how long it is kept, a chart of its changes, and the choice of a time to rewind to. */

import { call, me, url } from "../lib/api.js";
import { el, hint, prose, replace } from "../lib/dom.js";
import { count, duration, exact, several, size } from "../lib/format.js";
import { barChart } from "../parts/chart.js";
import { attempt, confirm, note, trouble } from "../parts/dialog.js";
import { page, trail, waiting } from "../parts/frame.js";
import { rewindForm } from "../parts/rewind.js";

/** @typedef {{days: number, earliest: string, bytes: number, objects: number, changes: number, warning?: string}} History */
/** @typedef {{slot_seconds: number, slots: {start: string, writes: number, deletes: number}[]}} Activity */
/** A period in Unix milliseconds. Without `to`, it ends now.
 * @typedef {{from: number, to?: number}} Period */

/** The room for one bar on the screen, in pixels. */
const BAR_PIXELS = 10;
const DAYS_MAX = 3650;
/** By how much one click enlarges the chart. */
const ZOOM = 8;
/** The shortest period that the chart is enlarged to, in milliseconds. */
const PERIOD_MIN = 20_000;

/** @param {string} bucket @param {string} prefix @param {AbortSignal} left */
export async function history(bucket, prefix, left) {
  const own = `v1/buckets/${encodeURIComponent(bucket)}`;
  const body = el("div", { class: "stack" }, waiting());
  page("buckets", `History of ${bucket}`, el("div", { class: "head" }, trail(bucket, prefix, "History")), body);

  const load = async () => {
    const kept = /** @type {History | {days: null}} */ (await call("GET", `${own}/history`));
    if (kept.days === null) return replace(body, retention(own, null, load));

    const earliest = Date.parse(kept.earliest);
    const changes = timeline(own, earliest, (time) => form.pick(time));
    const facts = el("div", {}, retention(own, kept, load));
    const onRewound = () => Promise.all([changes.showAll(),
      call("GET", `${own}/history`).then((now) => replace(facts, retention(own, now.days ? now : null, load)), (error) => replace(facts, trouble(error)))]);
    const form = rewindForm({ bucket, prefix, earliest, left, onPick: changes.mark, onRewound });
    replace(body, changes.card, me().may_change_cluster ? form.card : hint("Rewinding needs the permission admin:Write."), facts);
    await changes.showAll();
  };
  await load().catch((error) => left.aborted || replace(body, trouble(error)));
}

/** The chart of writes and deletes, which can be enlarged around the chosen time.
 * @param {string} own @param {number} earliest @param {(time: number) => void} onPick takes the start of a bar */
function timeline(own, earliest, onPick) {
  const place = el("div", { class: "stack" }, waiting());
  const zoomIn = el("button", { type: "button", hidden: true, onclick: () => zoom() }, "Zoom in");
  const zoomOut = el("button", { type: "button", onclick: () => showAll() }, "Show all");
  const card = el("section", { class: "card" }, el("header", {}, el("h2", {}, "Changes"), el("div", { class: "joined" }, zoomIn, zoomOut)), place);

  /** @type {number | null} */
  let chosen = null;
  /** @type {{from: number, to: number, mark: (time: number) => void} | null} */
  let drawn = null;
  /** A time that has passed by the server's clock, which refuses times in the future. */
  let past = earliest;
  let turn = 0;

  const mark = (/** @type {number | null} */ time) => {
    chosen = time;
    drawn?.mark(time ?? Infinity);
    zoomIn.hidden = time === null || !drawn || drawn.to - drawn.from <= PERIOD_MIN;
  };

  const draw = (/** @type {Activity} */ { slot_seconds, slots }) => {
    drawn = null;
    if (!slots.length) return replace(place, hint("Nothing has been recorded yet."));

    const from = Date.parse(slots[0].start);
    const step = slot_seconds * 1000;
    const series = [{ label: "Writes", tone: "teal", values: slots.map(({ writes }) => writes) }, { label: "Deletes", tone: "red", values: slots.map(({ deletes }) => deletes) }];
    const chart = barChart({ title: "Writes and deletes", from, step, series, format: count }, (at) => onPick(from + at * step));
    past = Math.max(past, Date.parse(slots[slots.length - 1].start));
    drawn = { from, to: from + slots.length * step, mark: chart.mark };
    replace(place, chart.figure, hint(`Each bar covers ${duration(step)} in the whole bucket.`, me().may_change_cluster && " Select the first bar that you want to undo."));
  };

  const show = async (/** @type {Period} */ { from, to }) => {
    const mine = ++turn;
    const slots = Math.min(120, Math.max(20, Math.floor(place.clientWidth / BAR_PIXELS)));
    const iso = (/** @type {number | undefined} */ time) => time === undefined || time <= earliest ? undefined : new Date(time).toISOString();
    try {
      const activity = await call("GET", url(`${own}/history/activity`, { from: iso(from), to: iso(to), slots }));
      if (mine === turn) draw(activity);
    } catch (error) {
      if (mine === turn) replace(place, trouble(error));
    }
    mark(chosen);
  };

  const showAll = () => show({ from: earliest });
  const zoom = () => {
    if (chosen === null || !drawn) return;
    const half = Math.max(PERIOD_MIN, (drawn.to - drawn.from) / ZOOM) / 2;
    show({ from: chosen - half, to: chosen + half < past ? chosen + half : undefined });
  };
  return { card, mark, showAll };
}

/** The length and size of the history, and the form that starts or lengthens it.
 * @param {string} own @param {History | null} kept @param {() => Promise<void>} reload */
function retention(own, kept, reload) {
  const days = el("input", { type: "number", min: kept?.days ?? 1, max: DAYS_MAX, value: kept?.days ?? 7, required: true });
  const wrong = el("div", {});
  const save = async () => {
    const length = several(Number(days.value), "day");
    const text = "Deleted and overwritten objects then use disk space and quota for that long, and the bucket cannot be deleted while any are kept. The console cannot shorten a history.";
    if (!(await confirm(`Keep ${length} of history?`, text, "Keep history", { permanent: true }))) return;

    await call("PUT", `${own}/history`, { days: Number(days.value) });
    note(`The history is kept for ${length}`);
    await reload();
  };
  const submit = (/** @type {Event} */ event) => {
    event.preventDefault();
    attempt(wrong, save);
  };

  const facts = kept && { "Earliest time": exact(kept.earliest), "Recorded changes": count(kept.changes), "Removed objects": `${count(kept.objects)} (${size(kept.bytes)})` };
  return el("section", { class: "card" }, el("h2", {}, kept ? `History is kept for ${several(kept.days, "day")}` : "History is off"),
    facts ? el("dl", { class: "facts line" }, Object.entries(facts).map(([label, value]) => el("div", {}, el("dt", {}, label), el("dd", {}, value))))
      : hint("With a history, you can rewind this bucket to any later moment, for example after a wrong sync or ransomware. No S3 key can destroy the history."),
    kept?.warning && el("p", { class: "trouble" }, prose(kept.warning)),
    me().may_change_cluster && el("form", { onsubmit: submit }, el("div", { class: "three" }, el("label", { class: "short" }, "Days to keep", days), el("button", {}, kept ? "Lengthen history" : "Start history")), wrong));
}
