/** @file Sign-in: a full page at the start, and a dialog when the session expires. */

import { Failure, open, resume, signIn } from "../lib/api.js";
import { el, replace } from "../lib/dom.js";
import { brought, leave } from "../lib/oidc.js";
import { attempt, copier, note, show, trouble } from "./dialog.js";

const signedIn = () => new Promise((resolve) => addEventListener("signedin", resolve, { once: true }));

/** @param {string} known the name to fill in @param {[string, string]} labels
 * @param {(name: string, secret: string) => object} proof @param {Node} [more] */
function form(known, labels, proof, more) {
  const [nameId, secretId] = labels.map((label) => label.toLowerCase().replace(" ", "_"));
  const name = el("input", { name: nameId, value: known, required: true, autocomplete: "username", spellcheck: "false", autocapitalize: "off" });
  const secret = el("input", { name: secretId, type: "password", required: true, autocomplete: "current-password" });
  const wrong = el("div", { "aria-live": "assertive" });
  const go = el("button", { class: "primary wide" }, "Sign in");
  const submit = async (/** @type {Event} */ event) => {
    event.preventDefault();
    // Each repeated attempt would count towards a lockout in the directory.
    if (go.hasAttribute("aria-busy")) return;
    go.focus();
    if (!(await attempt(wrong, () => signIn(proof(name.value.trim(), secret.value))))) secret.select();
  };
  (known ? secret : name).autofocus = true;
  return el("form", { onsubmit: submit }, el("label", {}, labels[0], name), el("label", {}, labels[1], secret), more, wrong, go);
}

function keyForm(known = "") {
  const token = el("input", { name: "session_token", autocomplete: "off", spellcheck: "false" });
  return form(known, ["Access key", "Secret key"], (access_key, secret) => ({ access_key, secret_key: secret.trim(), session_token: token.value.trim() || undefined }),
    el("details", {}, el("summary", {}, "Use temporary credentials"), el("label", {}, "Session token", token)));
}

/** A password may begin or end with a space, so it is sent as it was typed. */
const passwordForm = (known = "") => form(known, ["User name", "Password"], (username, password) => ({ username, password }));

/** Signs in through an identity provider or proxy. A user who matches several roles chooses one.
 * @param {HTMLElement} place @param {object} proof @param {string} [role] */
async function vouched(place, proof, role = "") {
  try {
    const { roles, choice } = await signIn(proof);
    if (roles?.includes(role)) await signIn({ choice, role });
    else if (roles) {
      const dialog = show("Choose a role", roles.map((role) => el("button", { type: "button", class: "wide", onclick: () => {
        dialog.close();
        vouched(place, { choice, role });
      } }, role)));
    }
  } catch (error) {
    const trust = error instanceof Failure && error.trust && JSON.stringify(error.trust, null, 2);
    if (!trust) return replace(place, trouble(error));
    show(/** @type {Failure} */ (error).message, el("p", {}, "To get access, ask an administrator to create a role with this trust policy:"),
      el("pre", { tabindex: "0" }, trust), el("footer", {}, copier(() => trust))).classList.add("large");
  }
}

/** Waits until there is a session. */
export async function enter() {
  const query = new URLSearchParams(location.search);
  history.replaceState(null, "", location.pathname + location.hash);
  // The role of a session that has ended in another tab.
  let role = query.get("again") ?? "";
  if (!role && !query.has("state") && (await resume())) return;
  const done = signedIn();
  const { provider, proxy, ldap } = await open("GET", "sign-in");
  const wrong = el("div", {});
  const ways = { proxy: () => vouched(wrong, { proxy }, role), provider: () => attempt(wrong, () => leave(role)) };
  const way = (/** @type {string} */ label, /** @type {() => void} */ onclick) => el("button", { type: "button", class: "primary wide", onclick }, label);
  document.title = "Sign in · Holdfast";
  replace(document.body, el("main", { class: "welcome" }, el("h1", { class: "brand" }, "Holdfast"), wrong,
    proxy && way(`Continue as ${proxy}`, ways.proxy), provider && way(`Sign in with ${provider.split("/")[0]}`, ways.provider),
    ldap === "available" && [el("p", {}, "Sign in with your directory account."), passwordForm()],
    ldap === "needs_tls" && el("p", { class: "trouble", role: "note" }, "Signing in with a directory password needs HTTPS. If a proxy ends TLS, an administrator must list it in trusted-proxies."),
    proxy || provider || ldap === "available" ? el("details", {}, el("summary", {}, "Use an access key"), keyForm()) : [el("p", {}, "Sign in with the same keys as your S3 client."), keyForm()]));
  /** @type {HTMLElement} */ (document.querySelector("button, input")).focus();
  if (query.has("state")) {
    await attempt(wrong, () => {
      const back = brought(query);
      role = back.role;
      return vouched(wrong, { oidc: back.oidc }, role);
    });
  } else if (role) await (query.get("via") === "proxy" ? ways.proxy() : ways.provider());
  await done;
  if (role) setTimeout(() => note("You are signed in again. You can return to your other tab."));
}

/** Prompts for a new sign-in while requests wait. Single sign-on opens a new tab, to keep uploads alive.
 * @param {import("../lib/api.js").User} before */
export async function comeBack({ via, name, access_key }) {
  const back = new AbortController();
  const ask = () => {
    const href = `?via=${via}&again=${encodeURIComponent(name.split("/")[0])}`;
    const dialog = show("Sign in again", el("p", {}, "Your session has expired. Uploads and other requests resume when you sign in."),
      via === "key" ? keyForm(access_key) : via === "ldap" ? passwordForm(name) : el("a", { class: "button primary", href, target: "_blank", autofocus: true }, "Open sign-in in a new tab"));
    // Without a session nothing else works.
    dialog.addEventListener("close", ask, { signal: back.signal });
    back.signal.addEventListener("abort", () => dialog.close());
  };
  ask();
  // Perhaps only the proxy's own session had ended.
  addEventListener("focus", resume, { signal: back.signal });
  await signedIn();
  back.abort();
}
