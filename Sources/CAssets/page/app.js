// The page's life: asks the admin port about every node of the cluster every two seconds, makes rates of the differences, adds the
// nodes up and draws. Each node is read on its own time (`isBusy`), so that one that hangs
// holds up nobody; and always by its name, for behind a load balancer any node may answer.

import { aliases, api, ask, endpointLabel, forgetKey, hosts, nodeLabel, session, takeKey } from "./client.js";
import { deviceTable } from "./devices.js";
import { drawEndpoint, endpointTables } from "./endpoints.js";
import { eventTables } from "./events.js";
import { WEIGHTS, endpointKey, findProblems, mergeFailures, mergeReports, mergeVerdicts, summarize } from "./health.js";
import { portTable, routeTable } from "./lists.js";
import { tenantTable, userTable } from "./people.js";
import { drawStart } from "./start.js";
import { Chart, Table, age, bytes, count, element, latency, listed, moment, number, percent, rate, setLink, setText, withMoments } from "./tables.js";
import { currentView, linkTo, showView } from "./views.js";
import { visitTables } from "./visits.js";

const EVERY = 2000;              // between two rounds
const TOLD_EVERY = 10_000;       // for what changes seldom and is long: routes and certificates
const WINDOW = 60;               // seconds that each rate of traffic covers, in tables and charts alike
const NODES_MAX = 64;            // nodes that are asked
const $ = (id) => document.getElementById(id);

const nodes = new Map();         // by name
let listDue = 0;                 // when to read the current view's list again
let health = { nodes: [], verdicts: [] };   // the verdicts of the nodes that share their reports
let healthDue = 0;
let knowsAccess = false;
let isPaused = false;
let isSignedOut = false;
let isAsking = false;
let clusterProblem = "";
let span = 3600;                 // seconds that the tiles and charts cover

// ---- Asking ----

/** The nodes that the cluster knows; of a node that is in no cluster only itself, without a name to forward to. */
async function askNodes() {
  try {
    return await ask("cluster/nodes");
  } catch (error) {
    if (!error.message.includes("in no cluster")) throw error;
    const alone = await ask("node");
    return [{ id: alone.node_id || "this node", status: "active", isAlone: true, upstreams: alone.upstreams, endpoints: alone.endpoints }];
  }
}

// ---- Readings of a node ----

const perSecond = (now, before, seconds) => seconds > 0 && now >= before ? (now - before) / seconds : 0;

/** The CPU load between two readings; null for what a restart has set back. */
function difference(now, before) {
  if (!before || now.started !== before.started) return null;
  const seconds = (Date.parse(now.now) - Date.parse(before.now)) / 1000;
  if (!(seconds > 0)) return null;
  const workers = new Map(before.workers.map((worker) => [worker.pid, worker.cpu_seconds]));
  return {
    cpu: perSecond(now.cpu_seconds, before.cpu_seconds, seconds),
    workers: new Map(now.workers.map((worker) =>
      [worker.pid, workers.has(worker.pid) ? perSecond(worker.cpu_seconds, workers.get(worker.pid), seconds) : null])),
  };
}

const NO_TRAFFIC = { requests: 0, errors: 0, seconds: 0, bytes_in: 0, bytes_out: 0 };

/** What an endpoint's counter has gained since a reading. An endpoint that the reading lacks began at zero. */
const gain = (entry, reading, name) => Math.max(0, entry[name] - (reading.entries.get(endpointKey(entry)) ?? NO_TRAFFIC)[name]);

/** An endpoint's rates in the window, or in as much of it as this page has seen. */
function endpointRates(node, entry) {
  const oldest = node.readings[0];
  const seconds = (node.readings.at(-1).time - oldest.time) / 1000;
  const per = (name) => seconds ? gain(entry, oldest, name) / seconds : 0;
  const rates = {
    requests: per("requests"), errors: per("errors"), bytesIn: per("bytes_in"), bytesOut: per("bytes_out"),
    count: gain(entry, oldest, "requests"), seconds: gain(entry, oldest, "seconds"), total: entry.requests, entry,
  };
  // The node's own counts cover the whole window from the first reading on. But they include TCP connections.
  if (!entry.recent_requests || entry.connections) return rates;
  const counted = Math.max(1, Math.min(WINDOW, node.now.uptime_seconds));
  return { ...rates, requests: entry.recent_requests / counted, errors: entry.recent_errors / counted };
}

