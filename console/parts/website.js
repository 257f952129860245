/** @file A bucket's static website. */

import { call, child, me, missing, s3 } from "../lib/api.js";
import { el, replace } from "../lib/dom.js";
import { escaped, put, serialized } from "../lib/s3.js";
import { attempt, confirm, note } from "./dialog.js";

/** Whether anonymous callers may read a key. Without `admin:Read`, only whether the bucket policy is public.
 * @param {string} bucket @param {string} key */
async function isPublic(bucket, key) {
  if (me().may_read_cluster) return (await call("POST", "explain", { action: "s3:GetObject", resource: `${bucket}/${key}` })).decision === "allowed";
  const status = await s3("GET", { bucket, policyStatus: "" }).catch(missing);
  return !!status && child(status.xml.documentElement, "IsPublic") === "true";
}

/** @param {HTMLElement} box @param {string} bucket */
export async function website(box, bucket) {
  const named = { bucket, website: "" };
  const read = async () => (await s3("GET", named).catch(missing))?.xml;
  const xml = await read();
  const text = (/** @type {string} */ selector) => xml?.querySelector(selector)?.textContent ?? "";
  const [index, error] = [el("input", { value: text("Suffix") || "index.html", required: true }), el("input", { value: text("ErrorDocument Key") })];
  const [wrong, redirect] = [el("div", {}), text("RedirectAllRequestsTo HostName")];
  const save = (/** @type {Event} */ event) => {
    event.preventDefault();
    attempt(wrong, async () => {
      const rules = (await read())?.querySelector("RoutingRules");
      const more = (error.value && `<ErrorDocument><Key>${escaped(error.value)}</Key></ErrorDocument>`) + serialized(rules);
      await put("PUT", named, `<WebsiteConfiguration><IndexDocument><Suffix>${escaped(index.value)}</Suffix></IndexDocument>${more}</WebsiteConfiguration>`);
      note("Website saved");
      await website(box, bucket);
    });
  };
  const off = () => attempt(wrong, async () => {
    if (!(await confirm("Disable the website?", "Its settings and routing rules are deleted. The objects and who may read them do not change.", "Disable", { danger: true }))) return;
    await s3("DELETE", named);
    await website(box, bucket);
  });
  const site = me().website;
  // A console on the default port is behind a proxy, and so are the websites.
  const address = site?.domains[0] && `http${site.https ? "s" : ""}://${bucket}.${site.domains[0]}${location.port && `:${site.port}`}/`;
  const hidden = xml && !redirect && !(await isPublic(bucket, index.value).catch(() => true));
  replace(box, el("header", {}, el("h2", {}, `Website is ${xml ? "on" : "off"}`), xml && el("button", { type: "button", onclick: off }, "Disable website")),
    xml && (site?.served ? address && el("p", {}, el("a", { href: address, target: "_blank", rel: "noreferrer" }, address))
      : el("p", { class: "trouble" }, "No listener serves websites. Ask an administrator to set HOLDFAST_WEBSITE_LISTEN.")),
    hidden && el("p", { class: "trouble" }, `The bucket is not publicly readable, so visitors get 403. To publish it, allow s3:GetObject for the principal "*" in the bucket policy.`),
    redirect ? el("p", {}, `All requests are redirected to ${redirect}.`)
      : el("form", { onsubmit: save }, el("div", { class: "three" }, el("label", {}, "Index document", index), el("label", {}, "Error document", error), el("button", {}, xml ? "Save website" : "Enable website"))), wrong);
}
