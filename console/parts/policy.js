/** @file A form that writes statements into the policy beside it. */

import { el } from "../lib/dom.js";
import { attempt } from "./dialog.js";

/** Actions on the bucket, and on its objects.
 * @type {Record<string, [string[], string[]]>} */
const LEVELS = {
  "Read": [["ListBucket"], ["GetObject"]],
  "Read, write and delete": [["ListBucket", "ListBucketVersions"],
    ["GetObject", "GetObjectVersion", "PutObject", "DeleteObject", "ListMultipartUploadParts", "AbortMultipartUpload"]],
};

/** @param {string} bucket @param {HTMLTextAreaElement} area */
export function grant(bucket, area) {
  const who = el("input", { required: true, placeholder: "ann, or role/readers", spellcheck: "false", autocapitalize: "off" });
  const level = el("select", {}, Object.keys(LEVELS).map((label) => el("option", {}, label)));
  const folder = el("input", { placeholder: "whole bucket, or folder/", spellcheck: "false" });
  const wrong = el("div", {});
  const submit = (/** @type {Event} */ event) => {
    event.preventDefault();
    attempt(wrong, async () => {
      const [name, prefix] = [who.value.trim(), folder.value.trim().replace(/([^/])$/, "$1/")];
      const allow = { Effect: "Allow", Principal: { AWS: `arn:aws:iam:::${name.includes("/") ? name : `user/${name}`}` } };
      const [lists, objects] = LEVELS[level.value].map((actions) => actions.map((action) => `s3:${action}`));
      const policy = area.value.trim() ? JSON.parse(area.value) : { Version: "2012-10-17" };
      policy.Statement = [policy.Statement ?? [],
        { ...allow, Action: lists, Resource: `arn:aws:s3:::${bucket}`, Condition: prefix ? { StringLike: { "s3:prefix": `${prefix}*` } } : undefined },
        { ...allow, Action: objects, Resource: `arn:aws:s3:::${bucket}/${prefix}*` }].flat();
      area.value = JSON.stringify(policy, null, 2);
      area.focus();
    });
  };
  return el("form", { onsubmit: submit }, el("label", {}, "User or role", who), el("label", {}, "Permissions", level), el("label", {}, "Folder", folder), wrong,
    el("div", {}, el("button", {}, "Add to policy")));
}
