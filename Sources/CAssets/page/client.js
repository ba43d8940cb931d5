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

export const session = { token: withStorage((storage) => storage.getItem(STORED_KEY)), mayChange: false };

export function forgetKey() {
  Object.assign(session, { token: null, mayChange: false });
  withStorage((storage) => storage.removeItem(STORED_KEY));
}

/** The nodes' host names, by ID. */
export const hosts = new Map();

export const nodeLabel = (id) => hosts.get(id) && hosts.get(id) !== id ? `${id} (${hosts.get(id)})` : id;

export class Refusal extends Error {
  constructor(status, text, body = {}) {
    super(text);
    Object.assign(this, { status, reason: body.error ?? text, field: body.field });
  }
}

async function send(target, patience, { headers = {}, ...options } = {}) {
  let answer;
  try {
    answer = await fetch(target, {
      ...options, headers: session.token ? { ...headers, Authorization: `Bearer ${session.token}` } : headers,
      credentials: "omit", cache: "no-store", redirect: "error", signal: AbortSignal.timeout(patience),
    });
    if (answer.ok && session.token && answer.headers.has("x-piko-admin-host")) {
      withStorage((storage) => storage.setItem(STORED_KEY, session.token));
    }
    if (answer.ok) return await answer.json();
  } catch (error) {
    throw new Refusal(0, error.name === "TimeoutError" ? `no answer within ${patience / 1000} s` : "no connection");
  }
  const body = await answer.json().catch(() => ({}));
  throw new Refusal(answer.status, `status ${answer.status}${body.error ? `: ${body.error}` : ""}`, body);
}

/** A status document of the named node, or of any. */
export const ask = (path, node) => send(`../status/${path}${node ? `?forward=${encodeURIComponent(node)}` : ""}`, PATIENCE);

/** Answers `missing` if the node is too old to have the document. */
export async function askIfKnown(path, node, missing) {
  try {
    return await ask(path, node);
  } catch (error) {
    if (error.status === 404) return missing;
    throw error;
  }
}

export function api(method, path, body, headers = {}) {
  if (body) headers = { ...headers, "Content-Type": "application/json" };
  return send(`../api/v1/${path}`, API_PATIENCE, { method, headers, body: body ? JSON.stringify(body) : null });
}

/** Moves the key of `piko server page` from the address bar into memory. Returns whether there was one. */
export function takeKey() {
  if (!location.hash.startsWith("#key=")) return false;
  session.token = location.hash.slice("#key=".length);
  history.replaceState(null, "", "#/overview");
  return true;
}
