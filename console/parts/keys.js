/** @file What the pages for administrators and for a user's own keys show of an access key. */

import { el } from "../lib/dom.js";
import { copier, show } from "./dialog.js";

/** @typedef {{access_key: string, user: string, enabled: boolean, created: string, expires: string | null, policy?: unknown}} Key */

/** Shows the secret of a new key, which cannot be read again.
 * @param {string} user @param {{access_key: string, secret_key: string}} key */
export function showSecret(user, { access_key, secret_key }) {
  const field = (/** @type {string} */ label, /** @type {string} */ value) => el("label", {}, label, el("div", { class: "joined" }, el("input", { readonly: true, value }), copier(() => value)));
  show(`New access key for ${user}`, el("p", {}, "The secret key is shown only once. If you lose it, create a new key."), field("Access key", access_key), field("Secret key", secret_key));
}
