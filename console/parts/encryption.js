/** @file A bucket's default encryption. */

import { missing, s3 } from "../lib/api.js";
import { choice, el, hint, replace } from "../lib/dom.js";
import { element, put, serialized } from "../lib/s3.js";
import { attempt, note } from "./dialog.js";

const KMS = "aws:kms";
const ALGORITHMS = { "": "None", AES256: "SSE-S3", [KMS]: "SSE-KMS" };

/** @param {HTMLElement} box @param {string} bucket */
export async function encryption(box, bucket) {
  const named = { bucket, encryption: "" };
  const read = async () => (await s3("GET", named).catch(missing))?.xml;
  const stored = await read();

  const algorithm = choice(ALGORITHMS, stored?.querySelector("SSEAlgorithm")?.textContent);
  const key = el("input", { value: stored?.querySelector("KMSMasterKeyID")?.textContent ?? "", placeholder: "the default key", spellcheck: "false", autocapitalize: "off" });
  const keyField = el("label", { hidden: algorithm.value !== KMS }, "KMS key", key);
  algorithm.addEventListener("change", () => {
    keyField.hidden = algorithm.value !== KMS;
  });

  const wrong = el("div", {});
  const save = async () => {
    const keyId = algorithm.value === KMS ? element("KMSMasterKeyID", key.value.trim()) : "";
    const byDefault = algorithm.value && `<ApplyServerSideEncryptionByDefault>${element("SSEAlgorithm", algorithm.value)}${keyId}</ApplyServerSideEncryptionByDefault>`;
    // The form does not show these parts of the rule, and must not drop a ban on SSE-C.
    const current = await read();
    const blocked = serialized(current?.querySelector("BlockedEncryptionTypes"));
    const bucketKey = serialized(current?.querySelector("BucketKeyEnabled"));

    if (byDefault || blocked) await put("PUT", named, `<ServerSideEncryptionConfiguration><Rule>${byDefault}${bucketKey}${blocked}</Rule></ServerSideEncryptionConfiguration>`);
    else await s3("DELETE", named);
    note("Default encryption saved");
    await encryption(box, bucket);
  };
  const submit = (/** @type {Event} */ event) => {
    event.preventDefault();
    attempt(wrong, save);
  };

  replace(box, el("h2", {}, `Default encryption is ${algorithm.value ? "on" : "off"}`),
    hint("It applies to new objects whose upload names no encryption. Existing objects do not change.", algorithm.value === KMS && " Uploads fail while the KMS key does not exist."),
    el("form", { onsubmit: submit }, el("div", { class: "three" }, el("label", {}, "Encryption type", algorithm), keyField, el("button", {}, "Save encryption")), wrong));
}
