/** @file A bucket's Object Lock and its default retention. */

import { missing, s3 } from "../lib/api.js";
import { choice, el, hint, replace } from "../lib/dom.js";
import { several } from "../lib/format.js";
import { put } from "../lib/s3.js";
import { attempt, confirm, note } from "./dialog.js";

const MODES = { "": "None", GOVERNANCE: "Governance", COMPLIANCE: "Compliance" };
const UNITS = { Days: "Days", Years: "Years" };

/** What a default retention means for new versions.
 * @param {string} mode @param {number} period @param {string} unit */
function effect(mode, period, unit) {
  if (!mode) return "New versions are locked only if a client asks for it.";
  const duration = several(period, unit === "Years" ? "year" : "day");
  return mode === "COMPLIANCE" ? `Nobody can delete a new version for ${duration}, not even with the root key.`
    : `For ${duration}, deleting a new version needs s3:BypassGovernanceRetention.`;
}

/** @param {HTMLElement} box @param {string} bucket */
export async function objectLock(box, bucket) {
  const named = { bucket, "object-lock": "" };
  const stored = (await s3("GET", named).catch(missing))?.xml;
  const storedPeriod = stored?.querySelector("Days, Years");

  const mode = choice(MODES, stored?.querySelector("Mode")?.textContent);
  const period = el("input", { type: "number", min: 1, max: 36_500, required: true, value: storedPeriod?.textContent ?? "30" });
  const unit = choice(UNITS, storedPeriod?.tagName);
  const periodFields = [el("label", {}, "Retention period", period), el("label", {}, "Unit", unit)];
  const showPeriod = () => {
    period.disabled = !mode.value;
    for (const field of periodFields) field.hidden = !mode.value;
  };
  mode.addEventListener("change", showPeriod);
  showPeriod();

  const wrong = el("div", {});
  const described = () => effect(mode.value, Number(period.value), unit.value);
  const save = async () => {
    const warning = stored ? "Existing versions keep their retention." : "Object Lock cannot be turned off again, and versioning can no longer be suspended.";
    const title = stored ? "Change the default retention?" : `Enable Object Lock for ${bucket}?`;
    const isPermanent = !stored || mode.value === "COMPLIANCE";
    if (isPermanent && !(await confirm(title, `${warning} ${described()}`, stored ? "Change" : "Enable", { danger: true, permanent: true }))) return;

    const rule = mode.value && `<Rule><DefaultRetention><Mode>${mode.value}</Mode><${unit.value}>${Number(period.value)}</${unit.value}></DefaultRetention></Rule>`;
    await put("PUT", named, `<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>${rule}</ObjectLockConfiguration>`);
    note("Object Lock saved");
    await objectLock(box, bucket);
  };
  const submit = (/** @type {Event} */ event) => {
    event.preventDefault();
    attempt(wrong, save);
  };

  replace(box, el("h2", {}, `Object Lock is ${stored ? "on" : "off"}`),
    hint(stored ? described() : "Object Lock protects versions from deletion. Enable versioning first."),
    el("form", { onsubmit: submit }, el("div", { class: "three" }, el("label", {}, "Default retention", mode), periodFields,
      el("button", {}, stored ? "Save retention" : "Enable Object Lock")), wrong));
}