function readEndpoints(node, entries) {
  const time = performance.now();
  while (node.readings.length > 1 && time - node.readings[0].time > WINDOW * 1000) node.readings.shift();
  node.readings.push({ time, entries: new Map(entries.map((entry) => [endpointKey(entry), entry])) });
  node.trafficRates = new Map(entries.map((entry) => [endpointKey(entry), endpointRates(node, entry)]));
}

/** The last hour in samples. A node that has just started has no current minute. */
function readHistory(node, { samples, current, has_had_agent: hasHadAgent }) {
  node.hasHadAgent ||= hasHadAgent;
  node.history = current ? [...samples, current] : samples;
  node.historyTime = performance.now();
}

/** Nodes without a cluster key can't share their reports. Each of them is asked for its own verdicts. */
const isJudged = (node) => health.nodes.includes(node.now.node_id);

async function readHealth() {
  if (performance.now() < healthDue) return;
  healthDue = Infinity;
  // After a failure, the verdicts stay for one more round, until the nodes have given their own.
  health = await ask("cluster/health").catch(() => ({ now: health.now, nodes: [], verdicts: health.nodes.length ? health.verdicts : [] }));
  healthDue = performance.now() + Math.max(0, ...[...nodes.values()].map((node) => node.trafficRates.size));
}

let aliasesDue = 0;
document.addEventListener("changed", () => { aliasesDue = 0; });

/** A long list is read less often. After a failure, the known aliases stay. */
async function readAliases() {
  if (performance.now() < aliasesDue) return;
  aliasesDue = performance.now() + 10_000 + aliases.size * 5;
  const answer = await api("GET", "aliases").catch(() => null);
  if (!answer) return;
  aliases.clear();
  for (const [device, alias] of Object.entries(answer.aliases)) aliases.set(device, alias);
}

async function read(node) {
  // An unreachable node would only make each round wait.
  if (node.status === "unreachable") Object.assign(node, { now: null, problem: "", rates: null, history: [] });
  if (node.isBusy || node.status === "unreachable") return;
  node.isBusy = true;
  const name = node.isAlone ? null : node.id;
  try {
    const now = await ask("node", name);
    if (now.started !== node.now?.started) node.readings = [];
    node.rates = difference(now, node.now);
    node.now = now;
    // A long list is read less often: every ten seconds for 10,000 endpoints.
    if (!node.readings.length || performance.now() - node.readings.at(-1).time > node.trafficRates.size) {
      readEndpoints(node, await ask("endpoints", name));
      node.verdicts = isJudged(node) ? [] : await ask("health", name);
    }
    node.failures = (await ask("failures", name)).failures;
    node.reports = (await ask("problems", name)).problems;
    readHistory(node, await ask("history", name));
    node.problem = "";
  } catch (error) {
    // A refusal of this page's token shows in the next round: the list of nodes is asked for first.
    Object.assign(node, { problem: error.message ?? String(error), rates: null, readings: [], trafficRates: new Map() });
  } finally {
    node.isBusy = false;
  }
}

/** Every node knows all claims and certificates, so one answer is enough. */
const listReaders = {
  routes: () => ask("routes"),
  certificates: async () => (await ask("certificates")).certificates,
  ports: async () => (await Promise.all([...nodes.values()].filter((node) => node.status !== "unreachable").map(async (node) =>
    (await ask("ports", node.isAlone ? null : node.id).catch(() => [])).map((port) => ({ ...port, node: node.id }))))).flat(),
};

