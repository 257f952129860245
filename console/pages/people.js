/** @file Identity and access management: users, access keys, groups, roles and policies. */

import { call, me, missing } from "../lib/api.js";
import { column, el, replace } from "../lib/dom.js";
import { exact, moment } from "../lib/format.js";
import { icon } from "../lib/icons.js";
import { attempt, confirm, note, show, trouble } from "../parts/dialog.js";
import { empty, page, to, waiting } from "../parts/frame.js";
import { showSecret } from "../parts/keys.js";
import { ldapBadges, ldapNotice } from "../parts/ldap.js";
import { siteNotice } from "../parts/site.js";

/** @typedef {{name: string, enabled: boolean, policies: string[], inline_policies?: string[], groups: string[], keys: string[], ldap?: string, blocked?: string}} User */
/** @typedef {{name: string, members: string[], policies: string[], inline_policies?: string[], ldap?: string}} Group */
/** @typedef {{name: string, policies: string[], inline_policies?: string[], session_max_s: number, trust: unknown}} Role */
/** @typedef {{name: string, document: unknown}} Policy */
/** @typedef {import("../parts/keys.js").Key} Key */
/** @typedef {{users: User[], groups: Group[], roles: Role[], policies: Policy[], keys: Key[], ldap: import("../parts/ldap.js").LdapStatus | null}} All */

const KINDS = /** @type {const} */ ({ users: "Users", groups: "Groups", roles: "Roles", policies: "Policies" });
const PAGES = Object.keys(KINDS);

/** A read-write policy for one bucket. The user replaces BUCKET. */
const TEMPLATE = {
  Version: "2012-10-17",
  Statement: [
    { Effect: "Allow", Action: ["s3:ListBucket", "s3:ListBucketVersions", "s3:ListBucketMultipartUploads"], Resource: "arn:aws:s3:::BUCKET" },
    {
      Effect: "Allow",
      Action: ["s3:GetObject", "s3:GetObjectVersion", "s3:PutObject", "s3:DeleteObject", "s3:ListMultipartUploadParts", "s3:AbortMultipartUpload"],
      Resource: "arn:aws:s3:::BUCKET/*",
    },
  ],
};

/** @param {string} kind @param {string} _ @param {AbortSignal} left */
export async function people(kind, _, left) {
  const shown = /** @type {keyof typeof KINDS} */ (PAGES.includes(kind) ? kind : "users");
  const body = el("div", { class: "stack" }, waiting());
  const head = el("div", { class: "acts" });
  const tabs = el("nav", { class: "tabs", "aria-label": "Sections" }, Object.entries(KINDS).map(([id, label]) => el("a", { href: to("people", id), "aria-current": id === shown && "page" }, label)));
  page("people", KINDS[shown], el("div", { class: "head" }, el("h1", {}, "People"), head), tabs, body);
  const load = async () => {
    // During a rolling upgrade, an older gateway may respond, which knows no directory.
    const [ldap, users, groups, roles, policies, keys] = await Promise.all([call("GET", "v1/ldap").catch(missing),
      ...["users", "groups", "roles", "policies", "keys"].map((what) => call("GET", `v1/${what}`))]);
    if (left.aborted) return;
    const all = { users, groups, roles, policies, keys, ldap };
    const views = { users: () => usersOf(all, load), groups: () => groupsOf(all, load), roles: () => rolesOf(all, load), policies: () => policiesOf(all, load) };
    const [table, add] = views[shown]();
    replace(head, me().may_change_cluster && el("button", { type: "button", class: "primary", onclick: add }, icon("plus"), `New ${shown === "policies" ? "policy" : shown.slice(0, -1)}`));
    replace(body, ["users", "groups"].includes(shown) && ldap && ldapNotice(ldap), table);
  };
  // The lists report their own errors, and the server refuses a change with the same advice.
  siteNotice().then((notice) => notice && tabs.before(notice), () => {});
  await load().catch((error) => left.aborted || replace(body, trouble(error)));
}

