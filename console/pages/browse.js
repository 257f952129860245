/** @file The object browser for one folder. */

import { Failure, me } from "../lib/api.js";
import { column, el, replace } from "../lib/dom.js";
import { exact, moment, name, several, size } from "../lib/format.js";
import { icon } from "../lib/icons.js";
import { list } from "../lib/s3.js";
import { destroy, download, place, share } from "../parts/actions.js";
import { attempt, show, trouble } from "../parts/dialog.js";
import { dropped, picked } from "../parts/files.js";
import { empty, page, to, trail, waiting } from "../parts/frame.js";
import { readOnly } from "../parts/replication.js";
import { unfinished } from "../parts/unfinished.js";
import { uploads } from "../parts/uploads.js";

/** @param {string} bucket @param {string} prefix @param {AbortSignal} left */
export async function browse(bucket, prefix, left) {
  /** @type {import("../parts/actions.js").Place | null} */
  let there = null;
  /** @type {Set<string>} */
  const chosen = new Set();
  const wrong = el("div", {});
  const body = el("div", { class: "stack" }, waiting());
  const begun = el("section", { class: "card", hidden: true });
  const links = el("div", { class: "acts links" });
  const tools = el("div", { class: "tools" });
  const find = el("input", { type: "search", placeholder: "Filter by prefix…", "aria-label": "Filter by prefix", oninput: () => {
    clearTimeout(typing);
    typing = setTimeout(load, 250);
  } });
  let typing = 0;
  let turn = 0;

  /** @param {{key: string, file: File}[]} files */
  const take = (files) => {
    if (files.length) uploads.add(bucket, files.map(({ key, file }) => ({ key: prefix + key, file })));
  };

  const zip = (/** @type {string} */ folder) => attempt(wrong, () => download(bucket, folder, undefined, true));

  function toolbar() {
    const may = there?.may;
    if (chosen.size) {
      const names = [...chosen];
      const [keys, folders] = [names.filter((name) => !name.endsWith("/")), names.filter((name) => name.endsWith("/"))];
      const one = keys.length === 1 && !folders.length ? keys[0] : null;
      replace(tools, el("strong", { role: "status" }, `${several(names.length, "item")} selected`),
        one && el("button", { type: "button", onclick: () => attempt(wrong, () => download(bucket, one)) }, icon("download"), "Download"),
        one && el("button", { type: "button", onclick: () => share(bucket, one) }, icon("share"), "Share"),
        may?.delete && there && el("button", { type: "button", class: "danger", onclick: () => there && destroy(bucket, { keys, folders }, there, load) }, icon("trash"), "Delete"),
        el("button", { type: "button", class: "quiet", onclick: () => {
          chosen.clear();
          for (const box of body.querySelectorAll("input")) box.checked = false;
          toolbar();
        } }, "Clear selection"));
      return;
    }
    const upload = may?.write && [
      el("button", { type: "button", class: "primary", onclick: async () => take(await picked(false)) }, icon("upload"), "Upload files"),
      el("button", { type: "button", onclick: async () => take(await picked(true)) }, icon("folder"), "Upload a folder"),
      el("button", { type: "button", onclick: () => folder() }, icon("plus"), "New folder"),
    ];
    const typed = document.activeElement === find;
    replace(tools, upload || null, find);
    if (typed) find.focus();
    replace(links, may?.read && may.list && el("button", { type: "button", class: "quiet", title: "Download this folder as a zip", onclick: () => zip(prefix) }, icon("download"), "Zip"),
      may?.versions && el("a", { class: "button quiet", href: to("deleted", bucket, prefix) }, icon("undo"), "Deleted files"),
      me().may_read_cluster && el("a", { class: "button quiet", href: to("history", bucket, prefix) }, icon("clock"), "History"),
      !prefix && may?.configure && el("a", { class: "button quiet", href: to("settings", bucket) }, icon("sliders"), "Settings"));
  }

  function folder() {
    const called = el("input", { required: true, autofocus: true });
    const submit = (/** @type {Event} */ event) => {
      event.preventDefault();
      dialog.close();
      location.hash = to("browse", bucket, `${prefix}${called.value.replace(/^\/+|\/+$/g, "")}/`);
    };
    const dialog = show("New folder", el("form", { onsubmit: submit },
      el("label", {}, "Name", called, el("small", {}, "The folder is created when you upload the first file into it.")),
      el("footer", {}, el("button", { class: "primary" }, "Open folder"))));
  }

  /** @param {string} key @param {Node[]} cells @param {string} href @param {Parameters<typeof icon>[0]} picture @param {string} [facts] */
  const row = (key, cells, href, picture, facts) => el("tr", {},
    el("td", { class: "pick" }, el("input", { type: "checkbox", "aria-label": `Select ${name(key)}`, checked: chosen.has(key), onchange: (/** @type {Event} */ event) => {
      if (/** @type {HTMLInputElement} */ (event.target).checked) chosen.add(key);
      else chosen.delete(key);
      toolbar();
    } })),
    el("th", { scope: "row" }, el("a", { href, class: "entry", title: name(key) }, icon(picture), el("span", {}, name(key) || "/")), facts && el("small", { class: "narrow" }, facts)), cells);

  /** @param {import("../lib/s3.js").Found} found */
  const file = ({ key, size: bytes, modified }) => row(key, [
    el("td", { class: "number" }, size(bytes)),
    el("td", { class: "minor" }, el("time", { datetime: modified, title: exact(modified) }, moment(modified))),
    el("td", {}, el("div", { class: "acts" },
      el("button", { type: "button", class: "quiet folds", "aria-label": `Share ${name(key)}`, title: "Share", onclick: () => share(bucket, key) }, icon("share"), el("span", {}, "Share")),
      el("button", { type: "button", class: "quiet icon-only", "aria-label": `Download ${name(key)}`, title: "Download", onclick: () => attempt(wrong, () => download(bucket, key)) }, icon("download")))),
  ], to("object", bucket, key), "file", `${size(bytes)} · ${moment(modified)}`);

  /** @param {string} key */
  const inner = (key) => row(key, [el("td", { class: "number" }), el("td", { class: "minor" }), el("td", {}, el("div", { class: "acts" },
    el("button", { type: "button", class: "quiet icon-only", "aria-label": `Download ${name(key)} as zip`, title: "Download as zip", onclick: () => zip(key) }, icon("download"))))], to("browse", bucket, key), "folder");

  /** Renders one screenful of rows immediately, and the rest in the background.
   * @param {HTMLElement} into @param {Awaited<ReturnType<typeof list>>} found */
  const fill = (into, { folders, objects }) => {
    const makers = [...folders.map((key) => () => inner(key)), ...objects.filter(({ key }) => key !== prefix).map((one) => () => file(one))];
    const some = (/** @type {number} */ count) => {
      into.append(...makers.splice(0, count).map((make) => make()));
      if (makers.length && !left.aborted) setTimeout(() => into.isConnected && some(100));
    };
    some(40);
  };

  async function load() {
    const mine = ++turn;
    try {
      const found = await list(bucket, prefix + find.value, { signal: left });
      if (mine !== turn) return;
      chosen.clear();
      toolbar();
      rights.then(() => there?.may.uploads && !uploads.open() ? unfinished(begun, bucket, prefix) : undefined).catch((error) => replace(wrong, trouble(error)));
      const rest = el("tbody", {});
      fill(rest, found);
      if (!rest.childElementCount) {
        await rights;
        const hint = there?.may.write ? "Drop files here, or use the buttons above." : "This folder has no files that you can list.";
        replace(body, find.value ? empty("search", `No names start with ${find.value}`) : empty("folder", "Nothing here yet", el("p", {}, hint)));
        return;
      }
      const more = el("button", { type: "button", class: "wide" }, "Show more");
      let next = found.next;
      more.hidden = !next;
      more.addEventListener("click", () => attempt(wrong, async () => {
        const further = await list(bucket, prefix + find.value, { token: next, signal: left });
        fill(rest, further);
        next = further.next;
        more.hidden = !next;
      }));
      replace(body, el("table", { class: "files" }, el("thead", {}, el("tr", {}, el("td", { class: "pick" }), column("Name"),
        column("Size", "number"), column("Last modified", "minor"), el("td", {}))), rest), more);
    } catch (error) {
      if (mine !== turn || left.aborted) return;
      const lost = error instanceof Failure && error.code === "NoSuchBucket";
      replace(body, lost ? empty("bucket", `The bucket ${bucket} does not exist`) : trouble(error));
    }
  }

  // Load permissions in parallel, so that the rows do not wait for them.
  const rights = place(bucket, prefix).then((found) => {
    there = found;
    const notice = readOnly(found.role);
    if (notice) tools.before(notice);
    toolbar();
  }, (error) => left.aborted || replace(wrong, trouble(error)));
  page("buckets", name(prefix) || bucket, el("div", { class: "head" }, trail(bucket, prefix), links), tools, wrong, body, begun);
  toolbar();
  dropped(left, (files) => there?.may.write && take(files));
  addEventListener("uploaded", (event) => /** @type {CustomEvent} */ (event).detail === bucket && load(), { signal: left });
  await Promise.all([load(), rights]);
}