/** Reads what only the current view needs. After a failure the previous list stays until the next round. */
function readView() {
  const { name } = currentView();
  tables[name]?.refresh?.();
  if (!listReaders[name] || performance.now() < listDue) return;
  listDue = performance.now() + TOLD_EVERY;
  listReaders[name]().then((rows) => tables[name].set(rows), () => { listDue = 0; });
}

/** Asks whether the credential may make changes. A key can expire, so that is asked in every round. */
async function readAccess() {
  if (knowsAccess && !session.mayChange) return;
  const { token } = session;
  const access = await api("GET", "access").catch((error) => {
    if (error.status === 401) throw error;
    return null;
  });
  if (!access || token !== session.token) return;
  knowsAccess = true;
  session.mayChange = access.may_change;
  session.server = access.server;
  document.body.classList.toggle("admin", access.may_change);
}

async function round() {
  if (isAsking || isPaused || isSignedOut || document.hidden) return;
  isAsking = true;
  const { token } = session;
  try {
    const [known] = await Promise.all([askNodes(), readAccess()]);
    for (const one of known) hosts.set(one.id, one.host);
    const members = known.filter((one) => one.status !== "left");
    clusterProblem = members.length > NODES_MAX ? `The cluster has ${members.length} nodes; the first ${NODES_MAX} are shown.` : "";
    for (const id of nodes.keys()) if (!members.some((one) => one.id === id)) nodes.delete(id);
    for (const one of members.slice(0, NODES_MAX)) {
      const node = nodes.get(one.id) ?? { failures: [], reports: [], verdicts: [], readings: [], trafficRates: new Map(), problem: "" };
      nodes.set(one.id, Object.assign(node, one));
    }
    $("content").hidden = false;
    readView();
    const drawIfLive = () => { if (!isSignedOut && !isPaused) draw(); };
    const readings = Promise.all([readHealth(), readAliases(), ...[...nodes.values()].map(read)]);
    const isOnTime = await Promise.race([readings, new Promise((done) => setTimeout(done, EVERY * 0.75))]);
    if (!isOnTime && !hasHistory) readings.then(drawIfLive);
    drawIfLive();
  } catch (error) {
    if (token !== session.token) return;
    if (error.status === 401 || error.status === 403) signOut(error);
    else fail(error);
  } finally {
    isAsking = false;
  }
}

// ---- Signing in ----

function signOut(refusal) {
  if (isSignedOut) return;
  isSignedOut = true;
  setText($("refusal"), session.token ? `The node refused the token (${refusal.message}).` : "");
  forgetKey();
  $("content").hidden = true;
  $("sign-in").hidden = false;
  say("warning", "Waiting for a token");
  showProblems([]);
  $("token").focus();
}

function signIn() {
  $("token").value = "";
  $("sign-in").hidden = true;
  isSignedOut = knowsAccess = false;
  say("", "Connecting…");
  round();
}

$("sign-in").addEventListener("submit", (event) => {
  event.preventDefault();
  session.token = $("token").value.trim();
  signIn();
});

// ---- Drawing ----

function say(mark, text) {
  $("mark").className = `mark ${mark}`;
  setText($("state"), text);
}

const PROBLEMS_MAX = 6;          // that are shown until the reader asks for all

/** The view that says more about a problem. */
function problemLink({ noun, names, subject, text, isListed }) {
  if (noun !== "endpoint") return noun && linkTo({ host: "certificates", tenant: "tenants" }[noun] ?? "nodes");
  if (!isListed) return linkTo("failures");
  return names.size > 1 ? linkTo("endpoints", { search: text }) : linkTo("endpoint", { name: subject });
}