/** @param {string[]} heads @param {import("../lib/dom.js").Children[][]} rows @param {string} none */
function table(heads, rows, none) {
  if (!rows.length) return empty("plus", none);
  const cell = (/** @type {import("../lib/dom.js").Children} */ content, /** @type {number} */ at) => at ? el("td", {}, content) : el("th", { scope: "row" }, content);
  return el("table", { class: "people" }, el("thead", {}, el("tr", {}, heads.map((head) => column(head)))),
    el("tbody", {}, rows.map((row) => el("tr", {}, row.map(cell)))));
}

const list = (/** @type {string[]} */ names) => names.join(", ") || "–";
const opener = (/** @type {string} */ name, /** @type {() => void} */ open) => el("button", { type: "button", class: "link", onclick: open }, name);

/** A group of checkboxes.
 * @param {string} title @param {string[]} all @param {string[]} chosen */
function choice(title, all, chosen) {
  const boxes = all.map((name) => ({ name, box: el("input", { type: "checkbox", checked: chosen.includes(name) }) }));
  const field = el("fieldset", {}, el("legend", {}, title), boxes.length ? boxes.map(({ name, box }) => el("label", { class: "check" }, box, el("span", {}, name))) : el("small", {}, "None yet."));
  return { field, value: () => boxes.filter(({ box }) => box.checked).map(({ name }) => name) };
}

/** Names all policies of a user, group or role.
 * @param {User | Group | Role} holder */
const held = ({ policies, inline_policies = [] }) => list([...policies, ...inline_policies.map((name) => `${name} (inline)`)]);

/** Says that unchecking every policy leaves the inline ones in effect.
 * @param {User | Group | Role | null} holder */
const inlineNote = (holder) => holder?.inline_policies && el("small", {}, `These inline policies apply too, and only the IAM API changes them: ${list(holder.inline_policies)}`);

/** A form in a dialog that changes something.
 * @param {string} title @param {string | null} name @param {import("../lib/dom.js").Children} fields
 * @param {(name: string) => Promise<unknown>} save @param {(() => Promise<unknown>) | null} remove @param {() => void} done @param {string} [heading] */
function edit(title, name, fields, save, remove, done, heading = name ? `${title} ${name}` : `New ${title.toLowerCase()}`) {
  const called = el("input", { required: true, value: name ?? "", pattern: "[^,]{1,128}", autofocus: !name, spellcheck: "false", autocapitalize: "off", title: "Up to 128 characters, without commas" });
  const wrong = el("div", {});
  const ended = (/** @type {() => Promise<unknown>} */ work) => attempt(wrong, async () => {
    await work();
    dialog.close();
    done();
  });
  const submit = (/** @type {Event} */ event) => {
    event.preventDefault();
    ended(() => save(name ?? called.value));
  };
  const gone = async () => {
    if (await confirm(`Remove ${name}?`, "This takes effect within a second.", "Remove", { danger: true })) ended(/** @type {() => Promise<unknown>} */ (remove));
  };
  const may = me().may_change_cluster;
  const dialog = show(heading, el("form", { onsubmit: submit }, !name && el("label", {}, "Name", called), fields, wrong,
    may && el("footer", {}, name && remove && el("button", { type: "button", class: "danger", onclick: gone }, "Remove"), el("button", { class: "primary" }, "Save"))));
  return dialog;
}

const way = (/** @type {string} */ kind, /** @type {string} */ name) => `v1/${kind}/${encodeURIComponent(name)}`;

/** Removes a user or a role, and names the buckets that it owned.
 * @param {string} kind @param {string} name */
async function removePrincipal(kind, name) {
  const { owned_buckets } = await call("DELETE", way(kind, name));
  if (owned_buckets) note(`These buckets keep their objects but have no owner now: ${list(owned_buckets)}`);
}

