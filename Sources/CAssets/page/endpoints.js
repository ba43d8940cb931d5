// The list of endpoints, and the view of one. Addresses, owners and guards come from tunnels, or without an agent from the server's
// explanation. They are read only for the endpoints in sight.

import { api, ask, endpointLabel, nodeLabel } from "./client.js";
import { drawHistory } from "./events.js";
import { WEIGHTS } from "./health.js";
import { addRule, changeRule, removeRule } from "./rules.js";
import { Table, age, bytes, latency, listed, moment, number, percent, plural, rate, setFacts, setLink, setText, withMoments } from "./tables.js";
import { currentView, linkTo } from "./views.js";

const KEPT = 10_000;             // how long an endpoint's tunnels are shown before they are read again
const $ = (id) => document.getElementById(id);
const muted = (condition) => condition ? "muted" : "";
const unique = (list) => [...new Set(list)];

/** By endpoint: { due, agents, tunnels, addresses, owner, kind, access, serverAccess }. */
const profiles = new Map();
const profile = (row) => profiles.get(row.key) ?? { tunnels: [], addresses: [] };

async function askTunnels(key, node) {
  const name = node.isAlone ? null : node.id;
  const { tunnels } = await ask(`upstream/tunnels/${encodeURIComponent(key)}`, name);
  return tunnels.map((one) => ({ ...one, node: nodeLabel(node.id), age: (Date.parse(node.now.now) - Date.parse(one.since)) / 1000 }));
}

/** A request may go to any agent, so one tunnel without guards makes the endpoint public. A tunnel's guards may be unknown. */
function accessOf(tunnels, isComplete) {
  if (tunnels.some((one) => one.guards?.length === 0)) return "public";
  if (!isComplete || !tunnels.length || tunnels.some((one) => !one.guards)) return "";
  return `protected: ${unique(tunnels.map((one) => one.guards.join(" and "))).join(", or ").replaceAll("-", " ")}`;
}

async function askProfile(row) {
  const answers = await Promise.all(row.holders.map((node) => askTunnels(row.key, node).catch(() => [])));
  const tunnels = answers.flat();
  const isComplete = answers.every((list) => list.length) && tunnels.length >= row.agents;
  return {
    tunnels, access: accessOf(tunnels, isComplete),
    addresses: [...new Map(tunnels.flatMap((one) => one.addresses ?? []).map((one) => [one.url, one])).values()],
    owner: listed(unique(tunnels.map((one) => one.subject).filter(Boolean)), 2), kind: unique(tunnels.map((one) => one.kind)).join(", "),
  };
}

/** What the server enforces by itself. The next agent may add guards of its own, so the answer is never "public". */
function serverAccessOf(ways) {
  if (!ways.length) return "";
  if (ways.every((way) => way.state === "closed")) return "closed";
  return ways.some((way) => way.state === "open") ? "no server guard" : "protected";
}

/** Only the tunnels knew the agent's kind and guards. What this page saw of them stays, until the server's guards change. */
async function askProfileWithoutAgent({ key }, last) {
  // "other" stands for the traffic of the endpoints beyond a node's limit.
  const explanation = key === "other" ? null : await api("GET", `explain?${new URLSearchParams({ endpoint: key })}`).catch(() => null);
  const ways = explanation?.ways ?? [];
  const serverAccess = serverAccessOf(ways) || last.serverAccess;
  const hasChanged = last.serverAccess && last.serverAccess !== serverAccess;
  const urls = ways.filter((way) => way.address.includes("://") && way.way !== "inference");
  const usable = urls.filter((way) => way.state !== "closed");
  const addresses = last.kind ? last.addresses.map(({ url }) => url) : (usable.length ? usable : urls).map((way) => way.address);
  return {
    tunnels: [], addresses: addresses.map((url) => ({ url })), kind: last.kind, owner: last.owner || explanation?.owner,
    access: !hasChanged && last.access || serverAccess, serverAccess,
  };
}

