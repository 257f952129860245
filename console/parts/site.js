/** @file The pair of sites: this site's role and lag, and the notice that its identities come from the other site. */

import { call } from "../lib/api.js";
import { el, hint, prose, replace } from "../lib/dom.js";
import { count, duration, exact } from "../lib/format.js";

/** @typedef {{role: keyof typeof ROLES, partner: string, settings_lag_seconds: number, objects_lag_seconds: number, last_contact: string | null,
 *   error: string | null, paired_buckets: number, excluded_buckets: string[], incomplete_buckets: string[], held_buckets?: string[],
 *   unpaired_buckets: {bucket: string, reason: string}[]}} Site */

const ROLES = {
  primary: "This site takes the writes.",
  demoting: "This site is handing over to the other site, and writes are paused.",
  standby: "This site is a read-only standby. Change replicated buckets, users and keys at the primary site.",
  waiting: "This site is waiting for its primary.",
  fenced: "This site is fenced, and refuses replicated users until an administrator demotes or promotes it.",
};

/** Shows the site's role and lag, or hides the box if the cluster is not paired.
 * @param {HTMLElement} box @param {Site | undefined} site */
export function showSite(box, site) {
  box.hidden = !site;
  if (!site) return;
  const { role, last_contact, unpaired_buckets, incomplete_buckets, held_buckets = [] } = site;
  const lags = { "Settings lag": duration(site.settings_lag_seconds * 1000), "Objects lag": duration(site.objects_lag_seconds * 1000),
    Buckets: `${count(site.paired_buckets)} paired, ${count(site.excluded_buckets.length)} excluded` };
  const facts = { Role: role, "Other site": site.partner, ...(role === "waiting" ? {} : lags), "Last contact": last_contact ? exact(last_contact) : "never" };
  const troubles = [...unpaired_buckets.map(({ bucket, reason }) => `Bucket ${bucket} is unpaired: ${reason}.`),
    role === "primary" && held_buckets.length > 0 && `Buckets that are private until \`holdfast site release\`: ${count(held_buckets.length)}.`,
    incomplete_buckets.length > 0 && `Buckets without a complete copy: ${count(incomplete_buckets.length)}.`, site.error && `Last error: ${site.error}`];
  replace(box, el("h2", {}, "Second site"), role === "fenced" ? el("p", { class: "trouble" }, ROLES[role]) : hint(ROLES[role]),
    el("dl", { class: "facts line" }, Object.entries(facts).map(([label, value]) => el("div", {}, el("dt", {}, label), el("dd", {}, value)))),
    troubles.map((text) => text && el("p", { class: "trouble" }, prose(text))));
}

/** The notice of a site at which replicated identities cannot be changed. */
export async function siteNotice() {
  /** @type {Site | null} */
  const site = await call("GET", "v1/site");
  return site && ["standby", "fenced"].includes(site.role) && el("p", { class: "trouble", role: "note" }, ROLES[site.role]);
}
