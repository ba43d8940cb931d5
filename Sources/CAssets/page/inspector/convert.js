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
const quotePath = (path) => quote(toLatin1(toUTF8(path)));

/** The flags with which curl connects to the service as the agent does. */
function connectionFlags(request, service, { http_version: version, tls = {} }) {
  const flags = [];
  if (service.startsWith('unix:')) flags.push(`--unix-socket ${quotePath(service.slice(5))}`);
  if (!service.startsWith('https:')) {
    const isGRPC = /^application\/grpc($|[+;])/i.test(header(request, 'content-type'));
    const isHTTP2 = service.startsWith('h2c:') || version === '2' || (version === 'auto' && isGRPC);
    return isHTTP2 && !header(request, 'upgrade') ? ['--http2-prior-knowledge', ...flags] : flags;
  }
  if (version === '1.1') flags.push('--http1.1');
  if (tls.insecure_skip_verify) flags.push('--insecure');
  for (const [flag, path] of [['cacert', tls.root_cas], ['cert', tls.cert], ['key', tls.key]]) if (path) flags.push(`--${flag} ${quotePath(path)}`);
  return flags;
}

/** A shell command that sends the request straight to the service. `config` is the listener's, from /api/tunnels. */
export function curl(request, service, host, config = {}) {
  const data = toLatin1(body(request));
  const origin = service.startsWith('unix:') ? 'http://localhost' : service.replace(/^h2c:/, 'http:').replace(/\/$/, '');
  const method = request.method === 'HEAD' ? '--head' : `-X ${quote(request.method)}`;
  const words = [`curl --globoff --path-as-is ${method} ${quote(url(request, origin))}`, ...connectionFlags(request, service, config)];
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

const valueOf = (headers, key) => headers.find(({ name }) => name.toLowerCase() === key)?.value;

/** Rebuilds a form from its fields. Browsers leave out the contents of uploaded files, and then the result is not whole. */
function form(params, type) {
  if (!/^multipart\//i.test(type)) return { type, text: `${new URLSearchParams(params.map(({ name, value }) => [name, value ?? '']))}`, isWhole: true };
  const declared = type.match(/boundary="?([^";]+)/i)?.[1];
  const boundary = declared ?? 'piko-imported-form-boundary';
  const quoted = (text) => `"${text.replace(/["\r\n]/g, encodeURIComponent)}"`;
  const parts = params.map(({ name, value, fileName, contentType }) => [
    `--${boundary}`, `Content-Disposition: form-data; name=${quoted(name)}${fileName ? `; filename=${quoted(fileName)}` : ''}`,
    ...contentType ? [`Content-Type: ${contentType}`] : [], '', value ?? '', '',
  ].join('\r\n'));
  const isWhole = !params.some(({ value, fileName }) => value === '(binary)' || (fileName && !value));
  return { type: declared ? type : `${type}; boundary=${boundary}`, text: `${parts.join('')}--${boundary}--\r\n`, isWhole };
}

/** A request whose body is not in the file counts as truncated, so that it is not replayed without a warning. */
function rawRequest({ method, url: address, headers: given, postData, bodySize, _truncated: wasTruncated }) {
  const [, host, path] = address.match(/^\w+:\/\/(?:[^/?#]*@)?([^/?#]*)\/?([^#]*)/);
  const headers = valueOf(given, 'host') === undefined ? [{ name: 'Host', value: host }, ...given] : [...given];
  const declaredType = valueOf(given, 'content-type') ?? postData?.mimeType;
  const rebuilt = !postData?.text && postData?.params?.length ? form(postData.params, declaredType || 'application/x-www-form-urlencoded') : null;
  const type = rebuilt?.type ?? declaredType;
  const place = headers.findIndex(({ name }) => /^content-type$/i.test(name));
  if (type) headers[place < 0 ? headers.length : place] = { name: headers[place]?.name ?? 'Content-Type', value: type };
  const size = rebuilt ? 0 : bodySize > 0 ? bodySize : Number(valueOf(given, 'content-length')) || 0;
  const lacksBody = rebuilt ? !rebuilt.isWhole : !postData && bodySize !== 0 && valueOf(given, 'transfer-encoding') !== undefined;
  return { ...rawMessage(`${method} /${path} HTTP/1.1`, headers, rebuilt ?? postData, size), truncated: wasTruncated || lacksBody };
}

/** A HAR entry as the body of POST /api/entries. */
export function fromHAR({ request, response, time, startedDateTime }) {
  const status = `HTTP/1.1 ${response?.status} ${response?.statusText ?? ''}`;
  return {
    duration: Math.round(time * 1e6), start_unix_nanoseconds: Date.parse(startedDateTime) * 1e6, request: rawRequest(request),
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
