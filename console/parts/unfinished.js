/** @file Incomplete multipart uploads, which use space but do not appear in listings. */

import { child, decoded, s3 } from "../lib/api.js";
import { el, hint, replace } from "../lib/dom.js";
import { moment } from "../lib/format.js";
import { attempt } from "./dialog.js";

/** @param {HTMLElement} box @param {string} bucket @param {string} prefix */
export async function unfinished(box, bucket, prefix) {
  const { xml } = await s3("GET", { bucket, uploads: "", prefix, "encoding-type": "url" });
  const open = [...xml.getElementsByTagName("Upload")].map((entry) => ({ key: decoded(child(entry, "Key")), id: child(entry, "UploadId"), since: child(entry, "Initiated") }));
  box.hidden = !open.length;
  const wrong = el("div", {});
  const end = (/** @type {typeof open} */ some) => attempt(wrong, async () => {
    for (const { key, id } of some) await s3("DELETE", { bucket, key, uploadId: id });
    await unfinished(box, bucket, prefix);
  });
  const line = (/** @type {typeof open[0]} */ one) => el("li", {}, el("span", {}, one.key, " ", el("small", {}, `started ${moment(one.since)}`)),
    el("button", { type: "button", class: "quiet", onclick: () => end([one]) }, "Abort"));
  replace(box, el("header", {}, el("h2", {}, "Incomplete uploads"), open.length > 1 && el("button", { type: "button", onclick: () => end(open) }, "Abort all")),
    hint("Upload the same files again to resume. Incomplete uploads use storage until they are completed or aborted."), el("ul", { class: "keys" }, open.map(line)), wrong);
}
