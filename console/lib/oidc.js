/** @file The OIDC authorization code flow. State, nonce and PKCE verifier stay in this tab, so unsolicited codes are rejected. */

import { Failure, open } from "./api.js";

const KEPT = "holdfast-sign-in";

const text = (/** @type {Uint8Array} */ bytes) => btoa(String.fromCharCode(...bytes)).replace(/\+/g, "-").replace(/\//g, "_").replace(/=/g, "");
const drawn = () => text(crypto.getRandomValues(new Uint8Array(32)));

/** Redirects to the identity provider.
 * @param {string} role the role to assume afterwards, if several match */
export async function leave(role) {
  const { endpoint, client_id, scope } = await open("GET", "sign-in/provider");
  const [state, nonce, verifier, redirect_uri] = [drawn(), drawn(), drawn(), location.origin + location.pathname];
  const code_challenge = text(new Uint8Array(await crypto.subtle.digest("SHA-256", new TextEncoder().encode(verifier))));
  sessionStorage.setItem(KEPT, JSON.stringify({ state, role, page: location.hash, secrets: { nonce, verifier, redirect_uri } }));
  const target = new URL(endpoint);
  const asked = { response_type: "code", client_id, scope, redirect_uri, state, nonce, code_challenge, code_challenge_method: "S256" };
  for (const [name, value] of Object.entries(asked)) target.searchParams.set(name, value);
  location.assign(target);
}

/** Validates the provider's redirect and extracts the code.
 * @param {URLSearchParams} query @returns {{oidc: object, role: string}} */
export function brought(query) {
  const kept = JSON.parse(sessionStorage.getItem(KEPT) ?? "null");
  sessionStorage.removeItem(KEPT);
  if (!kept || kept.state !== query.get("state")) throw new Failure("This sign-in was not started in this tab. Sign in again.");
  history.replaceState(null, "", location.pathname + kept.page);
  const code = query.get("code");
  if (!code) throw new Failure(`The identity provider returned an error: ${query.get("error_description") ?? query.get("error")}`);
  return { oidc: { code, ...kept.secrets }, role: kept.role };
}