/** Shows what needs attention: { mark, subject, text, since, start, share }. */
function showProblems(all) {
  const list = $("problems");
  const isExpanded = $("more-problems").ariaExpanded === "true";
  const shown = isExpanded ? all : all.slice(0, PROBLEMS_MAX);
  while (list.children.length > shown.length) list.lastChild.remove();
  shown.forEach((one, index) => {
    const line = list.children[index] ?? list.appendChild(element("p", {}, element("a"), element("span"), element("small"), element("small", { className: "names" })));
    if (line.className !== `problem ${one.mark}`) line.className = `problem ${one.mark}`;
    const label = (name) => one.noun === "node" ? nodeLabel(name) : endpointLabel(name);
    setText(line.children[0], label(one.subject));
    setLink(line.children[0], problemLink(one));
    setText(line.children[3], one.names?.size > 1 ? listed([...one.names].map(label), 4) : "");
    setText(line.children[1], withMoments(one.names?.size > 1 ? one.text.replace("this endpoint", "them") : one.text));
    const share = one.share > 0 ? `${percent(one.share)} of requests fail` : "";
    const since = one.start ? `${one.names.size > 1 ? "the first " : ""}since ${moment(one.start)} (${age(one.since)})` : "";
    setText(line.children[2], [share, since].filter(Boolean).join(", "));
  });
  $("more-problems").hidden = all.length <= PROBLEMS_MAX;
  setText($("more-problems"), isExpanded ? "Show fewer" : `Show ${all.length - shown.length} more`);
  $("more-problems").onclick = ({ target }) => {
    target.ariaExpanded = String(!isExpanded);
    showProblems(all);
  };
}

function fail(error) {
  say("bad", "The admin port does not answer");
  showProblems([{ mark: "bad", subject: location.host, text: `is unreachable: ${error.message}. The numbers below are out of date.` }]);
  $("content").classList.add("stale");
}

/** The latency below which a share of the requests stayed, by the buckets' bounds: between two of them by a straight line. */
function percentile(counts, bounds, share) {
  const all = counts.reduce((sum, count) => sum + count, 0);
  if (!all) return { value: null, text: "–" };
  let below = 0;
  for (const [index, count] of counts.entries()) {
    if (below + count >= all * share) {
      if (index === bounds.length) return { value: bounds[index - 1], text: `> ${latency(bounds[index - 1])}` };
      const from = index ? bounds[index - 1] : 0;
      const value = from + (bounds[index] - from) * (all * share - below) / count;
      // The first bucket says no more than that it was less.
      return { value, text: index ? `≈ ${latency(value)}` : `< ${latency(bounds[0])}` };
    }
    below += count;
  }
  return { value: null, text: "–" };
}

const sum = (list, get) => list.reduce((total, one) => total + (get(one) ?? 0), 0);

const tiles = new Map(["Nodes", "Endpoints", "Tunnels", "Requests", "Errors", "Latency", "To clients", "From clients"].map((name) => {
  const [value, more] = [element("span", { className: "figure" }), element("small")];
  $("tiles").append(element("div", { id: `tile-${name.toLowerCase().replace(" ", "-")}` }, element("dt", { textContent: name }), element("dd", {}, value, more)));
  return [name, { value, more }];
}));

function tile(name, value, more, kind = "") {
  const { value: first, more: second } = tiles.get(name);
  setText(first, value);
  setText(second, more);
  if (first.className !== `figure ${kind}`.trim()) first.className = `figure ${kind}`.trim();
}

/** The tiles that add up the chosen time range. */
function drawTotals() {
  const answering = [...nodes.values()].filter((node) => node.now && !node.problem);
  const ofNodes = answering.map((node) =>
    (node.history ?? []).filter((one) => (Date.parse(node.now.now) - Date.parse(one.end)) / 1000 + one.seconds / 2 <= span));
  const seconds = Math.max(0, ...ofNodes.map((samples) => sum(samples, (one) => one.seconds)));
  const total = (get) => sum(ofNodes.flat(), get);
  const [requests, errors] = [total((one) => one.requests), total((one) => one.errors)];
  const bounds = answering[0]?.now.requests.latency_bounds_seconds ?? [];
  const counts = [...bounds, Infinity].map((_, index) => total((one) => one.latency_counts[index]));
  // A node that started lately has a shorter past.
  const range = `in ${age(seconds > span - 35 ? span : seconds < 300 ? seconds : Math.round(seconds / 60) * 60).replace(" 0 min", "")}`;
  tile("Requests", count(requests), `${range}, ${number(sum(answering, (node) => node.now.requests.in_flight))} in flight`);
  tile("Errors", count(errors), `${range}, ${percent(requests ? errors / requests : 0)} of requests`, errors ? "bad" : "");
  tile("Latency", percentile(counts, bounds, 0.99).text, `p99 ${range}; p50 ${percentile(counts, bounds, 0.5).text}`);
  tile("To clients", bytes(total((one) => one.bytes_out)), range);
  tile("From clients", bytes(total((one) => one.bytes_in)), range);
}

