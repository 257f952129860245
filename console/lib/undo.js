/** @file Delete and undo. Undo uses the cluster's undelete window, or removes delete markers. */

import { Failure, call, s3 } from "./api.js";
import { list, remove } from "./s3.js";

/** What is needed to undo a deletion.
 * @typedef {{bucket: string, keys: string[], markers: {key: string, id: string}[]}} Deleted */

/** Maximum number of keys in one request. */
const AT_ONCE = 1000;
/** Maximum size of the keys in one request to the admin API, which takes 64 KiB. */
const KEY_BYTES = 60_000;
/** Number of keys that are checked at the same time. */
const CHECKED_AT_ONCE = 8;

/** Divides keys into requests to the admin API.
 * @param {string[]} keys */
function batches(keys) {
  /** @type {string[][]} */
  const all = [];
  let room = 0;
  for (const key of keys) {
    const bytes = new TextEncoder().encode(JSON.stringify(key)).length + 1;
    if (bytes > room || all[all.length - 1].length === AT_ONCE) {
      all.push([]);
      room = KEY_BYTES;
    }
    all[all.length - 1].push(key);
    room -= bytes;
  }
  return all;
}

/** Deletes objects and whole folders. `moved` receives the number deleted so far.
 * @param {string} bucket @param {string[]} names keys; folders end with a slash @param {string[]} folders
 * @param {boolean} versioned @param {(count: number) => void} [moved] */
export async function erase(bucket, names, folders, versioned, moved = () => {}) {
  /** @type {Deleted} */
  const gone = { bucket, keys: [], markers: [] };
  /** @type {import("./s3.js").Kept[]} */
  const kept = [];
  const some = async (/** @type {string[]} */ keys) => {
    for (let at = 0; at < keys.length; at += AT_ONCE) {
      const part = keys.slice(at, at + AT_ONCE);
      const answer = await remove(bucket, part.map((key) => ({ key })));
      const stayed = new Set(answer.kept.map(({ key }) => key));
      kept.push(...answer.kept);
      gone.markers.push(...answer.markers);
      if (!versioned) gone.keys.push(...part.filter((key) => !stayed.has(key)));
      moved(gone.markers.length + gone.keys.length);
    }
  };
  await some(names);
  for (const folder of folders) {
    /** @type {string | undefined} */
    let token;
    do {
      /** @type {Awaited<ReturnType<typeof list>>} */
      const found = await list(bucket, folder, { deep: true, token });
      await some(found.objects.map(({ key }) => key));
      token = found.next;
    } while (token);
  }
  return { gone, kept, count: gone.markers.length + gone.keys.length };
}

/** The reason why a key is not back although its delete marker was removed, or an empty string.
 * @param {string} bucket @param {string} key */
async function stillGone(bucket, key) {
  try {
    const answer = await s3("HEAD", { bucket, key });
    const expiry = /expiry-date="([^"]+)"/.exec(answer.header("x-amz-expiration") ?? "")?.[1] ?? "";
    const now = Date.parse(answer.header("date") ?? "") || Date.now();
    return Date.parse(expiry) <= now ? `A lifecycle rule expires ${key} again at once.` : "";
  } catch (error) {
    if (!(error instanceof Failure) || ![400, 403, 404].includes(error.status)) throw error;
    // The others mean that this user lacks the permission or the customer's key to read it.
    return error.status === 404 ? `${key} has another delete marker, has no version left, or has expired again.` : "";
  }
}

/** Restores deleted objects. Returns the number restored and the errors of the others.
 * @param {Deleted} deleted */
export async function undo({ bucket, keys, markers }) {
  let back = 0;
  /** @type {string[]} */
  const why = [];
  for (let at = 0; at < markers.length; at += AT_ONCE) {
    const part = markers.slice(at, at + AT_ONCE);
    const { kept } = await remove(bucket, part);
    why.push(...kept.map(({ message }) => message));

    const stayed = new Set(kept.map(({ key }) => key));
    const uncovered = part.filter(({ key }) => !stayed.has(key));
    while (uncovered.length) {
      for (const reason of await Promise.all(uncovered.splice(0, CHECKED_AT_ONCE).map(({ key }) => stillGone(bucket, key)))) {
        if (reason) why.push(reason);
        else back += 1;
      }
    }
  }
  for (const batch of batches(keys)) {
    // A key is pending while the nodes read its data.
    let open = batch;
    while (open.length) {
      const answer = await call("POST", `v1/buckets/${encodeURIComponent(bucket)}/undelete?pending=true`, { keys: open });
      open = [];
      for (const { key, back: is, pending, outcome } of answer) {
        if (is) back += 1;
        else if (pending) open.push(key);
        else why.push(outcome);
      }
    }
  }
  return { back, why };
}
