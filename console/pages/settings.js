/** @file Bucket settings, with one card for each. */

import { call, me, missing, s3 } from "../lib/api.js";
import { el, hint, replace } from "../lib/dom.js";
import { count, exact, several, size } from "../lib/format.js";
import { icon } from "../lib/icons.js";
import { preview } from "../lib/preview.js";
import { escaped, put, serialized } from "../lib/s3.js";
import { cors } from "../parts/cors.js";
import { attempt, confirm, note, trouble } from "../parts/dialog.js";
import { encryption } from "../parts/encryption.js";
import { events } from "../parts/events.js";
import { page, removable, to, trail } from "../parts/frame.js";
import { objectLock } from "../parts/lock.js";
import { grant } from "../parts/policy.js";
import { readers } from "../parts/readers.js";
import { replication } from "../parts/replication.js";
import { tags } from "../parts/tags.js";
import { website } from "../parts/website.js";

/** @typedef {{id: string, enabled?: boolean, prefix?: string, tags?: Record<string, string>, larger_than?: number, smaller_than?: number,
 *   expire_days?: number, expire_at?: string, expired_markers?: boolean, noncurrent_days?: number, noncurrent_keep?: number, abort_uploads_days?: number}} Rule */

/** @param {string} bucket @param {string} _ @param {AbortSignal} left */
export async function settings(bucket, _, left) {
  const cards = {
    Versioning: versions,
    "Object Lock": objectLock,
    "Default encryption": encryption,
    "Usage and quota": quota,
    "Lifecycle rules": lifecycle,
    Tags: tags,
    "Event notifications": events,
    Replication: replication,
    CORS: cors,
    Website: website,
    Access: policy,
    ...(me().may_read_cluster ? { Readers: readers } : {}),
  };
  const parts = Object.entries(cards).map(([title, part]) => ({ title, part, box: el("section", { class: "card" }) }));
  page("buckets", `Settings of ${bucket}`, el("div", { class: "head" }, trail(bucket, "", "Settings")), parts.map(({ box }) => box), removal(bucket));
  const own = `v1/buckets/${encodeURIComponent(bucket)}`;
  await Promise.all(parts.map(({ title, part, box }) => part(box, bucket, own).catch((/** @type {unknown} */ error) => left.aborted || replace(box, el("h2", {}, title), trouble(error)))));
}

/** @param {HTMLElement} box @param {string} bucket */
async function versions(box, bucket) {
  const { xml } = await s3("GET", { bucket, versioning: "" });
  const state = xml.getElementsByTagName("Status")[0]?.textContent;
  const wrong = el("div", {});
  const set = (/** @type {string} */ status) => attempt(wrong, async () => {
    await put("PUT", { bucket, versioning: "" }, `<VersioningConfiguration><Status>${status}</Status></VersioningConfiguration>`);
    await versions(box, bucket);
  });
  const on = state === "Enabled";
  const about = on ? "Deleted and overwritten objects are kept as noncurrent versions, which count as used storage."
    : state ? "Versioning is suspended. Existing versions are kept, but no new ones are created." : "Deleted and overwritten objects can be restored only for a limited time.";
  replace(box, el("header", {}, el("h2", {}, on ? "Versioning is on" : "Versioning is off"), el("button", { type: "button", onclick: () => set(on ? "Suspended" : "Enabled") }, on ? "Suspend versioning" : "Enable versioning")),
    hint(about), wrong);
}