async function readProfile(row) {
  const last = profile(row);
  profiles.set(row.key, { ...last, due: Infinity, agents: row.agents });
  const found = await (row.agents ? askProfile(row) : askProfileWithoutAgent(row, last));
  profiles.set(row.key, { ...found, due: performance.now() + KEPT, agents: row.agents });
}

function readProfiles(rows, redraw) {
  const now = performance.now();
  for (const [key, { due }] of profiles) if (due + KEPT < now) profiles.delete(key);
  for (const row of rows) if (profile(row).agents !== row.agents || profile(row).due < now) readProfile(row).then(redraw);
}

/** A node that serves, but doesn't answer this page, may have an agent without guards. */
function accessText(row) {
  const { access } = profile(row);
  return row.lacksNodes && access?.startsWith("protected") ? `unconfirmed (${access})` : access;
}

const owner = (row) => row.tenant ?? profile(row).owner;
const webLink = (address) => /^https?:[^*]+$/.test(address?.url) && address.url;
const addressText = ({ url }) => url.replace("://:", " port ");
const certificateText = (address) =>
  address?.certificate === "valid" ? `valid, ${plural(address.days_left, "day")}` : address?.certificate === "file" ? "from a file" : address?.certificate;
const certificateKind = (address) => address?.certificate === "missing" ? "badge bad" : "muted minor";
const worstAddress = (row) => profile(row).addresses.find((one) => one.certificate === "missing") ?? profile(row).addresses[0];

const firstLink = (row) => profile(row).addresses.map(webLink).find(Boolean);

/** The URL at which a browser reaches the endpoint, once it is known. */
export function publicURL(row) {
  readProfiles([row]);
  return firstLink(row);
}

function firstAddress(row) {
  const { addresses, kind } = profile(row);
  if (!addresses.length) return kind && kind !== "http" ? `${kind}, no public port` : "";
  return addressText(addresses[0]) + (addresses.length > 1 ? ` +${addresses.length - 1}` : "");
}

const stateWithAge = (row) => row.state + (row.since === null ? "" : ` for ${age(row.since)}`);

const nameAndState = [
  { name: "Endpoint", value: (row) => row.key, text: (row) => endpointLabel(row.key), kind: () => "name", title: (row) => endpointLabel(row.key), link: (row) => linkTo("endpoint", { name: row.key }) },
  { name: "State", value: (row) => WEIGHTS[row.mark] + row.share, text: (row) => row.state, kind: (row) => `badge ${row.mark}`, title: (row) => row.text, isRanked: true },
];
const listOptions = { sortBy: 1, descending: true, searched: (row) => [endpointLabel(row.key), row.state, row.text, row.cause ?? ""], empty: "No agent has connected." };

const list = new Table($("endpoints"), "Endpoints: addresses, owners and access", [
  nameAndState[0],
  { ...nameAndState[1], text: (row) => row.state === "offline" ? stateWithAge(row) : row.state },
  { name: "Address", text: firstAddress, kind: (row) => `name wide ${muted(!profile(row).addresses.length)}`, link: (row) => webLink(profile(row).addresses[0]) },
  { name: "Owner", text: owner, kind: () => "name" },
  { name: "Access", text: accessText, kind: (row) => `pill ${accessText(row).startsWith("protected") ? "good" : ""}` },
  { name: "Certificate", text: (row) => certificateText(worstAddress(row)), kind: (row) => certificateKind(worstAddress(row)), title: (row) => worstAddress(row)?.error },
  { name: "Requests/s", isFigure: true, value: (row) => row.requests, text: (row) => rate(row.requests), kind: (row) => `minor ${muted(!row.requests)}` },
], { ...listOptions, drawn: (rows) => readProfiles(rows, () => list.drawRows()) });

