/** @file Previews what a lifecycle rule would delete, before it is added. */

import { list, versions } from "./s3.js";

/** Limits of a preview: keys scanned, and milliseconds. */
const [KEYS, TIME] = [100_000, 10_000];
const DAY = 86_400_000;

/** @param {string} bucket @param {string} prefix @param {"objects" | "versions"} kind @param {number} days
 * @returns {Promise<{count: number, bytes: number, first: string, whole: boolean, seen: number}>} */
export async function preview(bucket, prefix, kind, days) {
  const [began, until] = [Date.now(), Date.now() - days * DAY];
  const sum = { count: 0, bytes: 0, first: "", whole: false };
  const goes = (/** @type {string} */ key, /** @type {number} */ size, /** @type {string} */ since) => {
    if (Date.parse(since) > until) return;
    sum.count += 1;
    sum.bytes += size;
    sum.first ||= key;
  };
  let seen = 0;
  /** @type {any} */
  let next;
  /** The next newer version of the same key.
   * @type {import("./s3.js").Version | undefined} */
  let newer;
  while (seen < KEYS && Date.now() - began < TIME) {
    if (kind === "objects") {
      const page = await list(bucket, prefix, { deep: true, token: next });
      for (const { key, size, modified } of page.objects) goes(key, size, modified);
      seen += page.objects.length;
      next = page.next;
    } else {
      const page = await versions(bucket, prefix, next);
      for (const version of page.found) {
        // A version becomes noncurrent when the next newer one is written.
        if (newer?.key === version.key) goes(version.key, version.size || 0, newer.modified);
        newer = version;
      }
      seen += page.found.length;
      next = page.next;
    }
    if (!next) return { ...sum, seen, whole: true };
  }
  return { ...sum, seen };
}
