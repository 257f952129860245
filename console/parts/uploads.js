/** @file The upload queue and its panel. Uploads continue while the user visits other pages. */

import { el, replace } from "../lib/dom.js";
import { name, several, size } from "../lib/format.js";
import { icon } from "../lib/icons.js";
import { Taken, send } from "../lib/upload.js";
import { confirm, trouble } from "./dialog.js";

/** @typedef {{file: File, bucket: string, key: string, state: "waiting" | "sending" | "done" | "same" | "skipped" | "failed",
 *   sent: number, error: unknown, replace: boolean, abort: AbortController}} Upload */

/** Files uploaded concurrently. Their parts share the same number of slots. */
const AT_ONCE = 4;
/** Lines that are shown. */
const SHOWN = 50;
/** Redraw interval in milliseconds. A redraw takes longer than a small upload. */
const REDRAW = 400;

/** @type {Upload[]} */
let all = [];
/** Whether to overwrite existing files. The user is asked once per batch.
 * @type {Promise<boolean> | null} */
let answer = null;
let drawn = 0;

const panel = el("section", { class: "uploads", "aria-label": "Uploads", hidden: true });
const title = el("strong", { "aria-live": "polite" });
const bar = el("progress", { max: 1, value: 0, "aria-label": "All uploads" });
const lines = el("ul", {});
const fold = el("button", { type: "button", class: "quiet icon-only", "aria-label": "Toggle details", "aria-expanded": "true", onclick: () => {
  const open = panel.classList.toggle("folded") === false;
  fold.setAttribute("aria-expanded", String(open));
} }, icon("down"));
const end = el("button", { type: "button", class: "quiet", onclick: finish }, "Close");
panel.append(el("header", {}, title, end, fold), bar, lines);

/** Uploads that are waiting or in progress. */
const under = () => all.filter(({ state }) => state === "waiting" || state === "sending");

/** Closes the panel, or cancels the uploads in progress. */
async function finish() {
  const open = under();
  if (open.length && !(await confirm("Stop uploading?", `${several(open.length, "file")} will not be uploaded. Select the same files later to resume.`, "Stop"))) return;
  clear();
}

function clear() {
  for (const upload of under()) upload.abort.abort();
  all = [];
  answer = null;
  draw();
}

function draw() {
  drawn ||= setTimeout(() => {
    drawn = 0;
    panel.hidden = !all.length;
    if (!all.length) return;
    const open = under().length;
    const failed = all.filter(({ state }) => state === "failed").length;
    const bytes = all.reduce((sum, { file }) => sum + file.size + 1, 0);
    const sent = all.reduce((sum, { file, state, sent }) => sum + (state === "sending" ? sent : state === "waiting" ? 0 : file.size + 1), 0);
    const ended = all.filter(({ state }) => state === "done" || state === "same").length;
    replace(title, open ? `Uploading ${several(open, "file")}` : failed ? `${several(failed, "file")} not uploaded` : `${several(ended, "file")} uploaded`);
    bar.value = sent / bytes;
    bar.hidden = !open;
    replace(end, open ? "Stop" : "Close");
    // List failures first, then active uploads.
    const order = { failed: 0, sending: 1, waiting: 2, skipped: 3, same: 4, done: 5 };
    const shown = [...all].sort((one, other) => order[one.state] - order[other.state]).slice(0, SHOWN);
    replace(lines, shown.map(line), all.length > SHOWN && el("li", { class: "rest" }, `and ${several(all.length - SHOWN, "more file", "more files")}`));
  }, panel.hidden || !under().length ? 0 : REDRAW);
}

/** @param {Upload} upload */
function line(upload) {
  const { file, key, state, sent, error } = upload;
  const told = {
    waiting: "waiting",
    sending: file.size ? `${Math.floor((100 * sent) / file.size)} %` : "…",
    done: size(file.size),
    same: "already exists",
    skipped: "skipped",
    failed: state === "failed" && trouble(error),
  }[state];
  const again = state === "failed" && el("button", { type: "button", onclick: () => {
    upload.state = "waiting";
    upload.error = "";
    next();
  } }, "Try again");
  return el("li", { class: state }, el("span", { class: "name", title: key }, name(key)), el("div", { class: "told" }, told), again);
}

/** @param {string} bucket */
function arrived(bucket) {
  dispatchEvent(new CustomEvent("uploaded", { detail: bucket }));
}

/** @param {Upload} upload */
async function run(upload) {
  const { file, bucket, key, abort } = upload;
  const moved = (/** @type {number} */ sent) => {
    upload.sent = sent;
    draw();
  };
  try {
    for (;;) {
      try {
        const how = await send(bucket, key, file, { replace: upload.replace, moved, signal: abort.signal });
        upload.state = how;
        break;
      } catch (error) {
        if (!(error instanceof Taken) || upload.replace) throw error;
        answer ??= confirm("Replace files?", `Some files already exist, including ${key}.`, "Replace", { otherwise: "Skip" });
        if (!(await answer)) {
          upload.state = "skipped";
          break;
        }
        upload.replace = true;
      }
    }
  } catch (error) {
    upload.state = "failed";
    upload.error = error;
  }
}

function next() {
  const sending = all.filter(({ state }) => state === "sending").length;
  for (const upload of all.filter(({ state }) => state === "waiting").slice(0, Math.max(0, AT_ONCE - sending))) {
    upload.state = "sending";
    run(upload).then(() => {
      next();
      if (!under().some(({ bucket }) => bucket === upload.bucket)) arrived(upload.bucket);
    });
  }
  if (!under().length) answer = null;
  draw();
}

addEventListener("signedout", clear);
addEventListener("beforeunload", (event) => {
  if (under().length) event.preventDefault();
});

export const uploads = {
  panel,
  /** The number of unfinished uploads. */
  open: () => under().length,
  /** Queues files for upload.
   * @param {string} bucket @param {{key: string, file: File}[]} files */
  add(bucket, files) {
    const upload = (/** @type {{key: string, file: File}} */ { key, file }) =>
      /** @type {Upload} */ ({ file, bucket, key, state: "waiting", sent: 0, error: "", replace: false, abort: new AbortController() });
    all.push(...files.map(upload));
    next();
  },
};
