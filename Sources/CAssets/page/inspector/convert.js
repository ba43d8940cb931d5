// Converts captured requests to curl commands, to and from HAR 1.2, and into a line diff.

import { asText, body, decodedBody, fromLatin1, header, toBase64, toLatin1, toUTF8 } from './decode.js';

/** A request's URL. A visitor chooses the Host header, so `origin` takes its place where it matters. */
function url(request, origin) {
  const scheme = header(request, 'x-forwarded-proto') === 'https' ? 'https' : 'http';
  return `${origin ?? `${scheme}://${header(request, 'host')}`}${request.uri.startsWith('/') ? '' : '/'}${request.uri}`;
}

// Backslashes and control characters are never written literally: shells and terminals disagree about them.
const isPlain = (text) => !/[^ -[\]-~]/.test(text);
const printf = (text) => `printf '${text.replace(/[^ -~]|['%\\]|^-/g, (byte) => `\\${byte.charCodeAt(0).toString(8).padStart(3, '0')}`)}'`;
const quote = (text) => (isPlain(text) ? `'${text.replaceAll("'", "'\\''")}'` : `"$(${printf(text)})"`);

/** A shell command that sends the request straight to the service. */
export function curl(request, service, host) {
  const data = toLatin1(body(request));
  const isSocket = service.startsWith('unix:');
  const method = request.method === 'HEAD' ? '--head' : `-X ${quote(request.method)}`;
  const words = [`curl --globoff --path-as-is ${method} ${quote(url(request, isSocket ? 'http://localhost' : service))}`];
  if (isSocket) words.push(`--unix-socket ${quote(service.slice(5))}`);
  // Without this, curl adds headers that the request did not have.
  for (const name of ['accept', 'user-agent', 'content-type']) if (!header(request, name)) words.push(`-H '${name}:'`);
  for (const [name, sent] of request.header_list) {
    const value = (/^host$/i.test(name) && host) || sent;
    if (!/^(content-length|transfer-encoding|connection|x-piko-.*)$/i.test(name)) words.push(`-H ${quote(value ? `${name}: ${value}` : `${name};`)}`);
  }
  if (data) words.push(isPlain(data) ? `--data-raw ${quote(data)}` : '--data-binary @-');
  return (isPlain(data) ? '' : `${printf(data)} | `) + words.join(' \\\n  ');
}

const named = (pairs) => [...pairs].map(([name, value]) => ({ name, value }));

function content(message, bytes) {
  const text = asText(bytes);
  return { mimeType: header(message, 'content-type'), ...(text === null ? { text: toBase64(bytes), encoding: 'base64' } : { text }) };
}

function harMessage(message) {
  const { proto, header_list: headers, body_size: bodySize, truncated } = message;
  return { httpVersion: proto, headers: named(headers), cookies: [], headersSize: -1, bodySize, _truncated: truncated };
}

export async function toHAR(entry) {
  const { request } = entry;
  const response = entry.response ?? { proto: '', status: '', header_list: [], raw: '', body_size: 0, body_kept: 0 };
  const { bytes, isWhole } = await decodedBody(response);
  const time = (entry.duration ?? 0) / 1e6;
  return {
    startedDateTime: entry.start, time, cache: {}, timings: { send: 0, wait: time, receive: 0 }, _endpoint: entry.tunnel_name,
    request: {
      ...harMessage(request), method: request.method, url: url(request), queryString: named(new URLSearchParams(request.uri.replace(/^[^?]*/, ''))),
      postData: request.body_kept ? content(request, body(request)) : undefined,
    },
    response: {
      ...harMessage(response), _truncated: response.truncated || !isWhole, status: entry.status_code, statusText: response.status.slice(4),
      redirectURL: header(response, 'location'), content: { size: bytes.length, ...content(response, bytes) },
    },
  };
}

function rawMessage(line, headers, data, size) {
  const bytes = data?.encoding === 'base64' ? fromLatin1(atob(data.text ?? '')) : toUTF8(data?.text ?? '');
  const lines = headers.filter(({ name }) => !name.startsWith(':')).map(({ name, value }) => `${name}: ${value}`);
  const head = [line, ...lines, '', ''].join('\r\n').replace(/[^\0-\xff]+/g, (text) => toLatin1(toUTF8(text)));
  // Both messages must fit into one API request.
  return { raw: btoa(head + toLatin1(bytes.subarray(0, 262144))), body_size: Math.max(bytes.length, size ?? 0) };
}

/** A HAR entry as the body of POST /api/entries. */
export function fromHAR({ request, response, time, startedDateTime }) {
  const [, host, path] = request.url.match(/^\w+:\/\/([^/?#]*)\/?([^#]*)/);
  const headers = request.headers.some(({ name }) => /^host$/i.test(name)) ? request.headers : [{ name: 'Host', value: host }, ...request.headers];
  const status = `HTTP/1.1 ${response?.status} ${response?.statusText ?? ''}`;
  return {
    duration: Math.round(time * 1e6), start_unix_nanoseconds: Date.parse(startedDateTime) * 1e6,
    request: { ...rawMessage(`${request.method} /${path} HTTP/1.1`, headers, request.postData, request.bodySize), truncated: request._truncated },
    response: response?.status ? rawMessage(status, response.headers, response.content, response._truncated ? response.bodySize : 0) : undefined,
  };
}

/** Aligns two lists of lines as [left, right] pairs. It looks at most 40 lines ahead for a match, which bounds its time. */
export function align(left, right) {
  const pairs = [];
  const nextMatch = (x, y) => {
    for (let distance = 1; distance <= 40; distance++) {
      for (let skip = 0; skip <= distance && x + skip < left.length; skip++) {
        if (left[x + skip] === right[y + distance - skip]) return [skip, distance - skip];
      }
    }
    return [1, 1];
  };
  for (let x = 0, y = 0; x < left.length || y < right.length;) {
    const [removed, added] = left[x] === right[y] ? [1, 1] : nextMatch(x, y);
    for (let row = 0; row < Math.max(removed, added); row++) pairs.push([row < removed ? left[x++] : undefined, row < added ? right[y++] : undefined]);
  }
  return pairs;
}
