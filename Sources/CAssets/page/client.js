// Requests to the admin port. The credential stays in this tab's memory.
// At admin.host it is also in the tab's sessionStorage. Elsewhere, as at localhost:8002, another program may have the origin later.

const PATIENCE = 6000;           // for a status document
const API_PATIENCE = 17_000;     // longer than the API's own limit, so that its answer arrives

const STORED_KEY = "admin-key";

/** Browsers that block site data throw. The key then lasts until a reload. */
function withStorage(use) {
  try {
    return use(sessionStorage);
  } catch {
    return null;
  }
}

/** `server`: how the node is set up. Null until it has answered. */
export const session = { token: withStorage((storage) => storage.getItem(STORED_KEY)), mayChange: false, server: null };

export function forgetKey() {
  Object.assign(session, { token: null, mayChange: false });
  withStorage((storage) => storage.removeItem(STORED_KEY));
}

/** The nodes' host names, by ID. */
export const hosts = new Map();

export const nodeLabel = (id) => hosts.get(id) && hosts.get(id) !== id ? `${id} (${hosts.get(id)})` : id;

/** The devices' aliases. At a tenant, both names start with TENANT/. */
export const aliases = new Map();

/** The alias of a device's endpoint, if it has one. */
export function aliasOf(key) {
  for (let end = key.length; aliases.size && end > 0; end = key.lastIndexOf("-", end - 1)) {
    const alias = aliases.get(key.slice(0, end));
    if (alias) return alias + key.slice(end);
  }
  return "";
}

/** An agent may give its endpoint any name, so an alias never stands alone. */
export const withAlias = (name, alias) => alias ? `${name} (${alias})` : name;
export const endpointLabel = (key) => withAlias(key, aliasOf(key));

export class Refusal extends Error {
  constructor(status, text, body = {}) {
    super(text);
    Object.assign(this, { status, reason: body.error ?? text, field: body.field });
  }
}

/** A proxy's own login needs the cookies and the Authorization header. */
const BESIDE_LOGIN = { header: "x-piko-authorization", credentials: "same-origin" };
/** At admin.host, cookies could only come from users' sites. */
const PLAIN = { header: "Authorization", credentials: "omit" };

/** A relative URL would inherit the user and password of the page's own, and fetch refuses those. */
const absolute = (target) => new URL(target, location.origin + location.pathname).href;

function request(target, timeout, { header, credentials }, token, { headers = {}, ...options } = {}) {
  return fetch(absolute(target), {
    ...options, headers: token ? { ...headers, [header]: `Bearer ${token}` } : headers,
    credentials, cache: "no-store", redirect: "manual", signal: AbortSignal.timeout(timeout),
  });
}

async function findStyle(token) {
  const file = await request("icon.svg", PATIENCE, BESIDE_LOGIN, null, { method: "HEAD" });
  if (file.headers.has("x-piko-admin-host")) return PLAIN;
  if (!token) return BESIDE_LOGIN;
  // The admin port may be shared through a Piko tunnel, which removes x-piko-authorization.
  for (const style of [BESIDE_LOGIN, PLAIN]) {
    const answer = await request("../api/v1/access", PATIENCE, style, token);
    if (answer.ok && ((await answer.json()).may_change || !token.startsWith("piko_admin"))) return style;
    if (!answer.ok && answer.status !== 401) break;
  }
  return BESIDE_LOGIN;
}

/** How requests carry the current token: { token, style }. */
let found = null;

function styleFor(token) {
  if (found?.token !== token) {
    found = { token, style: findStyle(token) };
    found.style.catch(() => { found = null; });
  }
  return found.style;
}

async function send(target, timeout, options) {
  const { token } = session;
  let answer;
  try {
    answer = await request(target, timeout, await styleFor(token), token, options);
    if (answer.ok && session.token && answer.headers.has("x-piko-admin-host")) {
      withStorage((storage) => storage.setItem(STORED_KEY, session.token));
    }
    if (answer.ok) return await answer.json();
  } catch (error) {
    throw new Refusal(0, error.name === "TimeoutError" ? `no answer within ${timeout / 1000} s` : "no connection");
  }
  if (answer.type === "opaqueredirect") throw new Refusal(0, "a proxy redirects the request; reload the page to log in there");
  const body = await answer.json().catch(() => ({}));
  throw new Refusal(answer.status, `status ${answer.status}${body.error ? `: ${body.error}` : ""}`, body);
}

/** A status document of the named node, or of any. */
export const ask = (path, node) => send(`../status/${path}${node ? `?forward=${encodeURIComponent(node)}` : ""}`, PATIENCE);

export function api(method, path, body, headers = {}) {
  if (body) headers = { ...headers, "Content-Type": "application/json" };
  return send(`../api/v1/${path}`, API_PATIENCE, { method, headers, body: body ? JSON.stringify(body) : null });
}

/** Moves the key of `piko server ui` from the address bar into memory. Returns whether there was one. */
export function takeKey() {
  if (!location.hash.startsWith("#key=")) return false;
  session.token = location.hash.slice("#key=".length);
  history.replaceState(null, "", "#/overview");
  return true;
}
