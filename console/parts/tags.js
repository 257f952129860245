/** @file A bucket's tags. */

import { child, missing, s3 } from "../lib/api.js";
import { el, hint, replace } from "../lib/dom.js";
import { escaped, put } from "../lib/s3.js";
import { attempt } from "./dialog.js";
import { removable } from "./frame.js";

/** @param {HTMLElement} box @param {string} bucket */
export async function tags(box, bucket) {
  const named = { bucket, tagging: "" };
  const read = async () => {
    const found = (await s3("GET", named).catch(missing))?.xml.getElementsByTagName("Tag") ?? [];
    return new Map([...found].map((tag) => [child(tag, "Key"), child(tag, "Value")]));
  };
  const stored = await read();

  const wrong = el("div", {});
  // S3 replaces the whole set, so it is read again just before.
  const change = (/** @type {(tags: Map<string, string>) => unknown} */ edit) => attempt(wrong, async () => {
    const all = await read();
    edit(all);
    const set = [...all].map(([key, value]) => `<Tag><Key>${escaped(key)}</Key><Value>${escaped(value)}</Value></Tag>`).join("");
    if (set) await put("PUT", named, `<Tagging><TagSet>${set}</TagSet></Tagging>`);
    else await s3("DELETE", named);
    await tags(box, bucket);
  });

  const keyInput = el("input", { required: true, spellcheck: "false", autocapitalize: "off" });
  const valueInput = el("input", { spellcheck: "false", autocapitalize: "off" });
  const submit = (/** @type {Event} */ event) => {
    event.preventDefault();
    change((all) => all.set(keyInput.value.trim(), valueInput.value.trim()));
  };
  const row = (/** @type {[string, string]} */ [key, value]) =>
    removable([el("strong", {}, key), value && ` = ${value}`], `Remove the tag ${key}`, () => change((all) => all.delete(key)));

  replace(box, el("h2", {}, "Tags"), stored.size ? el("ul", { class: "keys", "aria-label": "Tags" }, [...stored].map(row)) : hint("No tags."),
    el("form", { onsubmit: submit }, el("div", { class: "three" }, el("label", {}, "Tag key", keyInput), el("label", {}, "Tag value", valueInput), el("button", {}, "Set tag")), wrong));
}
