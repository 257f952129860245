/** @file Incomplete multipart uploads, which use space but do not appear in listings. */

import { s3 } from "../lib/api.js";
import { el, hint, replace } from "../lib/dom.js";
import { moment } from "../lib/format.js";
import { openUploads } from "../lib/s3.js";
import { attempt } from "./dialog.js";

/** @param {HTMLElement} box @param {string} bucket @param {string} prefix */
export async function unfinished(box, bucket, prefix) {
  let { found: open, next } = await openUploads(bucket, prefix);
  box.hidden = !open.length;
  const wrong = el("div", {});
  const end = (/** @type {typeof open} */ some) => attempt(wrong, async () => {
    for (const { key, id } of some) await s3("DELETE", { bucket, key, uploadId: id });
    await unfinished(box, bucket, prefix);
  });
  const line = (/** @type {typeof open[0]} */ one) => el("li", {}, el("span", {}, one.key, " ", el("small", {}, `started ${moment(one.since)}`)),
    el("button", { type: "button", class: "quiet", onclick: () => end([one]) }, "Abort"));
  const lines = el("ul", { class: "keys" }, open.map(line));
  const more = el("button", { type: "button", class: "wide", onclick: () => attempt(wrong, further) }, "Show more");
  more.hidden = !next;
  const further = async () => {
    const page = await openUploads(bucket, prefix, next);
    open.push(...page.found);
    lines.append(...page.found.map(line));
    next = page.next;
    more.hidden = !next;
  };
  const endAll = () => attempt(wrong, async () => {
    while (next) await further();
    await end(open);
  });
  replace(box, el("header", {}, el("h2", {}, "Incomplete uploads"), open.length > 1 && el("button", { type: "button", onclick: endAll }, "Abort all")),
    hint("Upload the same files again to resume. Incomplete uploads use storage until they are completed or aborted."), lines, more, wrong);
}
