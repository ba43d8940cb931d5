// Turns captured bytes into readable text: compressed bodies, JSON, server-sent events, WebSocket frames and gRPC messages.

const INFLATED_MAX = 1 << 20;
const HEX_MAX = 4096;
export const MESSAGES_MAX = 500;

export const fromLatin1 = (text) => Uint8Array.from(text, (character) => character.charCodeAt(0));
export const toLatin1 = (bytes) => Array.from(bytes, (byte) => String.fromCharCode(byte)).join('');
export const toBase64 = (bytes) => btoa(toLatin1(bytes));
export const toUTF8 = (text) => new TextEncoder().encode(text);
export const header = (message, key) => message?.header_list.find(([name]) => name.toLowerCase() === key)?.[1] ?? '';
const hexByte = (byte) => byte.toString(16).padStart(2, '0');
const number = (bytes) => bytes.reduce((sum, byte) => sum * 256 + byte, 0);

export function body(message) {
  const raw = atob(message.raw);
  return fromLatin1(raw.slice(raw.length - message.body_kept));
}

function concat(parts) {
  const all = new Uint8Array(parts.reduce((sum, part) => sum + part.length, 0));
  let offset = 0;
  for (const part of parts) {
    all.set(part, offset);
    offset += part.length;
  }
  return all;
}

/** The bytes as text, or null if they are binary. `mayBeCut` tolerates half a character at the end. */
export function asText(bytes, mayBeCut = false) {
  try {
    const text = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(bytes, { stream: mayBeCut });
    return /[\0-\x08\x0b\x0c\x0e-\x1f\x7f]/.test(text) ? null : text;
  } catch {
    return null;
  }
}

export function readable(bytes) {
  const text = asText(bytes, bytes.length > 3);
  if (text !== null) return text;
  const lines = [];
  for (let start = 0; start < Math.min(bytes.length, HEX_MAX); start += 12) {
    const row = bytes.subarray(start, start + 12);
    lines.push(`${Array.from(row, hexByte).join(' ').padEnd(36)} ${toLatin1(row).replace(/[^ -~]/g, '.')}`);
  }
  if (bytes.length > HEX_MAX) lines.push(`… ${bytes.length} bytes in all; export HAR for the rest`);
  return lines.join('\n');
}

/** Indents JSON without re-encoding it, which would round large numbers. Other text is returned unchanged. */
export function indented(text) {
  try {
    JSON.parse(text);
  } catch {
    return text;
  }
  let depth = 0;
  const line = () => `\n${'  '.repeat(Math.min(depth, 16))}`;
  return text.replace(/"(?:[^"\\]|\\.)*"|\{\}|\[\]|[{}[\],:]|\s+/g, (token) => {
    if (token === '{' || token === '[') depth += 1;
    if (token === '}' || token === ']') depth -= 1;
    if (['{', '[', ','].includes(token)) return token + line();
    if (['}', ']'].includes(token)) return line() + token;
    return token === ':' ? ': ' : token.trim();
  });
}

/** Decompresses as much as possible, within a limit. */
async function inflate(bytes, format, limit = INFLATED_MAX) {
  const parts = [];
  let offset = 0;
  // Small inputs keep a compression bomb from expanding far beyond the limit.
  const pull = (source) => (offset < bytes.length ? source.enqueue(bytes.subarray(offset, offset += 2048)) : source.close());
  try {
    const reader = new ReadableStream({ pull }).pipeThrough(new DecompressionStream(format)).getReader();
    for (let size = 0; size < limit; size += parts.at(-1).length) {
      const { value, done } = await reader.read();
      if (done) return { bytes: concat(parts), isWhole: true };
      parts.push(value);
    }
  } catch {
    // A truncated body still has a readable start.
  }
  return { bytes: concat(parts).subarray(0, limit), isWhole: false };
}

/** The body without its Content-Encoding, if the browser can decode that. Otherwise `unreadable` names the encoding. */
export async function decodedBody(message) {
  const encoding = header(message, 'content-encoding').toLowerCase().replace(/^identity$/, '');
  const bytes = body(message);
  const result = encoding && await inflate(bytes, { br: 'brotli', 'x-gzip': 'gzip' }[encoding] ?? encoding);
  if (result && (result.bytes.length || result.isWhole)) return { ...result, encoding };
  // An imported body is already decoded, although its header names an encoding.
  return { bytes, isWhole: true, unreadable: encoding && asText(bytes, true) === null ? encoding : '' };
}

