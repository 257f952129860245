/** @file One object: preview, metadata and versions. */

import { Failure, address, s3 } from "../lib/api.js";
import { column, el, hint, replace } from "../lib/dom.js";
import { exact, moment, name, size } from "../lib/format.js";
import { icon } from "../lib/icons.js";
import { remove, versions } from "../lib/s3.js";
import { destroy, download, place, share } from "../parts/actions.js";
import { attempt, confirm, note, trouble } from "../parts/dialog.js";
import { empty, page, to, trail, waiting } from "../parts/frame.js";

/** Maximum size of a text preview, in bytes. */
const TEXT = 256 << 10;
const SSE = "x-amz-server-side-encryption";
const KMS_KEY = `${SSE}-aws-kms-key-id`;
/** The other settings of an SSE-KMS object, which a copy gets only if its request names them. */
const KMS_SETTINGS = [`${SSE}-context`, `${SSE}-bucket-key-enabled`];
const WRITTEN = /\.(txt|md|csv|tsv|log|json|jsonl|ndjson|xml|html?|svg|css|m?js|ts|py|rs|go|java|c|h|cpp|sh|ya?ml|toml|ini|conf|sql|rb|php)$/i;

/** @param {string} bucket @param {string} key @param {AbortSignal} left */
export async function object(bucket, key, left) {
  const folder = key.slice(0, key.replace(/\/$/, "").lastIndexOf("/") + 1);
  const [wrong, acts] = [el("div", {}), el("div", { class: "acts" })];
  const [view, facts, history] = [el("div", { class: "preview" }, waiting()), el("dl", { class: "facts" }), el("div", { class: "stack" })];
  page("buckets", name(key), el("div", { class: "head" }, trail(bucket, folder, name(key)), acts), wrong, el("div", { class: "split" }, view, facts), history);
  try {
    const [head, there] = await Promise.all([s3("HEAD", { bucket, key }, { signal: left }), place(bucket, folder)]);
    const back = () => {
      if (!left.aborted) location.hash = to("browse", bucket, folder);
    };
    replace(acts,
      el("button", { type: "button", class: "primary", onclick: () => attempt(wrong, () => download(bucket, key)) }, icon("download"), "Download"),
      el("button", { type: "button", onclick: () => share(bucket, key) }, icon("share"), "Share"),
      there.may.delete && el("button", { type: "button", class: "danger", onclick: () => destroy(bucket, { keys: [key], folders: [] }, there, back) }, icon("trash"), "Delete"));
    const bytes = Number(head.header("content-length"));
    const kind = head.header("x-holdfast-content-type") ?? "";
    replace(facts, known(head, bytes, kind));
    const looking = look(bucket, key, bytes, kind).catch(trouble).then((shown) => replace(view, shown));
    const old = there.versioning !== "off" && there.may.versions ? past(history, bucket, key, there) : null;
    await Promise.all([looking, old]);
  } catch (error) {
    if (left.aborted) return;
    replace(view, error instanceof Failure && error.status === 404
      ? empty("file", "Object not found", el("p", {}, el("a", { href: to("deleted", bucket, folder) }, "View deleted files")))
      : trouble(error));
  }
}

