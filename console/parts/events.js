/** @file A bucket's event notifications: each target with its rules and the state of its deliveries. */

import { call, me, s3 } from "../lib/api.js";
import { el, hint, replace } from "../lib/dom.js";
import { count, duration, exact } from "../lib/format.js";
import { attempt } from "./dialog.js";

/** The counts are null while a shard does not respond.
 * @typedef {{name: string, strict: boolean, backlog: number | null, lag_ms: number | null, parked: number | null,
 *   gap: {time_ms: number, cause: string} | null, error: string | null}} Reader */

/** @param {HTMLElement} box @param {string} bucket @param {string} own */
export async function events(box, bucket, own) {
  const { xml } = await s3("GET", { bucket, notification: "" });
  const rules = [...xml.querySelectorAll("QueueConfiguration, TopicConfiguration, CloudFunctionConfiguration")];
  const targets = rules.length ? await readers(bucket, own) : [];
  const wrong = el("div", {});
  const refresh = el("button", { type: "button", onclick: () => attempt(wrong, () => events(box, bucket, own)) }, "Refresh");
  replace(box, el("header", {}, el("h2", {}, "Event notifications"), rules.length > 0 && refresh), wrong,
    rules.length === 0 && hint("No rules. Add some with PutBucketNotificationConfiguration or provision.toml."),
    targets.map((reader) => target(reader, rules.filter((rule) => targetOf(rule) === reader.name))));
}

/** Only the cluster status has the targets' errors, because they can reveal addresses and responses.
 * @param {string} bucket @param {string} own @returns {Promise<Reader[]>} */
async function readers(bucket, own) {
  if (!me().may_read_cluster) return call("GET", `${own}/delivery`);
  const { feeds = [] } = /** @type {{feeds?: {bucket: string, readers: Reader[]}[]}} */ (await call("GET", "v1/cluster?feeds=true"));
  return feeds.find((feed) => feed.bucket === bucket)?.readers ?? call("GET", `${own}/delivery`);
}

/** The name in a rule's ARN: the last part of AWS's, and the last but one of MinIO's.
 * @param {Element} rule */
function targetOf(rule) {
  const parts = (rule.querySelector("Queue, Topic, CloudFunction")?.textContent ?? "").split(":");
  return parts[parts.length - (parts[1] === "minio" ? 2 : 1)];
}

/** @param {Reader} reader @param {Element[]} rules */
function target({ name, strict, backlog, lag_ms, parked, gap, error }, rules) {
  const fact = (/** @type {string} */ title, /** @type {number | null} */ value, format = count) => `${title}: ${value === null ? "unknown" : format(value)}`;
  return el("section", { class: "stack", "aria-label": `Target ${name}` },
    el("p", {}, el("strong", {}, name), strict && " (strict: writes are refused rather than events lost)"),
    el("ul", { class: "keys" }, rules.map((rule) => el("li", {}, described(rule)))),
    hint([fact("Backlog", backlog), fact("Lag", lag_ms, duration), fact("Parked", parked)].join(" · ")),
    gap && hint(`Events were lost on ${exact(gap.time_ms)} (${gap.cause}).`),
    error && el("p", { class: "trouble" }, `Last error: ${error}`));
}

/** A rule in words.
 * @param {Element} rule */
function described(rule) {
  const text = (/** @type {Element} */ parent, /** @type {string} */ name) => parent.querySelector(name)?.textContent ?? "";
  const types = [...rule.querySelectorAll("Event")].map((type) => type.textContent).join(", ");
  const filters = [...rule.querySelectorAll("FilterRule")].map((filter) => `${text(filter, "Name").toLowerCase()} ${text(filter, "Value")}`);
  return filters.length ? `${types} for keys with ${filters.join(" and ")}` : types;
}