/** @param {HTMLElement} box @param {string} bucket @param {string} own */
async function quota(box, bucket, own) {
  const [usage] = await call("GET", `${own}/usage`);
  const wrong = el("div", {});
  const [bytes, objects] = [usage.quota_bytes, usage.quota_objects];
  const most = el("input", { value: bytes ? size(bytes).replace(" ", "") : "", placeholder: "no limit, or 100GiB", spellcheck: "false" });
  const many = el("input", { value: objects ?? "", placeholder: "no limit", inputmode: "numeric" });
  const submit = (/** @type {Event} */ event) => {
    event.preventDefault();
    attempt(wrong, async () => {
      await call("PUT", `${own}/quota`, { bytes: most.value.trim() || "none", objects: many.value.trim() || "none" });
      note("Quota saved");
      await quota(box, bucket, own);
    });
  };
  const used = `${size(usage.bytes + usage.part_bytes)} in ${several(usage.objects, "object")}${usage.versions ? ` and ${several(usage.versions, "noncurrent version")}` : ""}${usage.uploads ? `; ${several(usage.uploads, "incomplete upload")}` : ""}.`;
  replace(box, el("h2", {}, "Usage and quota"), el("p", {}, used), me().may_change_cluster
    ? el("form", { onsubmit: submit }, el("div", { class: "three" }, el("label", {}, "Size limit", most), el("label", {}, "Object limit", many), el("button", {}, "Set quota")), wrong)
    : (bytes || objects) && hint(`Quota: ${[bytes && size(bytes), objects && several(objects, "object")].filter(Boolean).join(" and ")}.`));
}

/** A rule in words.
 * @param {Rule} rule */
function told(rule) {
  const days = (/** @type {number} */ number) => several(number, "day");
  const where = rule.prefix ? `in ${rule.prefix}` : "in the whole bucket";
  const what = [
    rule.expire_days && `objects expire ${days(rule.expire_days)} after creation`,
    rule.expire_at && `objects expire on ${exact(rule.expire_at)}`,
    rule.noncurrent_days === 0 && `noncurrent versions expire except the newest ${count(rule.noncurrent_keep ?? 0)}`,
    rule.noncurrent_days && `noncurrent versions expire ${days(rule.noncurrent_days)} after being replaced${rule.noncurrent_keep ? `, except the newest ${count(rule.noncurrent_keep)}` : ""}`,
    rule.expired_markers && "expired delete markers are removed",
    rule.abort_uploads_days && `incomplete uploads are aborted after ${days(rule.abort_uploads_days)}`,
  ].filter(Boolean).join("; ");
  const also = rule.tags || rule.larger_than || rule.smaller_than ? " (filtered by tags or size)" : "";
  return `${where[0].toUpperCase()}${where.slice(1)}: ${what}${also}${rule.enabled === false ? " (disabled)" : ""}`;
}

/** @param {HTMLElement} box @param {string} bucket @param {string} own */
async function lifecycle(box, bucket, own) {
  const { rules } = /** @type {{rules: Rule[]}} */ (await call("GET", `${own}/lifecycle`));
  const wrong = el("div", {});
  const [prefix, days] = [el("input", { placeholder: "all, or folder/", spellcheck: "false" }), el("input", { type: "number", min: 1, max: 36_500, value: "30", required: true })];
  const what = el("select", {}, el("option", { value: "objects" }, "Delete objects"), el("option", { value: "versions" }, "Delete noncurrent versions"), el("option", { value: "uploads" }, "Abort incomplete uploads"));
  // Keep existing rules as XML, because the form supports only some rule options.
  const change = async (/** @type {(rule: Element) => boolean} */ stays, /** @type {string} */ more) => {
    const stored = await s3("GET", { bucket, lifecycle: "" }).catch(missing);
    const there = stored ? [...stored.xml.getElementsByTagName("Rule")] : [];
    const all = there.filter(stays).map(serialized).join("") + more;
    if (all) await put("PUT", { bucket, lifecycle: "" }, `<LifecycleConfiguration xmlns="http://s3.amazonaws.com/doc/2006-03-01/">${all}</LifecycleConfiguration>`);
    else await s3("DELETE", { bucket, lifecycle: "" });
    await lifecycle(box, bucket, own);
  };
  const remove = (/** @type {string} */ id) => attempt(wrong, () => change((rule) => rule.getElementsByTagName("ID")[0]?.textContent !== id, ""));
  const submit = (/** @type {Event} */ event) => {
    event.preventDefault();
    attempt(wrong, async () => {
      const [kind, number, folder] = [what.value, Number(days.value), prefix.value.trim()];
      if (kind !== "uploads" && !(await sure(bucket, folder, /** @type {"objects" | "versions"} */ (kind), number))) return;
      const action = {
        objects: `<Expiration><Days>${number}</Days></Expiration>`,
        versions: `<NoncurrentVersionExpiration><NoncurrentDays>${number}</NoncurrentDays></NoncurrentVersionExpiration>`,
        uploads: `<AbortIncompleteMultipartUpload><DaysAfterInitiation>${number}</DaysAfterInitiation></AbortIncompleteMultipartUpload>`,
      }[kind];
      const id = `${kind}-${Date.now().toString(36)}`;
      await change(() => true, `<Rule><ID>${id}</ID><Filter><Prefix>${escaped(folder)}</Prefix></Filter><Status>Enabled</Status>${action}</Rule>`);
    });
  };
  replace(box, el("h2", {}, "Lifecycle rules"),
    rules.length ? el("ul", { class: "keys" }, rules.map((rule) => removable(told(rule), `Remove the rule ${rule.id}`, () => remove(rule.id)))) : hint("No rules. Objects never expire."),
    el("form", { onsubmit: submit }, el("div", { class: "three" }, el("label", {}, "Action", what), el("label", {}, "Prefix", prefix), el("label", {}, "Days", days), el("button", {}, "Add rule")), wrong),
    rules.length > 0 && el("details", {}, el("summary", {}, "As JSON"), el("pre", { tabindex: "0" }, JSON.stringify(rules, null, 2))));
}

