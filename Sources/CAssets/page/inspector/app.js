// The inspector page's state and actions. It polls the agent for changes; the agent never waits for the page.

import { curl, fromHAR, toHAR } from './convert.js';
import { asText, body, toBase64, toUTF8 } from './decode.js';
import { headerLines, renderDetail } from './detail.js';
import { RequestList, element } from './list.js';

const REQUESTS = '/api/requests/http';
const $ = (id) => document.getElementById(id);
const list = new RequestList($('list'), (id) => attempt(() => select(id)));
const view = { diff: true, raw: false, reveal: false };
/** Summaries by ID, oldest first. */
const rows = new Map();
let token = '';
let revision = 0;
let tunnels = [];
/** The search text and the IDs that match it; null without a search. */
let found = null;
let shown = null;
let edited = null;
let detailTurn = 0;
let syncing = Promise.resolve();

async function api(path, method = 'GET', json = undefined) {
  const headers = { 'x-piko-inspector-token': token, 'content-type': 'application/json' };
  const response = await fetch(location.origin + path, { method, headers, body: JSON.stringify(json) });
  const value = response.status === 204 ? null : await response.json();
  if (!response.ok) throw new Error(value.msg);
  return value;
}

async function allPages(path, query) {
  const first = await api(`${path}?${new URLSearchParams(query)}`);
  for (let page = first; page.next_page_uri;) {
    page = await api(page.next_page_uri);
    first.requests.push(...page.requests);
  }
  return first;
}

const load = (id, reveal = view.reveal) => api(`${REQUESTS}/${id}?reveal=${reveal}`);

/** Runs a user's action, and shows the text that it returns or throws. */
async function attempt(action, output = $('problems')) {
  output.textContent = '';
  try {
    const text = await action();
    if (text) Object.assign(output, { className: '', textContent: text });
  } catch (error) {
    Object.assign(output, { className: 'bad', textContent: `Failed: ${error.message}` });
  }
}

/** Loads an entry, and the request that it replayed if the agent still has that. */
const loadPair = (id, originalID, reveal) => Promise.all([load(id, reveal), rows.has(originalID) && load(originalID, reveal).catch(() => null)]);

async function showDetail(loaded) {
  const turn = ++detailTurn;
  const row = rows.get(list.selectedID);
  const [entry, original] = loaded ?? (row ? await loadPair(row.id, row.replay_of, view.reveal) : []);
  const node = await renderDetail(entry, view.diff && original, view.raw);
  if (turn !== detailTurn) return;
  shown = entry;
  $('detail').replaceChildren(node);
  $('actions').hidden = !entry?.request;
  $('diff').hidden = !original;
  for (const name in view) $(name).ariaPressed = view[name];
}

function select(id, loaded) {
  view.reveal = false;
  list.mark(id);
  return showDetail(loaded);
}

function showList() {
  list.show([...rows.values()].filter((row) => !found || found.ids.has(Number(row.id))).reverse());
  $('count').textContent = `${found ? `${list.rows.length} of ` : ''}${rows.size} ${rows.size === 1 ? 'entry' : 'entries'}`;
}

async function fetchChanges() {
  const changes = await allPages('/api/entries', { since: revision });
  for (const row of changes.requests.reverse()) rows.set(row.id, row);
  const count = rows.size;
  for (const id of rows.keys()) {
    if (Number(id) >= changes.oldest_id) break;
    rows.delete(id);
    found?.ids.delete(Number(id));
  }
  const q = $('search').value;
  const isNewSearch = q !== (found?.q ?? '');
  if (q && (isNewSearch || changes.requests.length)) {
    const { requests } = await allPages('/api/matches', { q, since: isNewSearch ? 0 : revision });
    found = { q, ids: new Set([...isNewSearch ? [] : found.ids, ...requests]) };
  }
  if (!q) found = null;
  if (isNewSearch || changes.requests.length || count !== rows.size || !revision) showList();
  revision = changes.revision;
  if (list.selectedID === null ? list.rows.length : isNewSearch && list.indexOf(list.selectedID) < 0) await select(list.neighbour(0));
  else if (rows.get(shown?.id)?.revision > shown?.revision) await showDetail();
}

