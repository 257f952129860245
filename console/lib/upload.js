// Uploads one file, in one request or as a resumable multipart upload. Every part has a checksum, and nothing is
// overwritten without confirmation.

import { Failure, child, decoded, s3 } from "./api.js";
import { base64, crc32, joined } from "./crc32.js";
import { put } from "./s3.js";

/** Minimum part size in bytes. An upload has at most 10,000 parts. */
const PART = 8 << 20;
/** Concurrent upload requests, across all files. */
const PLACES = 4;
/** Maximum number of attempts for each request. */
const ATTEMPTS = 6;

/** A different object already exists under the key. */
export class Taken extends Error {}

let free = PLACES;
/** @type {(() => void)[]} */
const queue = [];

/** Runs `work` when an upload slot is free.
 * @template T @param {() => Promise<T>} work @returns {Promise<T>} */
async function placed(work) {
  if (free > 0) free -= 1;
  else await new Promise((resolve) => queue.push(() => resolve(undefined)));
  try {
    return await work();
  } finally {
    const next = queue.shift();
    if (next) next();
    else free += 1;
  }
}

/** Retries transient failures with exponential backoff.
 * @template T @param {() => Promise<T>} work @param {AbortSignal} signal @returns {Promise<T>} */
async function patiently(work, signal) {
  for (let attempt = 1; ; attempt++) {
    try {
      return await work();
    } catch (error) {
      const passing = error instanceof Failure && (error.status === 0 || error.status >= 500 || error.code === "RequestTimeout");
      if (!passing || attempt === ATTEMPTS || signal.aborted) throw error;
      await new Promise((resolve) => setTimeout(resolve, Math.min(500 * 2 ** attempt, 8000)));
    }
  }
}

/** Size and CRC-32 of an existing object, or `null` if there is none.
 * @param {string} bucket @param {string} key @returns {Promise<{size: number, crc: string | null} | null>} */
async function there(bucket, key) {
  try {
    const answer = await s3("HEAD", { bucket, key }, { headers: { "x-amz-checksum-mode": "ENABLED" } });
    const whole = answer.header("x-amz-checksum-type") !== "COMPOSITE";
    return { size: Number(answer.header("content-length")), crc: whole ? answer.header("x-amz-checksum-crc32") : null };
  } catch (error) {
    // A user without read permission may still be allowed to write.
    if (error instanceof Failure && (error.status === 404 || error.status === 403)) return null;
    throw error;
  }
}

/** @typedef {{replace: boolean, moved: (sent: number) => void, signal: AbortSignal}} How */

/** Uploads a file. Returns "same" if an identical object already exists.
 * @param {string} bucket @param {string} key @param {File} file @param {How} how @returns {Promise<"done" | "same">} */
export function send(bucket, key, file, how) {
  return file.size <= PART ? whole(bucket, key, file, how) : inParts(bucket, key, file, how);
}

/** @param {File} file */
const kind = (file) => ({ "content-type": file.type || "application/octet-stream" });

/** @param {string} bucket @param {string} key @param {File} file @param {How} how @returns {Promise<"done" | "same">} */
async function whole(bucket, key, file, { replace, moved, signal }) {
  return placed(async () => {
    const body = new Uint8Array(await file.arrayBuffer());
    const crc = base64(crc32(body));
    /** @type {Record<string, string>} */
    const headers = { ...kind(file), "x-amz-checksum-crc32": crc, ...(replace ? {} : { "if-none-match": "*" }) };
    try {
      await patiently(() => s3("PUT", { bucket, key }, { body, headers, signal, onprogress: moved }), signal);
      return "done";
    } catch (error) {
      if (!(error instanceof Failure) || error.status !== 412) throw error;
      // This also covers a retry after a lost response.
      if ((await there(bucket, key))?.crc === crc) return "same";
      throw new Taken();
    }
  });
}

/** The parts already uploaded, by number, in the newest incomplete upload of this key.
 * @param {string} bucket @param {string} key */
