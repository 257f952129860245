/** @file Collects files from the file picker or from drag and drop, with their folder paths. */

import { el } from "../lib/dom.js";

/** @typedef {{key: string, file: File}} Given */

/** Opens the picker for files or a folder.
 * @param {boolean} folder @returns {Promise<Given[]>} */
export function picked(folder) {
  return new Promise((resolve) => {
    const input = el("input", { type: "file", multiple: true, webkitdirectory: folder, class: "unseen", "aria-hidden": "true" });
    const done = () => {
      resolve([...(input.files ?? [])].map((file) => ({ key: file.webkitRelativePath || file.name, file })));
      input.remove();
    };
    input.addEventListener("change", done);
    input.addEventListener("cancel", done);
    document.body.append(input);
    input.click();
  });
}

/** @param {FileSystemEntry} entry @param {string} path @returns {Promise<Given[]>} */
async function within(entry, path) {
  const key = path + entry.name;
  if (entry.isFile) {
    const file = await new Promise((resolve, reject) => /** @type {FileSystemFileEntry} */ (entry).file(resolve, reject));
    return [{ key, file }];
  }
  const reader = /** @type {FileSystemDirectoryEntry} */ (entry).createReader();
  /** @type {Given[]} */
  const found = [];
  for (;;) {
    // Entries arrive in batches of 100; an empty batch marks the end.
    const some = await new Promise((/** @type {(entries: FileSystemEntry[]) => void} */ resolve, reject) => reader.readEntries(resolve, reject));
    if (!some.length) return found;
    for (const inner of some) found.push(...(await within(inner, `${key}/`)));
  }
}

/** Accepts dropped files until the page is left.
 * @param {AbortSignal} left @param {(files: Given[]) => void} take */
export function dropped(left, take) {
  let inside = 0;
  const mark = (/** @type {number} */ step) => {
    inside = Math.max(0, inside + step);
    document.body.classList.toggle("dropping", inside > 0);
  };
  const files = (/** @type {DragEvent} */ event) => event.dataTransfer?.types.includes("Files");
  const on = (/** @type {"dragenter" | "dragover" | "dragleave" | "drop"} */ name, /** @type {(event: DragEvent) => void} */ act) =>
    document.body.addEventListener(name, (event) => {
      if (!files(event)) return;
      event.preventDefault();
      act(event);
    }, { signal: left });
  on("dragenter", () => mark(1));
  on("dragleave", () => mark(-1));
  on("dragover", () => {});
  on("drop", async (event) => {
    mark(-inside);
    // The item list is invalid after the first `await`.
    const entries = [...(event.dataTransfer?.items ?? [])].map((item) => item.webkitGetAsEntry());
    const all = await Promise.all(entries.map((entry) => (entry ? within(entry, "") : [])));
    take(all.flat());
  });
  left.addEventListener("abort", () => document.body.classList.remove("dropping"));
}