/** @param {All} all @param {() => void} done @returns {[Node, () => void]} */
function usersOf({ users, policies, keys }, done) {
  const open = (/** @type {User | null} */ user) => {
    const enabled = el("input", { type: "checkbox", checked: user?.enabled ?? true });
    const chosen = choice("Policies", policies.map(({ name }) => name), user?.policies ?? []);
    const own = user && el("div", { class: "stack" }, keysOf(user, keys.filter(({ user: of }) => of === user.name), () => {
      dialog.close();
      done();
    }));
    const dialog = edit("User", user?.name ?? null, [user?.ldap && el("p", {}, "LDAP entry: ", el("code", {}, user.ldap)), el("label", { class: "check" }, enabled, el("span", {}, "Enabled", el("small", {}, "Disabling a user disables all of their access keys."))), chosen.field, inlineNote(user), own],
      async (name) => {
        await call("PUT", way("users", name), { enabled: enabled.checked, policies: chosen.value() });
        if (!user) await newKey(name);
      }, user && (() => removePrincipal("users", user.name)), done);
  };
  const rows = users.map((user) => [[opener(user.name, () => open(user)), !user.enabled && el("span", { class: "badge care" }, "disabled"), ldapBadges(user)], held(user), list(user.groups), String(user.keys.length)]);
  return [table(["Name", "Policies", "Groups", "Keys"], rows, "No users yet: only the root key works"), () => open(null)];
}

/** @param {User} user @param {Key[]} keys @param {() => void} done */
function keysOf(user, keys, done) {
  const wrong = el("div", {});
  const may = me().may_change_cluster;
  const act = (/** @type {() => Promise<unknown>} */ work) => attempt(wrong, async () => {
    await work();
    done();
  });
  const line = (/** @type {Key} */ { access_key, enabled, created, expires, policy }) => el("li", {}, el("code", {}, access_key),
    el("small", { title: exact(created) }, `created ${moment(created)}${expires ? `, expires ${moment(expires)}` : ""}${policy ? ", has its own policy" : ""}${enabled ? "" : ", disabled"}`),
    (may || !!policy) && el("span", { class: "acts" }, el("button", { type: "button", class: "quiet", "aria-label": `Policy of ${access_key}`, onclick: () => keyPolicy(access_key, policy, done) }, "Policy"),
      may && el("button", { type: "button", class: "quiet", onclick: () => act(() => call("PUT", way("keys", access_key), { enabled: !enabled })) }, enabled ? "Disable" : "Enable"),
      may && el("button", { type: "button", class: "quiet icon-only", "aria-label": `Remove ${access_key}`, onclick: () => act(() => call("DELETE", way("keys", access_key))) }, icon("trash"))));
  return [el("h3", {}, "Access keys"), keys.length ? el("ul", { class: "keys" }, keys.map(line)) : el("small", {}, "None."), wrong,
    may && el("div", { class: "acts" }, el("button", { type: "button", onclick: () => act(() => newKey(user.name)) }, icon("plus"), "New key"),
      (keys.length > 0 || !!user.ldap) && el("button", { type: "button", onclick: () => act(async () => {
        await call("POST", "sign-out", { user: user.name });
        note(`${user.name} is signed out everywhere`);
      }) }, "Sign out everywhere"))];
}

/** Shows or changes the policy that limits an access key.
 * @param {string} key @param {unknown} policy @param {() => void} done */
function keyPolicy(key, policy, done) {
  const text = json("Document", policy ?? TEMPLATE);
  const hint = el("small", {}, "The key may do only what both this policy and its user's policies allow. Without a policy, the key has all of its user's permissions.");
  edit("Key policy", `the policy of ${key}`, [text.field, hint], () => call("PUT", way("keys", key), { policy: text.value() }),
    policy ? () => call("PUT", way("keys", key), { remove_policy: true }) : null, done, `Policy of ${key}`).classList.add("large");
}

/** Makes a key, and shows its secret this once.
 * @param {string} user */
async function newKey(user) {
  showSecret(user, await call("POST", "v1/keys", { user }));
}

