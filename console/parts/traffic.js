/** @file Charts of the requests, errors, latency and busiest tenants of all gateways. */

import { call } from "../lib/api.js";
import { el, hint, replace } from "../lib/dom.js";
import { count, several } from "../lib/format.js";
import { lineChart } from "./chart.js";

/** @typedef {{at_ms: number, gateways: number, requests: number, client_errors: number, server_errors: number,
 *   p50_us: number | null, p99_us: number | null, tenant_requests: number[]}} Sample */
/** @typedef {{to_ms: number, step_ms: number, tenants: string[], samples: Sample[], missing_gateways: string[],
 *   gateways_complete: boolean}} Traffic */
/** @typedef {import("./chart.js").Series} Series */

const MINUTE = 60_000;
const TENANT_TONES = ["teal", "blue", "amber", "violet", "grey"];
/** The number of missing gateways that are named. */
const NAMED = 5;

const decimal = (/** @type {number} */ value) => value < 10 ? String(Number(value.toFixed(1))) : count(Math.round(value));
const latency = (/** @type {number} */ us) => us < 1000 ? `${count(us)} µs` : us < 1e6 ? `${decimal(us / 1e3)} ms` : `${decimal(us / 1e6)} s`;

/** @param {HTMLElement} box */
export async function traffic(box) {
  const report = /** @type {Traffic} */ (await call("GET", "v1/cluster/traffic"));
  const step = report.step_ms;
  if (!report.samples.length) return replace(box, el("h2", {}, "S3 traffic"), hint(`No reports from gateways are available. Each reports every ${step / 1000} seconds.`));

  // The few samples of a new cluster get the whole width.
  const minutes = Math.ceil((report.to_ms - report.samples[0].at_ms) / MINUTE);
  const from = report.to_ms - minutes * MINUTE;
  const heading = el("h2", {}, `S3 traffic of the last ${minutes === 1 ? "minute" : `${minutes} minutes`}`);

  const byTime = new Map(report.samples.map((sample) => [sample.at_ms, sample]));
  const steps = Array.from({ length: (report.to_ms - from) / step }, (_, at) => byTime.get(from + at * step));
  /** @type {(label: string, tone: string, value: (sample: Sample) => number | null) => Series} */
  const level = (label, tone, value) => ({ label, tone, values: steps.map((sample) => sample ? value(sample) : null) });
  /** @type {(label: string, tone: string, total: (sample: Sample) => number) => Series} */
  const rate = (label, tone, total) => level(label, tone, (sample) => total(sample) * 1000 / step);
  /** @type {(title: string, series: Series[], format?: (value: number) => string) => HTMLElement} */
  const chart = (title, series, format = decimal) => lineChart({ title, from, step, series, format });

  const busiest = report.tenants.map((name, rank) => rate(name, TENANT_TONES[rank], (sample) => sample.tenant_requests[rank]));
  replace(box, heading, el("div", { class: "charts" },
    chart("Requests per second", [rate("All requests", "teal", (sample) => sample.requests)]),
    chart("Errors per second", [rate("Server (5xx)", "red", (sample) => sample.server_errors), rate("Client (4xx)", "amber", (sample) => sample.client_errors)]),
    chart("Time to first byte", [level("Median", "teal", (sample) => sample.p50_us), level("99th percentile", "violet", (sample) => sample.p99_us)], latency),
    busiest.length ? chart("Busiest tenants (requests/s)", busiest) : el("div", {}, el("h3", {}, "Busiest tenants"), hint("No requests of tenants were reported."))),
  hint(coverage(steps[steps.length - 1]?.gateways ?? 0, report)));
}

/** Says whose requests the newest values include.
 * @param {number} reporting @param {Traffic} report */
function coverage(reporting, { missing_gateways: missing, gateways_complete }) {
  const names = missing.slice(0, NAMED).join(", ") + (missing.length > NAMED ? ` and ${count(missing.length - NAMED)} more` : "");
  return [`The newest values cover ${several(reporting, "gateway")}.`,
    missing.length > 0 && el("strong", {}, ` No report from ${names}.`),
    !gateways_complete && " Other gateways may be missing."];
}
