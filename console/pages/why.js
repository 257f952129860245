/** @file Finds the policy statement that decides a request, by request ID or by principal, action and resource. */

import { call, me, url } from "../lib/api.js";
import { el, hint, replace } from "../lib/dom.js";
import { exact } from "../lib/format.js";
import { icon } from "../lib/icons.js";
import { attempt, trouble } from "../parts/dialog.js";
import { empty, to, waiting } from "../parts/frame.js";
import { caller, tab } from "./activity.js";

/** Lookups of a request ID, one second apart. Other gateways' records arrive within a second. */
const LOOKS = 3;

/** @param {string} request a request's id, or nothing @param {string} _ @param {AbortSignal} left */
export async function why(request, _, left) {
  const body = el("div", { class: "stack" }, request ? waiting() : null);
  const id = el("input", { value: request, required: true, placeholder: "Request ID from an error message", "aria-label": "Request ID", spellcheck: "false" });
  const submit = (/** @type {Event} */ event) => {
    event.preventDefault();
    location.hash = to("why", id.value.trim());
  };
  tab("why", el("form", { class: "tools", onsubmit: submit }, id, el("button", {}, "Look up")), body, ask());
  if (request) replace(body, await lookUp(request, left).catch(trouble));
}

/** @param {string} request @param {AbortSignal} left */
async function lookUp(request, left) {
  for (let look = 0; look < LOOKS && !left.aborted; look++) {
    if (look) await new Promise((resolve) => setTimeout(resolve, 1000));
    const { records } = await call("GET", url("activity", { request }));
    if (records.length) return [await Promise.all(records.slice(0, 5).map(explained)), records.length > 5 && hint(`Showing 5 of ${records.length} records of this request.`)];
  }
  return empty("search", "No denied request with this ID", el("p", {}, "The request failed for another reason, was made by another user, or is too old."));
}

/** @param {import("./activity.js").Line} line */
async function explained({ time_ms, who, what, resource, result, code, why, needed, source, access_key, gateway }) {
  const facts = { Principal: caller(who), Time: exact(time_ms), "Source IP": source, Gateway: gateway, Result: code ?? result };
  const asker = who.includes(":assumed-role/") ? { role: caller(who) } : holder(access_key, who.includes(":user/") ? caller(who) : undefined);
  return el("section", { class: "card" }, el("h2", {}, `${what} ${resource}`),
    el("dl", { class: "facts line" }, Object.entries(facts).map(([label, value]) => value && el("div", {}, el("dt", {}, label), el("dd", {}, value)))),
    needed ? await decided({ ...asker, ...needed, facts: source && { "aws:SourceIp": source } }, why).catch((error) => [el("p", {}, why), trouble(error)]) : why && el("p", {}, why));
}

/** The key of a directory user's session is not stored, so the user stands for it.
 * @param {string | null | undefined} key @param {string | undefined} user */
const holder = (key, user) => user && /^ASIA.{16}$/.test(key ?? "") ? { user } : { key };

/** Evaluates the request against the current policies.
 * @param {{action: string, resource: string, [more: string]: unknown}} asked @param {string} [then] what the audit log says */
async function decided(asked, then) {
  const { decision, why, policies, statement } = await call("POST", "explain", asked);
  const allowed = decision === "allowed";
  const verdict = allowed ? "Allowed" : "Denied";
  return [then && !then.endsWith(why) && [el("p", {}, then), el("h3", {}, "Result under the current policies, without the request's headers and parameters")],
    el("div", { class: allowed ? "health" : "health unavailable" }, icon(allowed ? "check" : "warning"), el("div", {},
      el("strong", {}, why.startsWith(decision) ? verdict + why.slice(decision.length) : `${verdict}: ${why}`),
      hint(`${asked.action} on ${asked.resource} · policies: ${policies.join(", ") || "none"}`))),
    statement && el("pre", { tabindex: "0", "aria-label": "Deciding statement" }, JSON.stringify(statement, null, 2))];
}

/** The policy simulator form. */
function ask() {
  const user = me();
  const who = el("input", { value: user.kind === "role" ? `role/${user.name}` : holder(user.access_key, user.name).key ?? `user/${user.name}`, placeholder: "anonymous", readonly: !user.may_read_cluster, spellcheck: "false" });
  const action = el("input", { value: "s3:GetObject", required: true, spellcheck: "false" });
  const resource = el("input", { placeholder: "bucket/key", required: true, spellcheck: "false" });
  const answer = el("div", { class: "stack" });
  const submit = (/** @type {Event} */ event) => {
    event.preventDefault();
    const asker = /^(role|user)\//.test(who.value) ? { [who.value.slice(0, 4)]: who.value.slice(5) } : { key: who.value || undefined };
    attempt(answer, async () => replace(answer, await decided({ ...asker, action: action.value, resource: resource.value })));
  };
  return el("section", { class: "card" }, el("h2", {}, "Policy simulator"), el("form", { onsubmit: submit }, el("div", { class: "three" },
    el("label", {}, "Access key, user/NAME or role/NAME", who), el("label", {}, "Action", action), el("label", {}, "Bucket or object", resource), el("button", {}, "Explain")), answer));
}