const charts = {
  requests: new Chart($("charts"), "Requests per second", ["all"], rate, 1),
  errors: new Chart($("charts"), "Errors per second", ["5xx"], rate, 1),
  latency: new Chart($("charts"), "Latency", ["p50", "p99"], latency, 0.005),
  bytes: new Chart($("charts"), "Bytes per second", ["to clients", "from clients"], bytes, 1000),
};

const certificateMark = (row) => row.state === "failed" ? "bad" : row.last_error ? "warning" : row.state === "valid" ? "good" : "";

const tables = {
  nodes: new Table($("members"), "Nodes of the cluster", [
    { name: "Node", value: (row) => nodeLabel(row.id) },
    { name: "Status", value: (row) => row.shown, kind: (row) => `badge ${row.mark}`, title: (row) => row.problem },
    { name: "Version", value: (row) => row.now?.version ?? "–", kind: () => "name" },
    { name: "Up for", isFigure: true, value: (row) => row.now?.uptime_seconds, text: (row) => age(row.now?.uptime_seconds) },
    { name: "Endpoints", isFigure: true, value: (row) => row.now?.endpoints ?? row.endpoints, text: (row) => number(row.now?.endpoints ?? row.endpoints) },
    { name: "Tunnels", isFigure: true, value: (row) => row.now?.upstreams ?? row.upstreams, text: (row) => number(row.now?.upstreams ?? row.upstreams) },
    { name: "Requests/s", isFigure: true, value: (row) => row.requestRate, text: (row) => rate(row.requestRate) },
    { name: "Errors/s", isFigure: true, value: (row) => row.errorRate, text: (row) => rate(row.errorRate), kind: (row) => row.errorRate ? "bad" : "muted" },
    { name: "In flight", isFigure: true, value: (row) => row.now?.requests.in_flight, text: (row) => number(row.now?.requests.in_flight) },
    { name: "CPU", isFigure: true, value: (row) => row.rates?.cpu, text: (row) => percent(row.rates?.cpu) },
    { name: "Memory", isFigure: true, value: (row) => row.now?.memory_bytes, text: (row) => bytes(row.now?.memory_bytes) },
  ], { pageSize: 10 }),
  ...endpointTables,
  ...eventTables,
  ...visitTables,
  failures: new Table($("failures"), "Last failures of requests and agents", [
    { name: "Last", value: (row) => -row.ago, text: (row) => moment(row.last), kind: () => "name", isRanked: true, title: (row) => `${age(row.ago)} ago` },
    { name: "Endpoint", value: (row) => row.key, text: (row) => endpointLabel(row.key ?? "") || "–", kind: () => "name", title: (row) => endpointLabel(row.key ?? "") },
    { name: "Cause", value: (row) => row.port === "upstream" ? `agent rejected: ${row.text}` : row.text, kind: () => "cause", title: (row) => row.cause },
    { name: "Times", isFigure: true, value: (row) => row.count, text: (row) => number(row.count) },
    { name: "Since", value: (row) => -row.sinceAgo, text: (row) => moment(row.start), kind: () => "name", isRanked: true },
    { name: "Status", isFigure: true, value: (row) => row.status, text: (row) => row.status || "–" },
    { name: "Request", value: (row) => `${row.method ?? ""} ${row.path ?? ""}`.trim() || "–", kind: () => "name", title: (row) => row.request_id ? `request ${row.request_id}` : "" },
    { name: "From", value: (row) => row.client_addr ?? row.agent_addr ?? "–", kind: () => "name" },
    { name: "Nodes", value: (row) => row.nodes.map(nodeLabel).join(", "), kind: () => "name muted" },
  ], { sortBy: 0, descending: true, searched: (row) => [endpointLabel(row.key ?? ""), row.text, row.cause, row.client_addr ?? row.agent_addr ?? ""], empty: "Nothing has failed." }),
  people: userTable(),
  tenants: tenantTable(),
  ports: portTable($("ports")),
  devices: deviceTable($("devices")),
  routes: routeTable($("routes")),
  certificates: new Table($("certificates"), "Automatic certificates", [
    { name: "Name", value: (row) => row.name, kind: () => "name long", title: (row) => row.name },
    { name: "State", value: (row) => WEIGHTS[certificateMark(row)], text: (row) => row.state, kind: (row) => `badge ${certificateMark(row)}`, isRanked: true },
    { name: "Days left", isFigure: true, value: (row) => row.days_left, text: (row) => number(row.days_left), title: (row) => moment(row.expires) },
    { name: "Next attempt", value: (row) => row.next_attempt ?? "", text: (row) => moment(row.next_attempt), kind: () => "name" },
    { name: "Last error", value: (row) => row.last_error, kind: () => "cause", title: (row) => row.last_error },
  ], { sortBy: 1, descending: true, searched: (row) => [row.name, row.state, row.last_error], empty: "This server has no automatic certificates." }),
  workers: new Table($("workers"), "Workers: the processes that carry the traffic", [
    { name: "Node", value: (row) => nodeLabel(row.node) },
    { name: "Worker", isFigure: true, value: (row) => row.id, text: (row) => String(row.id) },
    { name: "Generation", isFigure: true, value: (row) => row.generation, text: (row) => String(row.generation) },
    { name: "State", value: (row) => row.state, kind: (row) => `badge ${row.state === "ready" ? "good" : ["ended", "stalled"].includes(row.state) ? "bad" : "warning"}` },
    { name: "Version", value: (row) => row.version ?? "" },
    { name: "Age", isFigure: true, value: (row) => row.age_seconds, text: (row) => row.age_seconds === undefined ? "" : age(row.age_seconds) },
    { name: "Process", isFigure: true, value: (row) => row.pid, text: (row) => String(row.pid) },
    { name: "Connections", isFigure: true, value: (row) => row.connections, text: (row) => number(row.connections) },
    { name: "CPU", isFigure: true, value: (row) => row.cpu, text: (row) => percent(row.cpu) },
    { name: "CPU time", isFigure: true, value: (row) => row.cpu_seconds, text: (row) => `${number(row.cpu_seconds)} s` },
    { name: "Memory", isFigure: true, value: (row) => row.memory_bytes, text: (row) => bytes(row.memory_bytes) },
  ], { searched: (row) => [nodeLabel(row.node), row.state] }),
  busiest: new Table($("busiest"), "The endpoints with the most requests", endpointTables.traffic.columns.filter(({ name }) => name !== "Cause"),
    { sortBy: 4, descending: true, empty: "No requests yet." }),
};