const traffic = new Table($("traffic"), "Endpoints: state and traffic at all nodes", [
  ...nameAndState,
  { name: "Errors, 1 min", isFigure: true, value: (row) => row.share, text: (row) => percent(row.share), kind: (row) => row.share ? "bad" : "muted", title: () => "share of the last minute's requests" },
  { name: "Cause", value: (row) => row.text, kind: () => "cause", title: (row) => row.text },
  { name: "Agents", isFigure: true, value: (row) => row.agents, text: (row) => number(row.agents), kind: (row) => muted(!row.agents) },
  { name: "Requests/s", isFigure: true, value: (row) => row.requests, text: (row) => rate(row.requests), kind: (row) => muted(!row.requests) },
  { name: "Mean latency", isFigure: true, value: (row) => row.mean, text: (row) => latency(row.mean), kind: (row) => muted(row.mean === null) },
  { name: "To clients/s", isFigure: true, value: (row) => row.bytesOut, text: (row) => bytes(row.bytesOut), kind: (row) => muted(!row.bytesOut) },
  { name: "From clients/s", isFigure: true, value: (row) => row.bytesIn, text: (row) => bytes(row.bytesIn), kind: (row) => muted(!row.bytesIn) },
  { name: "Requests", isFigure: true, value: (row) => row.total, text: (row) => number(row.total), title: () => "since the nodes started" },
  { name: "Nodes", value: (row) => row.nodes.map(nodeLabel).join(", "), kind: () => "name muted", title: (row) => row.nodes.map(nodeLabel).join(", ") },
], listOptions);

const ACCESS_TERMS = { open: "public", partly_open: "partly public", guarded: "protected" };
const ways = new Table($("ways"), "The endpoint's addresses, with the server's guards", [
  { name: "Address", value: (row) => row.place, text: addressText, kind: () => "name wide", link: webLink },
  { name: "State", value: (row) => ACCESS_TERMS[row.state] ?? row.state ?? "", kind: (row) => `pill ${row.state === "guarded" ? "good" : ""}` },
  { name: "Who has access", text: (row) => row.summary, kind: () => "cause wide", title: (row) => row.summary },
  {
    name: "Certificate", text: (row) => [certificateText(row), row.error].filter(Boolean).join(": "),
    kind: (row) => `${certificateKind(row)} ${row.error ? "cause" : ""}`,
  },
], { pageSize: 10, empty: "This node does not list them." });

/** The tunnels know the certificates, and the addresses that only their own node has. */
function wayRows(explained, addresses) {
  const summary = explained.length ? "Only another node has this address. Run piko explain there." : "";
  const rows = new Map(addresses.map((address) => [address.url, { ...address, summary }]));
  for (const way of explained) rows.set(way.address, { ...rows.get(way.address), ...way, url: way.address });
  return [...rows.values()].map((row, place) => ({ ...row, place }));
}

const tunnelState = (row) => row.going_away ? "closing" : (row.service ?? "ok") === "ok" ? "open" : `service ${row.service}`;
const tunnels = new Table($("tunnels"), "Tunnels: the agents' connections", [
  { name: "Node", value: (row) => row.node, kind: () => "name" },
  { name: "Agent's address", value: (row) => row.agent_addr, kind: () => "name" },
  { name: "Program", value: (row) => row.agent || "–", kind: (row) => `name ${muted(!row.agent)}`, title: (row) => row.agent },
  { name: "Transport", value: (row) => row.transport },
  { name: "State", value: (row) => tunnelState(row), kind: (row) => `badge ${tunnelState(row) === "open" ? "good" : row.going_away ? "warning" : "bad"}` },
  { name: "Open for", isFigure: true, value: (row) => row.age, text: (row) => age(row.age), title: (row) => `since ${moment(row.since)}` },
  { name: "Running", isFigure: true, value: (row) => row.running ?? 0, text: (row) => number(row.running ?? 0), title: () => "requests and connections" },
  { name: "Streams", isFigure: true, value: (row) => row.streams, text: (row) => number(row.streams) },
  { name: "From agent", isFigure: true, value: (row) => row.bytes_in, text: (row) => bytes(row.bytes_in) },
  { name: "To agent", isFigure: true, value: (row) => row.bytes_out, text: (row) => bytes(row.bytes_out) },
], { pageSize: 10, searched: (row) => [row.node, row.agent_addr, row.agent, row.transport], empty: "No agent is connected." });

export const endpointTables = { endpoints: list, traffic, ways, tunnels };

