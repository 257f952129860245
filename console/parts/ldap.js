/** @file The LDAP directory on the pages for administrators: its synchronization, and which users come from it. */

import { el, hint } from "../lib/dom.js";
import { exact } from "../lib/format.js";

/** @typedef {{servers: string[], last_completed: string | null, error: string | null, valid_until: string | null, stale: boolean}} LdapStatus */

/** Why the keys and sessions of a directory user do not work.
 * @type {Record<string, string>} */
const BLOCKS = {
  "pending": "not found yet",
  "disabled-in-directory": "disabled in the directory",
  "excluded": "outside the filter",
  "gone": "left the directory",
  "stale": "not confirmed",
  "no-policy": "no policy",
  "unreadable": "unreadable record",
};

/** @param {{ldap?: string, blocked?: string, suspended?: boolean}} entity a user or a group */
export function ldapBadges({ ldap, blocked = "", suspended = false }) {
  const warning = suspended ? "only denials apply" : BLOCKS[blocked];
  return [ldap && el("span", { class: "badge", title: ldap }, "LDAP"), warning && el("span", { class: "badge care" }, warning)];
}

/** @param {LdapStatus} status */
export function ldapNotice({ servers, last_completed, error, valid_until, stale }) {
  const trouble = (/** @type {string} */ text) => el("p", { class: "trouble", role: "note" }, text);
  const failure = error ? `The last LDAP synchronization failed: ${error}. ` : "";
  if (stale) return trouble(`${failure}Users who were not confirmed in time are refused.`);
  if (error) return trouble(failure + (valid_until ? `Users whom the directory does not confirm lose their access by ${exact(valid_until)}.` : ""));
  return servers.length > 0 && hint(`Last LDAP synchronization: ${last_completed ? exact(last_completed) : "none yet"}. Directory users appear when they first sign in.`);
}