/** Each endpoint at all nodes together, with its state. */
function endpointRows(all, verdicts) {
  const rows = new Map();
  for (const node of all) {
    for (const [key, traffic] of node.trafficRates) {
      if (!rows.has(key)) {
        rows.set(key, { key, tenant: traffic.entry.tenant, holders: [], agents: 0, requests: 0, errors: 0, bytesIn: 0, bytesOut: 0, count: 0, seconds: 0, total: 0, totalErrors: 0 });
      }
      const row = rows.get(key);
      const entry = traffic.entry;
      for (const name of ["requests", "errors", "bytesIn", "bytesOut", "count", "seconds", "total"]) row[name] += traffic[name];
      row.totalErrors += entry.errors;
      row.agents += entry.agents ?? 0;
      if (entry.agents) row.holders.push(node);
    }
  }
  for (const row of rows.values()) {
    row.nodes = row.holders.map((node) => node.id);
    row.mean = row.count ? row.seconds / row.count : null;
    const usual = { state: row.agents ? "serving" : "idle", mark: row.agents ? "good" : "", text: "", since: null };
    Object.assign(row, verdicts.get(row.key) ?? usual);
    // Without a request, the share of an endpoint in trouble is unknown.
    const withoutRequests = WEIGHTS[row.mark] ? null : 0;
    row.share = row.requests ? Math.min(1, row.errors / row.requests) : withoutRequests;
  }
  return [...rows.values()];
}

