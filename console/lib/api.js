// Everything that the page asks for goes through here. Who is asked for a sign-in waits, and goes on when it was given.

/** @typedef {{name: string, kind: string, via: string, person: string | null, access_key: string, until_ms: number, may_read_cluster: boolean,
 *   may_change_cluster: boolean, region: string, s3_url: string | null, version: string, header?: string}} User */
/** @typedef {{bucket?: string, key?: string, [parameter: string]: string | number | undefined}} Named */

const HEADER = "x-holdfast-console";
const KEPT = "holdfast-console";

/** What this page sends with every call; another tab may have another by now. */
let header = localStorage.getItem(KEPT) ?? "";
/** @type {User | null} */
let user = null;
/** @type {Promise<void> | null} */
let returning = null;
/** @type {(before: User) => Promise<unknown>} */
let ask = () => new Promise(() => {});

/** Something that was refused or failed. */
export class Failure extends Error {
  /** @param {string} message @param {{status?: number, code?: string, request?: string, trust?: object}} facts */
  constructor(message, { status = 0, code = "", request = "", trust } = {}) {
    super(message);
    this.status = status;
    this.code = code;
    this.request = request;
    this.trust = trust;
  }
}

/** Who has signed in. */
export function me() {
  if (!user) throw new Failure("Nobody has signed in");
  return user;
}

/** How a lost session is asked for again.
 * @param {typeof ask} how */
export function onLost(how) {
  ask = how;
}

/** @param {string} method @param {string} path @param {unknown} [body] */
async function send(method, path, body, value = header) {
  const headers = { [HEADER]: value, "content-type": "application/json" };
  let response;
  try {
    response = await fetch(path, { method, headers, body: body === undefined ? undefined : JSON.stringify(body), redirect: "manual" });
  } catch {
    throw new Failure("The server does not answer");
  }
  // A page in the place of an answer is that of a proxy, which wants a sign-in.
  const ours = response.headers.get("content-type")?.startsWith("application/json");
  if (response.type === "opaqueredirect" || (!ours && response.status < 500)) return { status: 401, body: { error: "sign in first" } };
  const answer = ours ? await response.json().catch(() => null) : null;
  return { status: response.status, body: answer ?? { error: `The server answers ${response.status}` } };
}

/** Asks the console's own routes and those of the admin API.
 * @param {string} method @param {string} path @param {unknown} [body] @returns {Promise<any>} */
export async function call(method, path, body) {
  for (;;) {
    const used = header;
    const answer = await send(method, path, body);
    if (answer.status === 401) {
      await again(used);
      continue;
    }
    return accepted(answer);
  }
}

/** @param {{status: number, body: any}} answer */
function accepted({ status, body }) {
  if (status >= 400) throw new Failure(body.error, { status, trust: body.trust });
  return body;
}

/** Asks for what needs no session.
 * @param {string} method @param {string} path @param {unknown} [body] */
export async function open(method, path, body) {
  return accepted(await send(method, path, body));
}

/** Lines of JSON as they come, until `left`.
 * @param {string} path @param {AbortSignal} left @param {(line: any) => void} take @param {(gateway: string | null) => void} begun */
export async function follow(path, left, take, begun) {
  await call("GET", "session");
  const response = await fetch(path, { headers: { [HEADER]: header }, signal: left });
  if (!response.ok || !response.body) throw new Failure(`The server answers ${response.status}`, { status: response.status });
  begun(response.headers.get("x-holdfast-gateway"));
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  for (;;) {
    const { value, done } = await reader.read();
    if (done) return;
    const lines = (rest + value).split("\n");
    rest = lines.pop() ?? "";
    for (const line of lines) take(JSON.parse(line));
  }
}

/** Leaves nothing of this user's lists and uploads.
 * @returns {Promise<never>} */
function anew(target = location.pathname) {
  header = "";
  dispatchEvent(new Event("signedout"));
  document.body.replaceChildren();
  location.replace(target);
  return new Promise(() => {});
}

/** The same user goes on with a new session. For another one the page begins anew, before anything is sent in their name.
 * @param {User} next @param {string} value */
async function adopt(next, value) {
  if (user && (user.name !== next.name || user.kind !== next.kind)) await anew();
  [user, header] = [next, value];
  dispatchEvent(new Event("signedin"));
}

/** Signs in, unless there are roles to choose from.
 * @param {object} proof @returns {Promise<{roles?: string[], choice?: string}>} */
export async function signIn(proof) {
  const answer = await open("POST", "session", proof);
  if (answer.header) {
    localStorage.setItem(KEPT, answer.header);
    await adopt(answer, answer.header);
  }
  return answer;
}

/** Takes up this browser's session; says whether there is one. */
export async function resume() {
  const value = localStorage.getItem(KEPT);
  if (!value) return false;
  const answer = await send("GET", "session", undefined, value);
  if (answer.status === 401) return false;
  await adopt(accepted(answer), value);
  return true;
}

/** Ends the session; nothing of it stays. */
export async function signOut() {
  await send("DELETE", "session").catch(() => {}); // Without the header's value the cookie is worth nothing.
  localStorage.clear();
  sessionStorage.clear();
  await anew(me().via === "proxy" ? "/oauth/sign_out" : undefined);
}

