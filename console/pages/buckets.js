/** @file The bucket list. Buckets that are not listed can be opened by name. */

import { call, me, s3, url } from "../lib/api.js";
import { column, el, replace } from "../lib/dom.js";
import { count, exact, moment, size } from "../lib/format.js";
import { icon } from "../lib/icons.js";
import { put } from "../lib/s3.js";
import { attempt, note, show, trouble } from "../parts/dialog.js";
import { empty, page, to, waiting } from "../parts/frame.js";

/** @typedef {{name: string, owner: string, created: string, versioning: string | null, role: string | null,
 *   usage: null | {objects: number, versions: number, bytes: number, quota_bytes: number | null}}} Bucket */

export async function buckets() {
  const table = el("div", {}, waiting());
  /** @type {Bucket[]} */
  let all = [];
  const draw = () => {
    const wanted = find.value.trim();
    const shown = all.filter(({ name }) => name.includes(wanted.split("/")[0]));
    if (shown.length) replace(table, list(shown));
    else if (wanted) replace(table, empty("search", "No matching buckets"), go(wanted));
    else replace(table, nothing());
  };
  const find = el("input", { type: "search", placeholder: "Find a bucket, or open bucket/folder", "aria-label": "Find a bucket, or open a folder by its name", oninput: draw });
  const open = (/** @type {Event} */ event) => {
    event.preventDefault();
    const wanted = find.value.trim();
    const only = all.filter(({ name }) => name.includes(wanted));
    if (wanted) location.hash = only.length === 1 ? to("browse", only[0].name) : way(wanted);
  };
  const make = el("button", { type: "button", class: "primary", onclick: () => create(() => buckets()) }, icon("plus"), "New bucket");
  page("buckets", "Buckets", el("div", { class: "head" }, el("h1", {}, "Buckets"), make), el("form", { class: "tools", onsubmit: open }, find), table);
  try {
    for (let after = /** @type {string | null} */ (""); after !== null;) {
      const listed = /** @type {{buckets: Bucket[], next: string | null} | Bucket[]} */ (await call("GET", url("buckets", { after })));
      // During an upgrade, an older gateway may respond with the whole list.
      all = Array.isArray(listed) ? listed : all.concat(listed.buckets);
      after = Array.isArray(listed) ? null : listed.next;
    }
    draw();
  } catch (error) {
    replace(table, trouble(error));
  }
}

/** @param {string} wanted */
function way(wanted) {
  const [bucket, ...path] = wanted.split("/");
  const folder = path.join("/");
  return to("browse", bucket, folder && !folder.endsWith("/") ? `${folder}/` : folder);
}

/** @param {string} wanted */
function go(wanted) {
  return el("p", { class: "center" }, el("a", { href: way(wanted), class: "button" }, `Open ${wanted}`));
}

function nothing() {
  const hint = me().kind === "root" ? "Create a bucket to start storing files." : "Create a bucket, or enter a bucket/folder path that you have access to.";
  return empty("bucket", "No buckets yet", el("p", {}, hint));
}

/** @param {Bucket[]} shown */
function list(shown) {
  const row = (/** @type {Bucket} */ { name, created, versioning, role, usage }) => el("tr", {},
    el("th", { scope: "row" }, el("a", { href: to("browse", name), class: "entry" }, icon("bucket"), el("span", {}, name)),
      versioning === "enabled" && el("span", { class: "badge" }, "versioned"), role && el("span", { class: "badge" }, role === "source" ? "replicated" : role)),
    el("td", { class: "number" }, usage ? count(usage.objects) : "?"),
    el("td", { class: "number" }, usage ? size(usage.bytes) : "?", usage?.quota_bytes ? quota(usage.bytes, usage.quota_bytes) : null),
    el("td", { class: "minor" }, el("time", { datetime: created, title: exact(created) }, moment(created))));
  return el("table", {},
    el("thead", {}, el("tr", {}, column("Name"), column("Objects", "number"),
      column("Size", "number"), column("Created", "minor"))),
    el("tbody", {}, shown.map(row)));
}

/** @param {number} used @param {number} of */
function quota(used, of) {
  return el("meter", { min: 0, max: of, high: 0.9 * of, optimum: 0, value: used, title: `of ${size(of)}`, "aria-label": `${size(used)} of ${size(of)}` });
}

/** @param {() => void} done */
function create(done) {
  const name = el("input", { required: true, minlength: 3, maxlength: 63, pattern: "[a-z0-9][a-z0-9.\\-]+[a-z0-9]", autofocus: true, spellcheck: "false", autocapitalize: "off" });
  const versions = el("input", { type: "checkbox" });
  const wrong = el("div", {});
  const go = el("button", { class: "primary" }, "Create bucket");
  const submit = async (/** @type {Event} */ event) => {
    event.preventDefault();
    go.focus();
    await attempt(wrong, async () => {
      const bucket = name.value;
      await s3("PUT", { bucket });
      if (versions.checked) await put("PUT", { bucket, versioning: "" }, "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>");
      dialog.close();
      note(`Bucket ${bucket} created`);
      done();
    });
  };
  const dialog = show("New bucket", el("form", { onsubmit: submit },
    el("label", {}, "Name", name, el("small", {}, "3 to 63 lowercase letters, digits, hyphens and dots.")),
    el("label", { class: "check" }, versions, el("span", {}, "Enable versioning", el("small", {}, "Deleted and overwritten objects are kept as noncurrent versions, which count as used storage."))),
    wrong, el("footer", {}, go)));
}