/** How a node is, in a word: what the cluster thinks of it, or what it says of itself. */
function judge(node) {
  if (node.status !== "active") return [node.status, node.status === "draining" ? "warning" : "bad"];
  if (node.problem) return ["no answer", "bad"];
  if (!node.now) return ["loading", ""];
  if (node.reports.some((one) => one.severity === "critical" && !one.other_node)) return ["impaired", "bad", true];
  if (node.now.state !== "serving") return [node.now.state, "warning"];
  return node.now.ready ? ["serving", "good"] : ["not ready", "warning"];
}

let hasHistory = false;

/** A node's samples in the window that ended so many seconds ago, each with the share of it that lies there. */
function samplesAt(node, ago) {
  const samples = node.history.filter((one) => one.seconds > 0);
  const latest = Date.parse(samples.at(-1)?.end);
  return samples.map((one) => {
    const end = (latest - Date.parse(one.end)) / 1000;
    return { ...one, share: (Math.min(end + one.seconds, ago + WINDOW) - Math.max(end, ago)) / one.seconds };
  }).filter((one) => one.share > 0);
}

const totalIn = (samples, get) => sum(samples, (one) => get(one) * one.share);
const rateIn = (samples, name) => totalIn(samples, (one) => one[name]) / totalIn(samples, (one) => one.seconds);

/** A node's part of a chart's latest point. Null if it is unknown. */
function presentRate(node, name) {
  const samples = node.history && !node.problem ? samplesAt(node, 0) : [];
  return node.now && samples.length ? rateIn(samples, name) : null;
}

/**
 * Each chart's point for that window: { values, texts }. Null if no node knows the time.
 * The present gets the same window as the past. Otherwise two quiet seconds would look like an outage.
 */
function pointsAt(all, ago) {
  const ofNodes = all.map((node) => samplesAt(node, ago)).filter((samples) => samples.length);
  if (!ofNodes.length) return null;
  const rateOf = (name) => sum(ofNodes, (samples) => rateIn(samples, name));
  const bounds = all[0].now.requests.latency_bounds_seconds;
  const counts = [...bounds, Infinity].map((_, index) => totalIn(ofNodes.flat(), (one) => one.latency_counts[index]));
  const latencies = [0.5, 0.99].map((share) => percentile(counts, bounds, share));
  return {
    requests: { values: [rateOf("requests")] },
    errors: { values: [rateOf("errors")] },
    latency: { values: latencies.map((one) => one.value), texts: latencies.map((one) => one.text) },
    bytes: { values: [rateOf("bytes_out"), rateOf("bytes_in")] },
  };
}

function drawCharts(all) {
  if (!hasHistory && !all.every((node) => node.history || node.problem)) return;
  const time = performance.now();
  // A node that misses a reading still serves, so its last minute counts for a while.
  const known = all.filter((node) => node.now && time - node.historyTime < WINDOW * 1000);
  for (let ago = hasHistory ? 0 : 3600 - WINDOW; ago > 0; ago -= WINDOW / 2) {
    for (const [name, { values }] of Object.entries(pointsAt(known, ago) ?? {})) charts[name].put(time - ago * 1000, values);
  }
  hasHistory = true;
  const points = pointsAt(known, 0);
  for (const [name, chart] of Object.entries(charts)) chart.add(time, points?.[name].values ?? chart.lines.map(() => null), points?.[name].texts);
}