/** Fetches changes, one run at a time. */
function sync() {
  syncing = syncing.then(fetchChanges, fetchChanges);
  return syncing;
}

function showState(text) {
  if ($('state').textContent !== text) Object.assign($('state'), { textContent: text, className: text === 'online' ? 'good' : 'bad' });
}

async function fetchTunnels() {
  const next = (await api('/api/tunnels')).tunnels.filter((tunnel) => tunnel.config.inspect);
  showState(next.every((tunnel) => tunnel.connected) ? 'online' : 'reconnecting to the server');
  if (JSON.stringify(next) === JSON.stringify(tunnels)) return;
  tunnels = next;
  $('tunnels').replaceChildren(...tunnels.slice(0, 3).map(({ name, public_url: href, config }) => element('div', 'muted',
    href ? Object.assign(element('a', '', href), { href, target: '_blank' }) : name, ` → ${config.addr}`)));
}

async function poll() {
  const start = performance.now();
  try {
    if (document.hidden) return;
    const session = await api('/api/session');
    if (session.token !== token) {
      // A restarted agent numbers its requests from 1 again.
      [token, revision, found] = [session.token, 0, null];
      rows.clear();
      $('editor').close();
      await select(null);
    }
    $('gzip').ariaPressed = session.ask_for_gzip;
    await fetchTunnels();
    await sync();
  } catch {
    showState('the agent does not answer; is it running with --inspect?');
  } finally {
    // Polling less often under heavy traffic leaves the agent's time to that traffic.
    setTimeout(poll, Math.min(5000, Math.max(400, 10 * (performance.now() - start))));
  }
}

async function replay(edits) {
  const { id } = await api('/api/replays', 'POST', edits).catch((error) => {
    const question = 'This request had no valid signature, so anybody may have sent it. Sign it and send it to the service?';
    if (!error.message.includes('(--sign)') || !confirm(question)) throw error;
    return api('/api/replays', 'POST', { ...edits, sign: true });
  });
  $('editor').close();
  const [loaded] = await Promise.all([loadPair(id, edits.id, false), sync()]);
  await select(id, loaded);
  // Most replays end within a moment, long before the next poll.
  if (shown?.duration === null) await sync();
}

async function edit() {
  const { id, request } = await load(list.selectedID);
  const text = asText(body(request));
  $('edit-line').value = `${request.method} ${request.uri}`;
  $('edit-headers').value = headerLines(request.header_list).join('\n');
  $('edit-body').value = text ?? toBase64(body(request));
  $('body-label').textContent = text === null ? 'Body (binary, in Base64)' : 'Body';
  $('truncated').hidden = !request.truncated;
  $('allow-truncated').checked = false;
  $('edit-error').textContent = '';
  edited = { id, text, initial: $('edit-body').value };
  $('editor').showModal();
}

function send() {
  const isAllowed = $('allow-truncated').checked;
  if (!$('truncated').hidden && !isAllowed) throw new Error('the body is truncated; tick the box to send it anyway');
  const [method, ...path] = $('edit-line').value.trim().split(/ +/);
  const lines = $('edit-headers').value.split('\n').filter((line) => line.trim());
  const wrong = lines.find((line) => !line.includes(':'));
  if (wrong) throw new Error(`write "${wrong}" as Name: value`);
  const edits = { id: edited.id, method, uri: path.join('%20'), header_list: lines.map((line) => line.match(/^(.*?): *(.*)/s).slice(1)) };
  const { value } = $('edit-body');
  // A text area turns CRLF into LF, which would break signatures and multipart forms.
  if (value !== edited.initial) {
    edits.body = edited.text === null ? value.trim() : toBase64(toUTF8(edited.text.includes('\r\n') ? value.replaceAll('\n', '\r\n') : value));
  }
  return replay({ ...edits, allow_truncated: isAllowed });
}