/** Waits until the same user is signed in again.
 * @param {string} used what the refused call had sent */
function again(used) {
  const back = async () => {
    // Another call has found out already, or another tab.
    if (used !== header || (localStorage.getItem(KEPT) !== header && (await resume()))) return;
    await ask(me());
  };
  returning ??= back().finally(() => {
    returning = null;
  });
  return returning;
}

// Somebody has signed in or out in another tab.
addEventListener("storage", () => user && (localStorage.getItem(KEPT) ? resume() : anew()));

/** @param {string} path @param {Record<string, string | number | undefined>} [parameters] */
export function url(path, parameters = {}) {
  const given = Object.entries(parameters).filter(([, value]) => value !== undefined);
  const query = given.map(([name, value]) => `${encodeURIComponent(name)}=${encodeURIComponent(String(value))}`);
  return query.length ? `${path}?${query.join("&")}` : path;
}

const TEXT = /** @type {const} */ ({ "&lt;": "<", "&gt;": ">", "&quot;": '"', "&apos;": "'", "&amp;": "&" });

/** What an error document says, which may have come as text.
 * @param {XMLHttpRequest} request */
function fault(request) {
  const said = request.responseType === "document" ? request.responseXML : request.responseType === "text" ? request.responseText : "";
  const part = (/** @type {string} */ name) => {
    if (typeof said !== "string") return said?.getElementsByTagName(name)[0]?.textContent ?? "";
    const found = said.match(new RegExp(`<${name}>([^<]*)</${name}>`));
    return (found?.[1] ?? "").replace(/&(lt|gt|quot|apos|amp);/g, (c) => TEXT[/** @type {keyof typeof TEXT} */ (c)]);
  };
  const status = request.status;
  const message = part("Message") || (status === 404 ? "There is no such object" : status === 403 ? "You may not do that" : status === 503 ? "The cluster does not answer now: try again" : `S3 answers ${status}`);
  return new Failure(message, { status, code: part("Code"), request: request.getResponseHeader("x-amz-request-id") ?? "" });
}

/** @typedef {{headers?: Record<string, string>, body?: XMLHttpRequestBodyInit, as?: "document" | "text" | "arraybuffer",
 *   onprogress?: (sent: number) => void, signal?: AbortSignal}} Sent */
/** @typedef {{status: number, header: (name: string) => string | null, xml: Document, text: string, bytes: ArrayBuffer}} Answer */

/** One request to S3. `fetch` tells no progress, and a document that a request reads needs no parser of ours.
 * @param {string} method @param {Named} named @param {Sent} sent @returns {Promise<XMLHttpRequest>} */
function once(method, named, { headers = {}, body, as = "document", onprogress, signal }) {
  return new Promise((resolve, reject) => {
    const request = new XMLHttpRequest();
    request.open(method, url("s3", named));
    request.responseType = as;
    if (as === "document") request.overrideMimeType("text/xml");
    request.setRequestHeader(HEADER, header);
    for (const [name, value] of Object.entries(headers)) request.setRequestHeader(name, value);
    if (onprogress) request.upload.onprogress = (event) => onprogress(event.loaded);
    request.onload = () => resolve(request);
    request.onerror = () => reject(new Failure("The connection broke off"));
    request.onabort = () => reject(new DOMException("stopped", "AbortError"));
    if (signal?.aborted) return reject(new DOMException("stopped", "AbortError"));
    signal?.addEventListener("abort", () => request.abort());
    request.send(body ?? null);
  });
}

/** Asks S3. An error is a {@link Failure} with S3's code.
 * @param {string} method @param {Named} named @param {Sent} [sent] @returns {Promise<Answer>} */
export async function s3(method, named, sent = {}) {
  for (;;) {
    const used = header;
    const request = await once(method, named, sent).catch(async (error) => {
      // A proxy's redirect to its sign-in looks like a broken connection.
      if (error instanceof Failure && (await send("GET", "session")).status === 401) return null;
      throw error;
    });
    const ours = request?.getResponseHeader("x-amz-request-id") || request?.getResponseHeader("content-type")?.startsWith("application/json");
    if (!request || request.status === 401 || (!ours && (request.status < 400 || request.status === 403))) {
      await again(used);
      continue;
    }
    if (request.status >= 400) throw fault(request);
    return {
      status: request.status,
      header: (name) => request.getResponseHeader(name),
      get xml() {
        return /** @type {Document} */ (request.responseXML);
      },
      get text() {
        return request.responseText;
      },
      get bytes() {
        return request.response;
      },
    };
  }
}

/** The text of an element's child.
 * @param {Element | Document} parent @param {string} name */
export function child(parent, name) {
  for (const element of parent.getElementsByTagName(name)) if (element.parentNode === parent) return element.textContent ?? "";
  return "";
}

/** A name in a listing that was asked for with `encoding-type=url`.
 * @param {string} text */
export function decoded(text) {
  return decodeURIComponent(text.replace(/\+/g, "%20"));
}

/** The address of an object for links, images and videos, which send no header.
 * @param {{bucket: string, key: string, version?: string, view?: boolean, zip?: boolean}} wanted */
export async function address(wanted) {
  return url("file", { ticket: (await call("POST", "ticket", wanted)).ticket });
}
