/** @file Client configuration snippets. They never include a secret key. */

import { me } from "../lib/api.js";
import { el, hint } from "../lib/dom.js";
import { copier } from "../parts/dialog.js";
import { page, to } from "../parts/frame.js";

/** @param {import("../lib/api.js").User} user @param {string} endpoint @returns {[string, string, string][]} */
function ways({ access_key, region }, endpoint) {
  return [
    ["AWS CLI", "Paste into a shell. You will be prompted for your secret key.", `export AWS_ENDPOINT_URL=${endpoint} AWS_REGION=${region} AWS_DEFAULT_REGION=${region}
export AWS_ACCESS_KEY_ID=${access_key}
read -rs -p "Secret key: " AWS_SECRET_ACCESS_KEY && export AWS_SECRET_ACCESS_KEY
aws configure set default.s3.signature_version s3v4
aws s3 ls`],
    ["Python", "boto3 reads the credentials from the environment variables above.", `import boto3
from botocore.config import Config

s3 = boto3.client(
    "s3",
    endpoint_url="${endpoint}",
    region_name="${region}",
    config=Config(signature_version="s3v4"),
)
print(s3.list_buckets()["Buckets"])`],
    ["rclone", "You will be prompted for your secret key.", `rclone config create holdfast s3 provider=Other env_auth=false \\
  endpoint=${endpoint} region=${region} access_key_id=${access_key} \\
  secret_access_key="$(read -rs -p 'Secret key: ' key && echo "$key")"
rclone lsd holdfast:`],
  ];
}

export function connect() {
  // The user does not know the secret of a temporary key that the console created at sign-in.
  const user = me().via === "key" ? me() : { ...me(), access_key: "YOUR-ACCESS-KEY" };
  const endpoint = user.s3_url ?? "https://S3-HOST";
  const fact = (/** @type {string} */ label, /** @type {string} */ value) => el("div", {}, el("dt", {}, label), el("dd", {}, el("code", {}, value)));
  const unknown = !user.s3_url && el("p", { class: "trouble" }, "The public S3 endpoint is not configured. Ask an administrator to set ", el("code", {}, "HOLDFAST_S3_URL"), ". Until then, replace S3-HOST with the correct host.");
  const way = (/** @type {[string, string, string]} */ [title, about, text]) => el("section", { class: "card" },
    el("header", {}, el("h2", {}, title), copier(() => text)), hint(about), el("pre", { tabindex: "0", "aria-label": `Commands: ${title}` }, text));
  page("connect", "Connect", el("div", { class: "head" }, el("h1", {}, "Connect a client")), unknown,
    user.via === "ldap" && hint("S3 clients need an access key instead of your password. ", el("a", { href: to("keys") }, "Create one"), " first."),
    el("dl", { class: "facts line" }, fact("Endpoint", endpoint), fact("Region", user.region), fact("Access key", user.access_key)), ways(user, endpoint).map(way));
}
