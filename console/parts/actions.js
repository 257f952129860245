/** @file Object actions shared by several pages: delete with undo, share and download. */

import { address, call, me } from "../lib/api.js";
import { el, replace } from "../lib/dom.js";
import { count, exact, name, several } from "../lib/format.js";
import { erase, undo } from "../lib/undo.js";
import { attempt, confirm, copier, note, show, trouble } from "./dialog.js";

/** @typedef {{list: boolean, versions: boolean, read: boolean, read_version: boolean, write: boolean, delete: boolean,
 *   delete_version: boolean, uploads: boolean, configure: boolean}} May */
/** @typedef {{may: May, versioning: string | null, role: string | null}} Place */

/** The user's permissions in a folder.
 * @param {string} bucket @param {string} prefix @returns {Promise<Place>} */
export function place(bucket, prefix) {
  return call("GET", `session?bucket=${encodeURIComponent(bucket)}&prefix=${encodeURIComponent(prefix)}`);
}

/** Whether the user can undo a deletion in this folder.
 * @param {Place} there */
export function canUndo({ may, versioning }) {
  return versioning === "enabled" ? may.delete_version : versioning === "off" && may.read_version && may.write;
}

/** Saves an object, or a folder as a zip.
 * @param {string} bucket @param {string} key @param {string} [version] */
export async function download(bucket, key, version, zip = false) {
  const link = el("a", { href: await address({ bucket, key, version, zip }), download: "" });
  document.body.append(link);
  link.click();
  link.remove();
}

/** Deletes and offers an undo. Asks for confirmation first for folders, or if undo is impossible.
 * @param {string} bucket @param {{keys: string[], folders: string[]}} chosen @param {Place} there @param {() => void} changed */
export async function destroy(bucket, { keys, folders }, there, changed) {
  const undoable = canUndo(there);
  const what = [keys.length === 1 ? name(keys[0]) : keys.length && several(keys.length, "file"), folders.length === 1 ? `the folder ${name(folders[0])}` : folders.length && several(folders.length, "folder")].filter(Boolean).join(" and ");
  if (folders.length || !undoable) {
    const text = `${folders.length ? "Everything inside will also be deleted. " : ""}${undoable ? "You can undo this." : "You cannot undo this."}`;
    if (!(await confirm(`Delete ${what}?`, text, "Delete", { danger: true }))) return;
  }
  const close = folders.length ? note(`Deleting ${what}…`) : () => {};
  try {
    const { gone, kept, count: number } = await erase(bucket, keys, folders, there.versioning !== "off");
    close();
    if (kept.length) show("Some objects were not deleted", el("p", {}, `${several(kept.length, "object")} could not be deleted. ${kept[0].key}: ${kept[0].message}`));
    const done = number === 1 && keys.length === 1 ? `${name(keys[0])} was deleted` : `${several(number, "object")} deleted`;
    if (number) note(done, undoable ? { label: "Undo", run: () => restore(gone, changed) } : undefined);
  } catch (error) {
    close();
    show("Delete failed", trouble(error));
  }
  changed();
}

/** @param {import("../lib/undo.js").Deleted} gone @param {() => void} changed */
export async function restore(gone, changed) {
  try {
    const { back, why } = await undo(gone);
    if (why.length) show("Some objects were not restored", el("p", {}, `${count(back)} of ${count(back + why.length)} objects were restored. First error: ${why[0]}`));
    else note(`${several(back, "object")} restored`);
  } catch (error) {
    show("Restore failed", trouble(error));
  }
  changed();
}

const TIMES = /** @type {const} */ ([[3600, "1 hour"], [86_400, "1 day"], [604_800, "7 days"]]);

/** Makes a link that anybody can open.
 * @param {string} bucket @param {string} key @param {string} [version] */
export function share(bucket, key, version) {
  const link = el("input", { readonly: true, "aria-label": "Link", onfocus: () => link.select() });
  const until = el("p", { class: "hint" });
  const wrong = el("div", {});
  const user = me();
  const renew = () => attempt(wrong, async () => {
    link.value = "";
    const seconds = Number(time.value);
    const { url, until_ms, shortened } = await call("POST", "share", { bucket, key, version, seconds });
    link.value = url;
    const role = user.kind === "role";
    const sooner = shortened ? `, when your ${role ? "session" : "key"} expires` : "";
    const stop = role ? "remove your role's permission to read it" : `disable the access key ${user.access_key}`;
    replace(until, `Anyone with this link can read ${name(key)} until ${exact(until_ms)}${sooner}. To revoke it earlier, ${stop}.`);
  });
  const time = el("select", { onchange: renew }, TIMES.map(([seconds, label]) => el("option", { value: seconds, selected: seconds === 86_400 }, label)));
  show("Share link", el("label", {}, "Expires after", time), wrong, el("div", { class: "joined" }, link, copier(() => link.value)), until);
  renew();
}