async function copyCurl() {
  const { request, tunnel_name: name } = await load(list.selectedID);
  if (request.truncated) throw new Error('the body is truncated, so the command would send a different request');
  const tunnel = tunnels.find((one) => one.name === name);
  if (!tunnel) throw new Error(`the agent no longer serves ${name}`);
  const command = curl(request, tunnel.config.addr, tunnel.config.host_header, tunnel.config);
  try {
    await navigator.clipboard.writeText(command);
  } catch {
    return command;
  }
  return request.header_list.some(([, value]) => value === '***') ? 'Copied. Show the credentials first to include them.' : 'Copied.';
}

async function exportHAR() {
  $('problems').textContent = 'Exporting…';
  const { reveal } = view;
  const entries = [];
  for (let path = `${REQUESTS}?${new URLSearchParams({ limit: rows.size, q: found?.q ?? '', reveal })}`; path;) {
    const page = await api(path);
    for (const entry of page.requests) entries.push(await toHAR(entry));
    path = page.next_page_uri;
  }
  const log = { version: '1.2', creator: { name: 'Piko', version: (await api('/api/status')).agent_version }, entries: entries.reverse() };
  const href = URL.createObjectURL(new Blob([JSON.stringify({ log })]));
  Object.assign(element('a', ''), { href, download: 'piko.har' }).click();
  setTimeout(() => URL.revokeObjectURL(href), 60000);
  return `Exported ${entries.length} to piko.har, with credentials ${reveal ? 'in clear text' : 'masked'}.`;
}

async function importHAR() {
  const [file] = $('file').files;
  const entries = await file.text().then((text) => JSON.parse(text).log.entries.slice(-10000)).catch(() => null);
  $('file').value = '';
  if (!Array.isArray(entries)) throw new Error(`${file.name} is not a HAR file`);
  const errors = [];
  for (const entry of entries) {
    try {
      await api('/api/entries', 'POST', { ...fromHAR(entry), tunnel_name: tunnels.find(({ name }) => name === entry._endpoint)?.name });
    } catch (error) {
      errors.push(error.message);
    }
  }
  await sync();
  return `Imported ${entries.length - errors.length} of ${entries.length}.${errors.length ? ` First error: ${errors[0]}` : ''}`;
}

async function clear() {
  await api(REQUESTS, 'DELETE');
  await sync();
  await select(null);
}

async function toggleGzip() {
  const isOn = $('gzip').ariaPressed !== 'true';
  await api('/api/settings', 'POST', { ask_for_gzip: isOn });
  $('gzip').ariaPressed = isOn;
  return isOn ? 'New requests and replays offer the service only gzip.' : 'Requests reach the service with their own Accept-Encoding.';
}

function toggle(name) {
  view[name] = !view[name];
  return showDetail();
}

function pressed(event) {
  if ($('editor').open && event.key === 'Enter' && (event.ctrlKey || event.metaKey)) $('send').click();
  if (document.querySelector('dialog[open]') || event.ctrlKey || event.metaKey || event.altKey) return;
  const arrows = { ArrowDown: 1, ArrowUp: -1, PageDown: 20, PageUp: -20, Home: -Infinity, End: Infinity };
  const steps = { j: 1, k: -1, ...($('detail').contains(event.target) ? {} : arrows) }[event.key];
  const button = [...document.querySelectorAll('button')].find((one) => one.ariaKeyShortcuts === event.key && one.offsetParent);
  if (event.target === $('search')) {
    if (!['Enter', 'ArrowDown'].includes(event.key)) return;
    $('list').focus();
  } else if (event.key === '/') $('search').select();
  else if (steps) attempt(() => select(list.neighbour(steps)));
  else if (button && !event.repeat) button.click();
  else return;
  event.preventDefault();
}

const actions = {
  replay: () => replay({ id: list.selectedID }), edit, curl: copyCurl, export: exportHAR, import: () => $('file').click(),
  clear: () => $('confirm').showModal(), delete: clear, gzip: toggleGzip,
};
for (const name in view) actions[name] = () => toggle(name);
for (const name in actions) $(name).addEventListener('click', () => attempt(actions[name]));
$('send').addEventListener('click', () => attempt(send, $('edit-error')));
$('file').addEventListener('change', () => attempt(importHAR));
$('search').addEventListener('input', () => attempt(sync));
$('detail').addEventListener('click', (event) => event.target.matches('.masked') && $('reveal').click());
document.addEventListener('keydown', pressed);
poll();