/** @param {All} all @param {() => void} done @returns {[Node, () => void]} */
function groupsOf({ groups, users, policies, ldap }, done) {
  const open = (/** @type {Group | null} */ group) => {
    // The directory decides which of its users are in a mapped group.
    const members = choice(group?.ldap ? "Local members" : "Members", users.filter((user) => !(group?.ldap && user.ldap)).map(({ name }) => name), group?.members ?? []);
    const dn = el("input", { value: group?.ldap ?? "", spellcheck: "false", autocapitalize: "off" });
    const mapping = !!(ldap?.servers.length || group?.ldap) && el("label", {}, "LDAP group", dn, el("small", {}, "Optional. The members of the group with this distinguished name get the policies."));
    const chosen = choice("Policies", policies.map(({ name }) => name), group?.policies ?? []);
    // To repeat the DN of a lost LDAP group would accept its successor.
    const changedDn = () => dn.value.trim() === (group?.ldap ?? "") ? undefined : dn.value.trim();
    edit("Group", group?.name ?? null, [mapping, members.field, chosen.field, inlineNote(group)],
      (name) => call("PUT", way("groups", name), { members: members.value(), policies: chosen.value(), ldap: changedDn() }),
      group && (() => call("DELETE", way("groups", group.name))), done);
  };
  const rows = groups.map((group) => [[opener(group.name, () => open(group)), ldapBadges(group)], list(group.members), held(group)]);
  return [table(["Name", "Members", "Policies"], rows, "No groups yet"), () => open(null)];
}

/** @param {string} label @param {unknown} document */
function json(label, document) {
  const area = el("textarea", { rows: 14, spellcheck: "false", value: JSON.stringify(document, null, 2) });
  return { field: el("label", {}, label, area), value: () => area.value };
}

/** @param {All} all @param {() => void} done @returns {[Node, () => void]} */
function rolesOf({ roles, policies }, done) {
  const nobody = { Version: "2012-10-17", Statement: [{ Effect: "Allow", Principal: { AWS: "arn:aws:iam:::user/NAME" }, Action: "sts:AssumeRole" }] };
  const open = (/** @type {Role | null} */ role) => {
    const chosen = choice("Policies", policies.map(({ name }) => name), role?.policies ?? []);
    const trust = json("Trust policy", role?.trust ?? nobody);
    const longest = el("input", { type: "number", min: 900, max: 43_200, value: String(role?.session_max_s ?? 3600), required: true });
    edit("Role", role?.name ?? null, [chosen.field, inlineNote(role), trust.field, el("label", {}, "Maximum session duration (seconds)", longest)],
      (name) => call("PUT", way("roles", name), { policies: chosen.value(), trust: trust.value(), session_max_s: Number(longest.value) }),
      role && (() => removePrincipal("roles", role.name)), done);
  };
  const rows = roles.map((role) => [opener(role.name, () => open(role)), held(role), `${role.session_max_s / 60} min`]);
  return [table(["Name", "Policies", "Maximum session"], rows, "No roles yet"), () => open(null)];
}

/** @param {All} all @param {() => void} done @returns {[Node, () => void]} */
function policiesOf({ policies, users, groups, roles }, done) {
  const open = (/** @type {Policy | null} */ policy) => {
    const text = json("Document", policy?.document ?? TEMPLATE);
    const hint = el("small", {}, "admin:Read allows viewing the cluster and its users. admin:Write allows changing them, and so granting any other permission. Both must be named explicitly, on the resource *.");
    edit("Policy", policy?.name ?? null, [text.field, hint], (name) => call("PUT", way("policies", name), { document: text.value() }),
      policy && (() => call("DELETE", way("policies", policy.name))), done).classList.add("large");
  };
  const holders = (/** @type {string} */ name) => [...users, ...groups, ...roles].filter(({ policies }) => policies.includes(name)).map(({ name }) => name);
  const rows = policies.map((policy) => [opener(policy.name, () => open(policy)), list(holders(policy.name))]);
  return [table(["Name", "Attached to"], rows, "No policies yet"), () => open(null)];
}
