/** @file The audit log of all gateways, and the live requests of one gateway. */

import { call, follow, me, url } from "../lib/api.js";
import { el, replace } from "../lib/dom.js";
import { exact, moment } from "../lib/format.js";
import { attempt, trouble } from "../parts/dialog.js";
import { empty, page, to, waiting } from "../parts/frame.js";

/** @typedef {{time_ms: number, who: string, access_key?: string, what: string, resource: string, result: string, code?: string, why?: string,
 *   needed?: {action: string, resource: string}, source?: string, request_id: string, gateway: string}} Line */

const TABS = { activity: "Audit log", why: "Why denied", live: "Live requests" };
/** Number of live requests shown. */
const LIVE = 50;

/** Shows one of these pages.
 * @param {keyof typeof TABS} shown @param {import("../lib/dom.js").Children[]} children */
export function tab(shown, ...children) {
  const tabs = Object.entries(TABS).filter(([id]) => id !== "live" || me().may_read_cluster);
  page("activity", TABS[shown], el("div", { class: "head" }, el("h1", {}, me().may_read_cluster ? "Activity" : "Your activity")),
    el("nav", { class: "tabs", "aria-label": "Sections" }, tabs.map(([id, label]) => el("a", { href: to(id), "aria-current": id === shown && "page" }, label))), children);
}

/** The name in an ARN. */
export const caller = (/** @type {string} */ arn) => arn.replace(/^arn:(?:[^:]*:){4}(user\/(.*\/)?|assumed-role\/)?/, "");

export async function activity() {
  const body = el("div", { class: "stack" });
  const refused = el("input", { type: "checkbox", onchange: () => load() });
  const load = () => attempt(body, async () => {
    replace(body, waiting());
    const { records, everywhere, more } = await call("GET", url("activity", { refused: refused.checked ? "" : undefined }));
    replace(body, !everywhere && el("p", { class: "trouble" }, "No storage node is responding, so only this gateway's records are shown."),
      records.length ? el("ul", { class: "lines" }, records.map(entry)) : empty("check", refused.checked ? "No recent denied requests" : "No recent changes or denied requests"),
      more && el("p", { class: "hint" }, "This is a selection of recent records. The audit log of each gateway has the others."));
  });
  tab("activity", el("div", { class: "head" }, el("label", { class: "check" }, refused, el("span", {}, "Denied only")), el("button", { type: "button", onclick: load }, "Refresh")), body);
  await load();
}

/** @param {Line} line */
function entry({ time_ms, who, what, resource, result, request_id }) {
  return el("li", {}, el("a", { href: to("why", request_id) }, el("time", { title: exact(time_ms) }, moment(time_ms)),
    el("span", {}, el("strong", {}, what), ` ${resource}`, result !== "done" && el("span", { class: "badge bad" }, result)), el("small", {}, caller(who))));
}

/** @param {string} _ @param {string} __ @param {AbortSignal} left */
export async function live(_, __, left) {
  const [rows, state, body] = [el("tbody", {}), el("div", { role: "status" }), el("div", {}, waiting())];
  const paused = el("input", { type: "checkbox" });
  const head = el("div", { class: "head" }, state, el("label", { class: "check" }, paused, el("span", {}, "Pause")));
  const table = el("table", { class: "live" }, el("thead", {}, el("tr", {}, el("th", {}, "Status"), el("th", {}, "Request"), el("th", { class: "number" }, "Time"))), rows);
  const take = (/** @type {any} */ { status, operation, path, duration_us }) => {
    if (paused.checked || !status) return;
    if (!table.isConnected) replace(body, table);
    rows.prepend(el("tr", {}, el("td", {}, el("i", { class: status < 400 ? "dot" : "dot failed" }), ` ${status}`),
      el("td", { title: path }, operation, " ", el("small", {}, path)), el("td", { class: "number" }, `${(duration_us / 1000).toFixed(1)} ms`)));
    while (rows.childElementCount > LIVE) rows.lastElementChild?.remove();
  };
  tab("live", head, body);
  await follow("v1/trace", left, take, (gateway) => {
    replace(state, "Gateway ", el("strong", {}, gateway));
    replace(body, empty("search", "Waiting for requests"));
  }).then(() => replace(state, "The gateway has stopped"), (error) => {
    head.remove();
    replace(body, trouble(error));
  });
}