/** Previews what a rule would delete, and asks for confirmation.
 * @param {string} bucket @param {string} prefix @param {"objects" | "versions"} kind @param {number} days */
async function sure(bucket, prefix, kind, days) {
  const { count: number, bytes, first, whole, seen } = await preview(bucket, prefix, kind, days);
  const what = several(number, kind === "objects" ? "object" : "noncurrent version");
  const text = number ? `${whole ? "" : "At least "}${what} (${size(bytes)}) would be deleted within a day, including ${first}.`
    : "No objects match this rule yet.";
  return confirm("Add this rule?", [text, !whole && ` Only the first ${count(seen)} keys were checked.`], "Add rule", { danger: number > 0 });
}

/** @param {HTMLElement} box @param {string} bucket @param {string} own */
async function policy(box, bucket, own) {
  const stored = await s3("GET", { bucket, policy: "" }, { as: "text" }).catch(missing);
  const text = stored ? JSON.stringify(JSON.parse(stored.text), null, 2) : "";
  const area = el("textarea", { rows: 9, value: text, spellcheck: "false", placeholder: "No bucket policy. The owner has access, as do users and roles whose policies allow it." });
  const wrong = el("div", {});
  const submit = (/** @type {Event} */ event) => {
    event.preventDefault();
    attempt(wrong, async () => {
      if (area.value.trim()) await put("PUT", { bucket, policy: "" }, area.value, { "content-type": "application/json" });
      else await s3("DELETE", { bucket, policy: "" });
      note("Policy saved");
      // The website's warning and the list of readers depend on the policy.
      if (me().may_read_cluster) readers(/** @type {HTMLElement} */ (box.nextElementSibling), bucket, own);
      await Promise.all([policy(box, bucket, own), website(/** @type {HTMLElement} */ (box.previousElementSibling), bucket).catch(() => {})]);
    });
  };
  replace(box, el("h2", {}, "Access"), el("div", { class: "beside" }, grant(bucket, area), el("form", { onsubmit: submit }, el("label", {}, "Bucket policy", area), wrong, el("div", {}, el("button", { class: "primary" }, "Save policy")))));
}

/** @param {string} bucket */
function removal(bucket) {
  const wrong = el("div", {});
  const remove = async () => {
    if (!(await confirm(`Delete the bucket ${bucket}?`, "The bucket must be empty.", "Delete", { danger: true }))) return;
    await attempt(wrong, async () => {
      await s3("DELETE", { bucket });
      location.hash = to("buckets");
    });
  };
  return [wrong, el("div", {}, el("button", { type: "button", class: "danger", onclick: remove }, icon("trash"), "Delete bucket"))];
}