async function begun(bucket, key) {
  /** @type {Map<number, {size: number, crc: string, etag: string}>} */
  const parts = new Map();
  try {
    const { xml } = await s3("GET", { bucket, uploads: "", prefix: key, "encoding-type": "url" });
    const open = [...xml.getElementsByTagName("Upload")].filter((upload) => decoded(child(upload, "Key")) === key);
    const newest = open.sort((one, other) => child(other, "Initiated").localeCompare(child(one, "Initiated")))[0];
    if (!newest) return { id: "", parts };
    const id = child(newest, "UploadId");
    for (let after = "0"; after; ) {
      const { xml } = await s3("GET", { bucket, key, uploadId: id, "part-number-marker": after });
      for (const part of xml.getElementsByTagName("Part")) {
        const [size, crc, etag] = [Number(child(part, "Size")), child(part, "ChecksumCRC32"), child(part, "ETag")];
        parts.set(Number(child(part, "PartNumber")), { size, crc, etag });
      }
      after = child(xml.documentElement, "IsTruncated") === "true" ? child(xml.documentElement, "NextPartNumberMarker") : "";
    }
    // An upload by another client has different checksums, or none.
    const ours = child(newest, "ChecksumAlgorithm") === "CRC32" && child(newest, "ChecksumType") !== "COMPOSITE";
    return ours ? { id, parts } : { id: "", parts: new Map() };
  } catch (error) {
    if (error instanceof Failure && error.status === 403) return { id: "", parts };
    throw error;
  }
}

/** @param {string} bucket @param {string} key @param {File} file @param {How} how @returns {Promise<"done" | "same">} */
async function inParts(bucket, key, file, { replace, moved, signal }) {
  const length = Math.max(PART, Math.ceil(file.size / 10_000));
  const count = Math.ceil(file.size / length);
  const slice = (/** @type {number} */ at) => file.slice(at * length, (at + 1) * length);
  const read = async (/** @type {number} */ at) => {
    const body = new Uint8Array(await slice(at).arrayBuffer());
    return { body, crc: crc32(body) };
  };
  const before = replace ? null : await there(bucket, key);
  if (before) {
    // Read the whole file only if it could be identical.
    if (before.size !== file.size || !before.crc) throw new Taken();
    let crc = 0;
    for (let at = 0; at < count; at++) crc = joined(crc, (await read(at)).crc, slice(at).size);
    if (base64(crc) === before.crc) return "same";
    throw new Taken();
  }
  const had = await begun(bucket, key);
  let id = had.id;
  if (!id) {
    const headers = { ...kind(file), "x-amz-checksum-algorithm": "CRC32", "x-amz-checksum-type": "FULL_OBJECT" };
    const { xml } = await patiently(() => s3("POST", { bucket, key, uploads: "" }, { headers, signal }), signal);
    id = child(xml.documentElement, "UploadId");
  }
  /** @type {{crc: number, etag: string}[]} */
  const parts = [];
  const sent = new Array(count).fill(0);
  const progress = (/** @type {number} */ at, /** @type {number} */ bytes) => {
    sent[at] = Math.min(bytes, slice(at).size);
    moved(sent.reduce((sum, part) => sum + part, 0));
  };
  const part = (/** @type {number} */ at) => placed(async () => {
    if (signal.aborted) throw new DOMException("stopped", "AbortError");
    const { body, crc } = await read(at);
    const known = had.parts.get(at + 1);
    if (known && known.size === body.length && known.crc === base64(crc)) {
      parts[at] = { crc, etag: known.etag };
    } else {
      const headers = { "x-amz-checksum-crc32": base64(crc) };
      const onprogress = (/** @type {number} */ bytes) => progress(at, bytes);
      const answer = await patiently(() => s3("PUT", { bucket, key, partNumber: at + 1, uploadId: id }, { body: slice(at), headers, signal, onprogress }), signal);
      parts[at] = { crc, etag: answer.header("etag") ?? "" };
    }
    progress(at, body.length);
  });
  // Queue only a few parts at a time, so that other files get slots too.
  let following = 0;
  const lane = async () => {
    while (following < count) await part(following++);
  };
  await Promise.all(Array.from({ length: PLACES }, lane));
  const crc = parts.reduce((sum, part, at) => joined(sum, part.crc, slice(at).size), 0);
  const entry = (/** @type {{crc: number, etag: string}} */ part, /** @type {number} */ at) =>
    `<Part><PartNumber>${at + 1}</PartNumber><ETag>${part.etag.replace(/"/g, "&quot;")}</ETag><ChecksumCRC32>${base64(part.crc)}</ChecksumCRC32></Part>`;
  const document = `<CompleteMultipartUpload>${parts.map(entry).join("")}</CompleteMultipartUpload>`;
  /** @type {Record<string, string>} */
  const headers = { "x-amz-checksum-crc32": base64(crc), "x-amz-checksum-type": "FULL_OBJECT", ...(replace ? {} : { "if-none-match": "*" }) };
  try {
    await patiently(() => put("POST", { bucket, key, uploadId: id }, document, headers), signal);
    return "done";
  } catch (error) {
    if (!(error instanceof Failure) || (error.status !== 412 && error.code !== "NoSuchUpload")) throw error;
    if ((await there(bucket, key))?.crc === base64(crc)) return "same";
    if (error.status === 412) throw new Taken();
    throw error;
  }
}