function* events(bytes) {
  for (const match of toLatin1(bytes).matchAll(/[^\r\n][^]*?(?=\r?\n\r?\n|$)/g)) {
    yield { start: match.index, label: 'event', data: fromLatin1(match[0]) };
  }
}

async function* grpcMessages(bytes) {
  for (let start = 0; start + 5 <= bytes.length;) {
    const size = number(bytes.subarray(start + 1, start + 5));
    const data = bytes.subarray(start + 5, start + 5 + size);
    const plain = bytes[start] === 1 ? (await inflate(data, 'gzip', 65536)).bytes : data;
    yield { start, label: `gRPC message, ${size} bytes${bytes[start] === 1 ? ', compressed' : ''}`, data: plain.length ? plain : data };
    start += 5 + size;
  }
}

function* frames(bytes) {
  for (let start = 0; start + 2 <= bytes.length;) {
    const [first, second] = bytes.subarray(start, start + 2);
    const lengthEnd = start + 2 + ({ 126: 2, 127: 8 }[second & 127] ?? 0);
    const size = lengthEnd > start + 2 ? number(bytes.subarray(start + 2, lengthEnd)) : second & 127;
    const from = lengthEnd + (second & 128 ? 4 : 0);
    const data = bytes.subarray(from, from + size).map((byte, index) => (second & 128 ? byte ^ bytes[lengthEnd + index % 4] : byte));
    const isLast = first >= 128 || from + size >= bytes.length;
    yield { start, opcode: first & 15, isLast, isCompressed: (first & 64) > 0, data };
    start = from + size;
  }
}

/** Inflates a message (RFC 7692). It may refer to earlier messages, so their last 32 KiB go in front as a stored block. */
async function inflateMessage(data, history) {
  const size = history.length;
  const stream = concat([[0, size, size >> 8, ~size, ~size >> 8], history, data, [0, 0, 255, 255, 1, 0, 0, 255, 255]]);
  return (await inflate(stream, 'deflate-raw')).bytes.subarray(size);
}

async function* webSocketMessages(bytes) {
  const names = { 1: 'text', 2: 'binary', 8: 'close', 9: 'ping', 10: 'pong' };
  const fragments = [];
  let history = new Uint8Array();
  for (const frame of frames(bytes)) {
    if (frame.opcode < 8) fragments.push(frame);
    if (!frame.isLast) continue;
    const parts = frame.opcode < 8 ? fragments.splice(0) : [frame];
    const { start, opcode, isCompressed } = parts[0];
    let data = concat(parts.map((part) => part.data));
    if (isCompressed) {
      data = await inflateMessage(data, history);
      history = concat([history, data]).subarray(-32768);
    }
    const hasCode = opcode === 8 && data.length >= 2;
    yield { start, label: hasCode ? `close ${number(data.subarray(0, 2))}` : names[opcode] ?? 'unknown', data: data.subarray(hasCode ? 2 : 0) };
  }
}

function splitter(entry, side) {
  if (entry.status_code === 101) return /websocket/i.test(header(entry.response, 'upgrade')) ? webSocketMessages : null;
  const type = header(entry[side], 'content-encoding') ? '' : header(entry[side], 'content-type');
  if (/^application\/grpc(?!-web-text)/i.test(type)) return grpcMessages;
  return /^text\/event-stream/i.test(type) ? events : null;
}

/** The messages in one side's body, with their arrival times; null if the body is not a stream of messages. */
export async function messages(entry, side) {
  const split = splitter(entry, side);
  if (!split) return null;
  const found = [];
  let [piece, end, size] = [-1, 0, 0];
  for await (const message of split(body(entry[side]))) {
    while (end <= message.start) end += entry[side].pieces[++piece][0];
    const time = entry[side].pieces[piece][1];
    size += message.data.length + 64;
    if (size > INFLATED_MAX) return [...found, { side, time, label: 'the rest is too large to show', data: new Uint8Array() }];
    found.push({ ...message, side, time });
  }
  return found;
}

export function grpcStatus(response) {
  const names = `OK CANCELLED UNKNOWN INVALID_ARGUMENT DEADLINE_EXCEEDED NOT_FOUND ALREADY_EXISTS PERMISSION_DENIED RESOURCE_EXHAUSTED
    FAILED_PRECONDITION ABORTED OUT_OF_RANGE UNIMPLEMENTED INTERNAL UNAVAILABLE DATA_LOSS UNAUTHENTICATED`.split(/\s+/);
  const code = response && header({ header_list: [...response.trailers, ...response.header_list] }, 'grpc-status');
  return code && `gRPC status ${code} ${names[Number(code)] ?? ''}`;
}
