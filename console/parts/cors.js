/** @file A bucket's CORS rules. */

import { missing, s3 } from "../lib/api.js";
import { el, hint, replace } from "../lib/dom.js";
import { element, put, serialized } from "../lib/s3.js";
import { attempt } from "./dialog.js";
import { removable } from "./frame.js";

const METHODS = ["GET", "HEAD", "PUT", "POST", "DELETE"];

/** @param {Element} rule @param {string} name */
const valuesOf = (rule, name) => [...rule.getElementsByTagName(name)].map((value) => value.textContent).join(", ");

/** A rule in words.
 * @param {Element} rule */
function described(rule) {
  const labels = { AllowedHeader: "Allowed headers", ExposeHeader: "Exposed headers", MaxAgeSeconds: "Seconds in the browser's cache" };
  const details = Object.entries(labels).filter(([name]) => valuesOf(rule, name)).map(([name, label]) => `${label}: ${valuesOf(rule, name)}`);
  return [el("strong", {}, valuesOf(rule, "AllowedOrigin")), ` may send ${valuesOf(rule, "AllowedMethod")}`, details.length > 0 && hint(details.join(" · "))];
}

/** @param {HTMLElement} box @param {string} bucket */
export async function cors(box, bucket) {
  const named = { bucket, cors: "" };
  const read = async () => [...(await s3("GET", named).catch(missing))?.xml.getElementsByTagName("CORSRule") ?? []];
  const rules = await read();

  const wrong = el("div", {});
  // The rules are read again, so that a change by somebody else since the page was loaded is kept.
  const change = (/** @type {(rules: string[]) => string[]} */ edit) => attempt(wrong, async () => {
    const edited = edit((await read()).map(serialized));
    if (edited.length) await put("PUT", named, `<CORSConfiguration>${edited.join("")}</CORSConfiguration>`);
    else await s3("DELETE", named);
    await cors(box, bucket);
  });
  const row = (/** @type {Element} */ rule, /** @type {number} */ at) =>
    removable(described(rule), `Remove CORS rule ${at + 1}`, () => change((all) => all.filter((other) => other !== serialized(rule))));

  replace(box, el("h2", {}, "CORS"),
    rules.length ? el("ul", { class: "keys" }, rules.map(row)) : hint("No rules. Scripts of other websites cannot use this bucket."),
    el("details", {}, el("summary", {}, "New CORS rule"), ruleForm((rule) => change((all) => [...all, rule]))), wrong);
}

/** @param {(rule: string) => void} add takes the rule as XML */
function ruleForm(add) {
  const list = (/** @type {string} */ placeholder, required = false) => el("input", { placeholder, required, spellcheck: "false", autocapitalize: "off" });
  const origins = list("https://app.example.com", true);
  const allowed = list("none, or *");
  const exposed = list("none, or ETag");
  const seconds = el("input", { type: "number", min: 0, max: 86_400, placeholder: "browser's default" });
  const methods = METHODS.map((method) => el("input", { type: "checkbox", value: method, checked: method === "GET" }));

  const checked = () => methods.filter((method) => method.checked).map((method) => method.value);
  const requireMethod = () => methods[0].setCustomValidity(checked().length ? "" : "Select at least one method.");
  const submit = (/** @type {Event} */ event) => {
    event.preventDefault();
    const words = (/** @type {HTMLInputElement} */ input) => input.value.split(/[\s,]+/);
    // A browser sends its origin without the slash that a copied address ends with.
    const parts = { AllowedOrigin: words(origins).map((origin) => origin.replace(/\/$/, "")), AllowedMethod: checked(),
      AllowedHeader: words(allowed), ExposeHeader: words(exposed), MaxAgeSeconds: [seconds.value] };
    add(`<CORSRule>${Object.entries(parts).flatMap(([name, values]) => values.map((value) => element(name, value))).join("")}</CORSRule>`);
  };

  return el("form", { onsubmit: submit },
    el("label", {}, "Origins", origins, el("small", {}, "Separate several with commas. Policies still decide what a request may do.")),
    el("fieldset", { class: "inline", onchange: requireMethod }, el("legend", {}, "Methods"), methods.map((method) => el("label", { class: "check" }, method, method.value))),
    el("div", { class: "three" }, el("label", {}, "Allowed headers", allowed), el("label", {}, "Exposed headers", exposed), el("label", {}, "Max age in seconds", seconds),
      el("button", {}, "Add CORS rule")));
}