/** @param {import("../lib/api.js").Answer} head @param {number} bytes @param {string} kind */
function known(head, bytes, kind) {
  const modified = head.header("last-modified") ?? "";
  /** @type {[string, string | null][]} */
  const facts = [
    ["Size", `${size(bytes)}${bytes >= 1024 ? ` (${bytes.toLocaleString("en")} bytes)` : ""}`],
    ["Type", kind],
    ["Last modified", exact(modified)],
    ["ETag", (head.header("etag") ?? "").replace(/"/g, "")],
    ["Version", head.header("x-amz-version-id")],
    ["Encryption", head.header(SSE)],
    ["KMS key", head.header(KMS_KEY)],
    ["Locked until", head.header("x-amz-object-lock-retain-until-date")],
  ];
  return facts.filter(([, value]) => value).map(([label, value]) => el("div", {}, el("dt", {}, label), el("dd", {}, value)));
}

/** @param {string} bucket @param {string} key @param {number} bytes @param {string} kind @param {string} [version] */
async function look(bucket, key, bytes, kind, version) {
  const ending = /\.(png|jpe?g|gif|webp|avif|bmp|ico)$/i.test(key) ? "image" : /\.(mp3|ogg|oga|opus|wav|flac|aac|m4a)$/i.test(key) ? "audio" : /\.(mp4|m4v|webm|ogv|mov)$/i.test(key) ? "video" : "";
  const silent = !kind || kind.endsWith("/octet-stream");
  const family = silent ? ending : kind.split("/")[0];
  if (["image", "audio", "video"].includes(family) && !kind.includes("svg")) {
    const src = await address({ bucket, key, version, view: true });
    const none = () => replace(shown, empty("file", "Your browser cannot display this file"));
    const shown = el("div", {});
    if (family === "image") shown.append(el("img", { src, alt: name(key), onerror: none }));
    else shown.append(el(/** @type {"audio"} */ (family), { src, controls: true, preload: "metadata", onerror: none }));
    return shown;
  }
  if (!bytes) return empty("file", "This file is empty");
  if (!WRITTEN.test(key) && !/^text\/|json|xml|yaml|javascript|toml|sql|csv/.test(kind)) {
    return empty("file", "No preview", el("p", {}, "Download the file to view it."));
  }
  const answer = await s3("GET", { bucket, key, versionId: version }, { as: "arraybuffer", headers: { range: `bytes=0-${TEXT - 1}` } });
  const text = new TextDecoder().decode(answer.bytes);
  if (text.includes("\0")) return empty("file", "No preview", el("p", {}, "Download the file to view it."));
  return [el("pre", { tabindex: "0", "aria-label": `Content of ${name(key)}` }, text), bytes > TEXT && hint(`Showing the first ${size(TEXT)} of ${size(bytes)}.`)];
}

/** @param {HTMLElement} into @param {string} bucket @param {string} key @param {import("../parts/actions.js").Place} there */
async function past(into, bucket, key, there) {
  /** @type {{key?: string, id?: string} | undefined} */
  let after;
  const more = el("button", { type: "button", class: "wide" }, "Show more");
  const nextPage = async () => {
    const { found, next } = await versions(bucket, key, after);
    after = next;
    more.hidden = next?.key !== key;
    return found.filter((version) => version.key === key);
  };
  const own = await nextPage();
  if (own.length < 2) return;
  const wrong = el("div", {});
  const again = () => past(into, bucket, key, there);
  const revive = (/** @type {string} */ id) => attempt(wrong, async () => {
    const path = [bucket, ...key.split("/")].map(encodeURIComponent).join("/");
    // A copy would otherwise get the bucket's default encryption.
    const head = await s3("HEAD", { bucket, key, versionId: id }, { headers: { "x-holdfast-show-context": "true" } });
    const master = head.header(KMS_KEY);
    /** @type {Record<string, string>} */
    const headers = { "x-amz-copy-source": `/${path}?versionId=${encodeURIComponent(id)}` };
    for (const setting of KMS_SETTINGS) {
      const value = head.header(setting);
      if (value) headers[setting] = value;
    }
    const copy = (/** @type {string | null} */ under) => s3("PUT", { bucket, key }, { headers: under ? { ...headers, [SSE]: "aws:kms", [KMS_KEY]: under } : headers });
    try {
      await copy(master);
    } catch (error) {
      // Only the default key needs no permission, and HEAD does not say whether the version used it.
      const denied = master && error instanceof Failure && error.status === 403;
      if (!denied || !(await confirm("Use the default KMS key?", `The copy under ${master} was denied. Everyone who may read an object can use the default key.`, "Use default key"))) throw error;
      await copy("alias/aws/s3");
    }
    note("Version restored");
    dispatchEvent(new HashChangeEvent("hashchange"));
  });
  const drop = async (/** @type {string} */ id) => {
    if (!(await confirm("Permanently delete this version?", "You cannot undo this.", "Delete", { danger: true }))) return;
    await attempt(wrong, async () => {
      const { kept } = await remove(bucket, [{ key, id }]);
      if (kept.length) throw new Failure(kept[0].message, { code: kept[0].code });
      await again();
    });
  };
  const row = (/** @type {import("../lib/s3.js").Version} */ { id, latest, marker, size: bytes, modified }) => el("tr", {},
    el("th", { scope: "row" }, el("time", { datetime: modified, title: exact(modified) }, moment(modified)), latest && el("span", { class: "badge" }, "current")),
    el("td", { class: "number" }, marker ? "delete marker" : size(bytes)),
    el("td", {}, el("div", { class: "acts" },
      !marker && el("button", { type: "button", class: "quiet folds", title: "Download", "aria-label": "Download this version", onclick: () => attempt(wrong, () => download(bucket, key, id)) }, icon("download"), el("span", {}, "Download")),
      !marker && !latest && there.may.write && there.may.read_version && el("button", { type: "button", class: "quiet folds", title: "Make current", onclick: () => revive(id) }, icon("undo"), el("span", {}, "Make current")),
      !latest && there.may.delete_version && el("button", { type: "button", class: "quiet icon-only", "aria-label": "Delete this version", title: "Delete this version", onclick: () => drop(id) }, icon("trash")))));
  const rows = el("tbody", {}, own.map(row));
  more.addEventListener("click", () => attempt(wrong, async () => rows.append(...(await nextPage()).map(row))));
  replace(into, el("h2", {}, "Versions"), wrong, el("table", {},
    el("thead", {}, el("tr", {}, column("Last modified"), column("Size", "number"), el("td", {}))), rows), more);
}