/** The endpoints that need attention, the worst first. */
export const troubledEndpoints = () => list.rows.filter((row) => WEIGHTS[row.mark]).sort((left, right) => WEIGHTS[right.mark] - WEIGHTS[left.mark]);

/** What the API says about the endpoint in view: { key, due, explanation, rule }. */
let guarded = {};

async function readGuards(key) {
  if (guarded.key === key && performance.now() < guarded.due) return;
  const reading = { ...(guarded.key === key && guarded), key, due: performance.now() + KEPT };
  guarded = reading;
  // A visitor may not read these routes.
  const read = (path, query) => api("GET", `${path}?${new URLSearchParams(query)}`).catch(() => null);
  const [explanation, rules] = await Promise.all([read("explain", { endpoint: key }), read("rules", { search: key, limit: 1000 })]);
  reading.explanation = explanation;
  reading.rule = rules?.items.find((one) => one.source === "rule" && one.match.toLowerCase() === key.toLowerCase());
  drawEndpoint();
}

document.addEventListener("changed", () => {
  guarded.due = 0;
  profile(guarded).due = performance.now();
  drawEndpoint();
});

$("protect").addEventListener("click", () => addRule(guarded.key, profile(guarded).kind));
$("change-rule").addEventListener("click", () => changeRule(guarded.rule, profile(guarded).kind));
$("unprotect").addEventListener("click", () => removeRule(guarded.rule));

/** The name, with the endpoint's state, its access and the buttons that fit. */
function drawHeading(key, row) {
  const { explanation, rule } = guarded;
  const access = row ? accessText(row) ?? "" : serverAccessOf(explanation?.ways ?? []);
  const isProtected = access.startsWith("protected");
  setText($("endpoint-title"), endpointLabel(key));
  setLink($("endpoint-visits"), linkTo("visits", { subject: key }));
  $("endpoint-state").className = `badge ${row?.mark ?? ""}`;
  setText($("endpoint-state").firstChild, !row ? "no node lists this endpoint" : stateWithAge(row));
  $("endpoint-access").className = `pill ${isProtected ? "good" : ""}`;
  $("endpoint-access").hidden = !access;
  setText($("endpoint-access").firstChild, access);
  $("endpoint-cause").className = `problem ${row?.mark ?? ""}`;
  $("endpoint-cause").hidden = !row?.text;
  setText($("endpoint-cause"), withMoments(row?.text ?? ""));
  // An agent chooses its endpoint's name, and a rule would read a * in it as a pattern.
  $("protect").hidden = key.includes("*") || Boolean(rule);
  $("protect").classList.toggle("primary", !isProtected);
  setText($("protect"), isProtected ? "Add rule" : "Protect");
  $("change-rule").hidden = !rule;
  $("unprotect").hidden = !rule;
}

/** Draws the view of one endpoint, if the URL names it. */
export function drawEndpoint() {
  const { name, query } = currentView();
  if (name !== "endpoint") return;
  const key = query.get("name") ?? "";
  const row = list.rows.find((one) => one.key === key);
  if (row) readProfiles([row], drawEndpoint);
  const known = profile({ key });
  readGuards(key);
  const { explanation, rule } = guarded;
  drawHeading(key, row);
  const link = firstLink({ key });
  $("endpoint-url").hidden = !link;
  setText($("endpoint-url").firstChild, link ?? "");
  setLink($("endpoint-url").firstChild, link);
  setFacts($("endpoint-facts"), !row ? {} : {
    "Kind": known.kind, "Owner": owner(row),
    "Who has access": explanation?.summary, "Notes": explanation?.notes.join("; "), "Rule": rule?.summary,
    "Excepted from": explanation?.excepted?.map((one) => one.match).join(", "),
    "Requests": `${rate(row.requests)} a second; ${number(row.total)} since the nodes started, with ${plural(row.totalErrors, "error")}`,
    "Traffic": `${bytes(row.bytesOut)}/s to clients, ${bytes(row.bytesIn)}/s from clients`,
  });
  drawHistory(key);
  ways.set(wayRows(explanation?.ways ?? [], known.addresses));
  tunnels.set(known.tunnels);
}
