/** @file The access keys that a directory user creates and revokes for themselves. */

import { call, me } from "../lib/api.js";
import { column, el, hint, replace } from "../lib/dom.js";
import { duration, exact, moment, several } from "../lib/format.js";
import { icon } from "../lib/icons.js";
import { attempt, confirm, note, show, trouble } from "../parts/dialog.js";
import { empty, page, waiting } from "../parts/frame.js";
import { showSecret } from "../parts/keys.js";

/** @typedef {import("../parts/keys.js").Key} Key */

const DAY_S = 86_400;
/** The lifetimes on offer in days, as far as they are below the operator's maximum. */
const DAYS = [1, 7, 30, 90, 365];

const lifetime = (/** @type {number} */ seconds) => seconds === Infinity ? "No expiry" : seconds % DAY_S ? duration(seconds * 1000) : several(seconds / DAY_S, "day");

export async function keys() {
  const [head, wrong, body] = [el("div", { class: "acts" }), el("div", {}), el("div", { class: "stack" }, waiting())];
  page("keys", "Access keys", el("div", { class: "head" }, el("h1", {}, "Access keys"), head), wrong, body);
  const revoke = async (/** @type {string} */ id) => {
    if (!(await confirm(`Revoke ${id}?`, "Programs that use this key lose access within a second. This cannot be undone.", "Revoke", { danger: true }))) return;
    await attempt(wrong, async () => {
      await call("DELETE", "keys", { access_key: id });
      note(`${id} is revoked`);
    });
    await load();
  };
  const render = (/** @type {{keys: Key[], max_keys: number, max_lifetime_s: number | null}} */ { keys, max_keys, max_lifetime_s }) => {
    const full = keys.length >= max_keys;
    replace(head, !full && el("button", { type: "button", class: "primary", onclick: () => create(max_lifetime_s ?? Infinity, load) }, icon("plus"), "New key"));
    replace(body, hint("A key lets an S3 client act with your permissions. It stops working when it expires or when you leave the directory."),
      full && el("p", { class: "trouble", role: "note" }, `You can have at most ${max_keys} keys. Revoke one to create another.`),
      keys.length ? el("table", { class: "own-keys" }, el("thead", {}, el("tr", {}, column("Access key"), column("Expires"), el("td", {}))),
        el("tbody", {}, keys.map((key) => row(key, revoke)))) : empty("plus", "No access keys yet"));
  };
  const load = () => call("GET", "keys").then(render, (error) => replace(body, trouble(error)));
  await load();
}

/** @param {Key} key @param {(id: string) => void} revoke */
function row({ access_key, enabled, created, expires, policy }, revoke) {
  const expired = expires !== null && new Date(expires) <= new Date();
  const states = [expired && "expired", !enabled && "disabled", !!policy && "limited by a policy"];
  return el("tr", {},
    el("th", { scope: "row" }, el("code", {}, access_key), states.map((state) => state && el("span", { class: "badge care" }, state)), el("small", { title: exact(created) }, `Created: ${moment(created)}`)),
    el("td", { title: expires && exact(expires) }, expires ? moment(expires) : "Never"),
    el("td", { class: "number" }, el("button", { type: "button", class: "quiet", "aria-label": `Revoke ${access_key}`, onclick: () => revoke(access_key) }, "Revoke")));
}

/** @param {number} longest the longest lifetime, in seconds @param {() => void} done */
function create(longest, done) {
  const offered = [...DAYS.map((days) => days * DAY_S).filter((seconds) => seconds < longest), longest];
  const expires = el("select", { autofocus: true }, offered.map((seconds) => el("option", { value: seconds === Infinity ? "never" : `${seconds}s`, selected: seconds === Math.min(longest, 30 * DAY_S) }, lifetime(seconds))));
  const [wrong, go] = [el("div", {}), el("button", { class: "primary" }, "Create key")];
  const submit = (/** @type {Event} */ event) => {
    event.preventDefault();
    // A second click would create a second key.
    if (go.hasAttribute("aria-busy")) return;
    go.focus();
    attempt(wrong, async () => {
      const key = await call("POST", "keys", { expires: expires.value });
      dialog.close();
      showSecret(me().name, key);
    }).then(done);
  };
  const dialog = show("New access key", el("form", { onsubmit: submit }, el("label", {}, "Lifetime", expires), wrong, el("footer", {}, go)));
}
