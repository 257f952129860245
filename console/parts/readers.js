/** @file Who can read a bucket, and why. */

import { call } from "../lib/api.js";
import { el, hint, replace } from "../lib/dom.js";
import { attempt } from "./dialog.js";

/** @typedef {{who: string, can: string[], keys: string, except: string[], conditions: string[], why: string}} Reader */

/** The number of rows that the page shows. */
const SHOWN = 500;

/** The list is fetched on request, because the server evaluates the policies of every user.
 * @param {HTMLElement} box @param {string} _ @param {string} own */
export async function readers(box, _, own) {
  const answer = el("div", { class: "stack" }, hint("Lists the users, groups and roles that can read this bucket, and whether the public can."));
  const check = () => attempt(answer, async () => {
    const found = /** @type {{readers: Reader[], notes: string[]}} */ (await call("GET", `${own}/readers`));
    const more = found.readers.length > SHOWN && hint(`Showing ${SHOWN} of ${found.readers.length}. The command holdfast bucket readers lists all.`);
    replace(answer, el("ul", { class: "keys", "aria-label": "Readers" }, found.readers.slice(0, SHOWN).map(row)), more, found.notes.map((note) => hint(note)));
  });
  replace(box, el("header", {}, el("h2", {}, "Who can read this bucket?"), el("button", { type: "button", onclick: check }, "Show readers")), answer);
}

/** @param {Reader} reader */
function row({ who, can, keys, except, conditions, why }) {
  const scope = (keys === "*" ? "all keys" : keys) + (except.length ? `, except ${except.join(", ")}` : "");
  const isConditional = conditions.length > 0;
  const badges = [who === "public" && el("span", { class: "badge bad" }, "no sign-in needed"), isConditional && el("span", { class: "badge care" }, "conditional")];
  return el("li", {}, el("div", {}, el("strong", {}, who), ` can ${can.join(", ")}: ${scope}.`, badges, hint(`Reason: ${why}.`, isConditional && ` It depends on ${conditions.join(", ")}.`)));
}