function draw() {
  const all = [...nodes.values()];
  for (const node of all) {
    [node.shown, node.mark, node.isExplained] = judge(node);
    node.requestRate = presentRate(node, "requests");
    node.errorRate = presentRate(node, "errors");
  }
  const answering = all.filter((node) => node.now && !node.problem);
  const failures = mergeFailures(answering.map((node) => ({ node: node.id, now: node.now.now, failures: node.failures })));
  const reports = mergeReports(answering.map((node) => ({ node: node.id, now: node.now.now, problems: node.reports })));
  const apart = answering.filter((node) => !isJudged(node)).map((node) => ({ now: node.now.now, verdicts: node.verdicts }));
  const verdicts = mergeVerdicts([health, ...apart]);
  const endpoints = endpointRows(answering, verdicts);
  const lacksNodes = Boolean(clusterProblem) || all.some((node) => node.problem);
  for (const row of endpoints) row.lacksNodes = lacksNodes;
  const tunnels = sum(answering, (node) => node.now.upstreams);

  tile("Nodes", `${answering.length} / ${all.length}`, "responding", answering.length < all.length ? "bad" : "");
  tile("Endpoints", number(endpoints.filter((one) => one.agents > 0).length), "with an agent");
  tile("Tunnels", number(tunnels), `client connections: ${number(sum(answering, (node) => node.now.connections.proxy))}`);
  drawTotals();
  drawCharts(all);
  drawStart(all, endpoints);

  tables.nodes.set(all);
  tables.endpoints.set(endpoints);
  tables.people.drawRows();
  tables.tenants.drawRows();
  tables.failures.set(failures);
  tables.traffic.set(endpoints);
  tables.busiest.set(endpoints.filter((row) => row.total).sort((left, right) => right.requests - left.requests || right.total - left.total).slice(0, 5));
  drawEndpoint();
  tables.workers.set(answering.flatMap((node) => node.now.workers.map((worker) =>
    Object.assign(worker, { node: node.id, cpu: node.rates?.workers.get(worker.pid) }))));
  const reloads = answering.flatMap((node) => {
    const generations = [...new Set(node.now.workers.map((worker) => worker.generation))].sort((left, right) => left - right);
    return generations.length > 1 ? [`${nodeLabel(node.id)}: generation ${generations.at(-1)} takes over from generation ${generations.slice(0, -1).join(", ")}.`] : [];
  });
  setText($("reloads"), reloads.join(" "));

  setText($("notes"), clusterProblem);
  const problems = findProblems(endpoints, verdicts, all, reports);
  showProblems(problems);
  say(...summarize(problems, endpoints, all.length));
  setText($("updated"), moment(Date.now()));
  $("content").classList.remove("stale");
}

// ---- Beginning ----

setText($("place"), location.host);

function navigate() {
  if (takeKey()) signIn();
  showView();
  setText($("notice"), "");
  for (const table of Object.values(tables)) table.enter();
  listDue = 0;
  if ($("content").hidden) return;
  readView();
  drawEndpoint();
}

addEventListener("hashchange", navigate);
document.querySelector(".skip").addEventListener("click", (event) => {
  event.preventDefault();
  $("main").focus();
});
$("pause").addEventListener("click", () => {
  isPaused = !isPaused;
  $("pause").setAttribute("aria-pressed", String(isPaused));
  if (isPaused) say("warning", "Paused");
  else round();
});
for (const button of document.querySelectorAll("#spans button")) {
  button.addEventListener("click", () => {
    for (const one of document.querySelectorAll("#spans button")) one.setAttribute("aria-pressed", String(one === button));
    span = Number(button.value) * 60;
    for (const chart of Object.values(charts)) chart.show(span * 1000);
    drawTotals();
  });
}
document.addEventListener("visibilitychange", round);
setInterval(round, EVERY);
navigate();
round();
