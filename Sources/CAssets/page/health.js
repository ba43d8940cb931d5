// What is wrong in the cluster, and how each endpoint is. Everything here is computed from what the nodes answered; times are seconds ago by the clock of
// the node that noted them.

const RECENT = 60;               // seconds for which a failure counts as a current problem
const OFFLINE = 900;             // seconds for which an endpoint without agents is a warning, if no client asks for it
const FEW = 0.01;                // a smaller share of errors is a warning
const MANY = 3;                  // so are fewer failures in a row
const COMPARED_MAX = 1000;       // endpoints among which a mistyped name is sought

/** Causes that are the endpoint's, and those for which clients are rejected. The others need nobody's help. */
const isOfEndpoint = (cause) => /^(no_agent|agent_busy|service_|invalid_response|not_http|no_grpc|node_unreachable|worker_failed|descriptor_limit)/.test(cause);
const isRejection = (cause) => /^(token_|address_|tenant_|unknown_|ambiguous_|request_limit|stream_limit)/.test(cause);

export const WEIGHTS = { bad: 4, warning: 2, "": 0, good: 0 };
export const endpointKey = (entry) => entry.tenant ? `${entry.tenant}/${entry.endpoint}` : entry.endpoint;

/** The failures of all nodes and workers, those of one kind added up, past ones apart from ongoing ones, the latest first. `lists`: [{ node, now, failures }]. */
export function mergeFailures(lists) {
  const merged = new Map();
  for (const { node, now, failures } of lists) {
    const ago = (text) => Math.max(0, (Date.parse(now) - Date.parse(text)) / 1000);
    for (const one of failures) {
      const key = `${one.port} ${one.cause} ${one.ongoing} ${endpointKey(one)}`;
      const known = merged.get(key);
      const [last, since] = [ago(one.last), ago(one.since)];
      const newest = known && known.ago <= last ? known : { ...one, key: endpointKey(one), ago: last };
      merged.set(key, {
        ...newest, count: one.count + (known?.count ?? 0), sinceAgo: Math.max(since, known?.sinceAgo ?? 0), nodes: [...new Set([...(known?.nodes ?? []), node])],
      });
    }
  }
  return [...merged.values()].sort((left, right) => left.ago - right.ago);
}

/** A failed order is about its host, whichever node reports it. */
function aboutCertificate(text) {
  const [, what, host, note, error] = text.match(/^(no certificate for|can't renew) (\S+) \((.*?)\): (.*)$/) ?? [];
  if (!host) return {};
  const start = what === "can't renew" ? "can't renew the certificate" : "no certificate";
  return { noun: "host", subject: host, isOwn: false, text: `${start}${note === "acme" ? "" : ` (${note})`}: ${error}`, cause: `${start}: ${error.replaceAll(host, "HOST")}` };
}

/** What the nodes report as problems, the oldest first. Reports about the same endpoint or other node count once. `lists`: [{ node, now, problems }]. */
export function mergeReports(lists) {
  const all = lists.flatMap(({ node, now, problems }) => problems.map((one) => ({
    kind: one.problem, mark: one.severity === "critical" ? "bad" : "warning", text: one.text, isOfEndpoint: Boolean(one.endpoint), isOwn: !one.endpoint && !one.other_node,
    subject: one.endpoint ? endpointKey(one) : one.other_node ?? node, since: Math.max(0, (Date.parse(now) - Date.parse(one.since)) / 1000),
    noun: "node", ...aboutCertificate(one.text),
  })));
  const seen = new Set();
  return all.sort((left, right) => right.since - left.since).filter((one) => {
    const key = `${one.kind} ${one.subject}`;
    return one.isOwn || !seen.has(key) && seen.add(key);
  });
}

/** How an endpoint is: a word, a mark, and the cause. */
export function judgeEndpoint(row, failures, reports) {
  const current = failures.filter((one) => one.port === "proxy" && one.key === row.key && isOfEndpoint(one.cause) && one.ago < RECENT);
  const failure = current[0];
  // The share is unknown (null) until the page has seen a request.
  const share = !failure && !row.errors ? 0 : row.recentRequests ? Math.min(1, row.recentErrors / row.recentRequests) : null;
  const text = failure?.text ?? row.lastFailure?.text ?? "";
  const since = failure?.sinceAgo ?? null;
  if (!row.agents && row.offlineAgo !== null) {
    const mark = failure || row.lostNode && row.offlineAgo < OFFLINE ? "bad" : row.offlineAgo < OFFLINE ? "warning" : "";
    const rejected = failures.find((one) => one.port === "upstream" && one.key === row.key && one.ago < RECENT);
    const why = rejected ? `: ${rejected.text}` : row.lostNode ? `: its last agent was on node ${row.lostNode}, which became unreachable` : "";
    return { state: "offline", mark, share, text: `no agent serves this endpoint${why}`, isRejected: Boolean(rejected), since: row.offlineAgo };
  }
  if (failure || row.errors) {
    const isOutage = current.reduce((count, one) => count + one.count, 0) >= MANY && (share ?? row.totalErrors / row.total) >= FEW;
    return { state: "failing", mark: isOutage ? "bad" : "warning", share, text, since };
  }
  const stall = reports.find((one) => one.isOfEndpoint && one.subject === row.key);
  if (stall) return { state: "stalled", mark: stall.mark, share, text: stall.text, cause: stall.text.replace(/waited .*? for/, "waited long for"), since: stall.since };
  if (row.impaired.length) {
    const which = row.agents === 1 ? "the agent" : `${row.impaired.length} of ${row.agents} agents`;
    return { state: "impaired", mark: "warning", share, text: `${which} can't reach the service (agent ${row.impaired[0]}${row.impaired.length > 1 ? ", …" : ""})`, cause: "can't reach the service", since: null };
  }
  return { state: row.agents ? "serving" : "no agent", mark: row.agents ? "good" : "", share, text: "", since: null };
}

/** How many letters differ, at most `most` + 1. */
function distance(left, right, most) {
  if (Math.abs(left.length - right.length) > most) return most + 1;
  let row = Array.from({ length: right.length + 1 }, (_, index) => index);
  for (let i = 1; i <= left.length; i++) {
    const next = [i];
    for (let j = 1; j <= right.length; j++) next.push(Math.min(row[j] + 1, next[j - 1] + 1, row[j - 1] + (left[i - 1] === right[j - 1] ? 0 : 1)));
    row = next;
  }
  return row[right.length];
}

/** The endpoint whose name somebody may have meant. */
export function similar(name, rows) {
  if (rows.length > COMPARED_MAX) return null;
  const most = name.length < 5 ? 1 : 2;
  return rows.map((row) => [distance(name.toLowerCase(), row.key.toLowerCase(), most), row.key]).filter(([far]) => far <= most).sort((left, right) => left[0] - right[0])[0]?.[1] ?? null;
}

/** Everything that needs attention, the worst first: { mark, subject, text, since }. `nodes`: with `shown`, `mark` and `problem`. */
export function findProblems(rows, failures, nodes, reports) {
  const found = [];
  for (const node of nodes.filter((one) => !one.isExplained)) {
    if (node.mark === "bad") found.push({ mark: "bad", noun: "node", subject: node.id, text: `this node ${node.shown === "no answer" ? "doesn't answer" : `is ${node.shown}`}${node.problem ? ` (${node.problem})` : ""}; check its machine and network. Its numbers are missing here`, since: null });
    else if (node.mark === "warning") found.push({ mark: "warning", noun: "node", subject: node.id, text: node.shown === "draining" ? "this node is draining, as planned" : `this node is ${node.shown}`, since: null });
  }
  // The nodes' problems come first, because they often cause those of endpoints.
  found.push(...reports.filter((one) => !one.isOfEndpoint));
  for (const { mark, key, text, cause, since, share, isRejected } of rows) {
    if (WEIGHTS[mark] && !isRejected) found.push({ mark, subject: key, text, cause, since, share, isListed: true });
  }
  const known = new Set(rows.map((row) => row.key));
  for (const one of failures) {
    if (one.ago >= RECENT) continue;
    if (one.port === "upstream") {
      const served = rows.some((row) => row.key === one.key && row.agents);
      found.push({ mark: served ? "warning" : "bad", subject: one.key, text: `an agent at ${one.agent_addr ?? "an unknown address"} is rejected: ${one.text}`, cause: `agents are rejected: ${one.text}`, since: one.sinceAgo });
    } else if (isRejection(one.cause)) {
      found.push({ mark: "warning", subject: one.key || "clients", text: `requests are rejected: ${one.text}`, since: one.sinceAgo });
    } else if (one.cause === "no_agent" && !known.has(one.key)) {
      const meant = similar(one.key, rows);
      found.push({ mark: "warning", subject: one.key, text: `clients ask for this endpoint, but no agent has served it${meant ? `. An agent serves the similar name ${meant}` : ""}`, since: one.sinceAgo });
    } else if (isOfEndpoint(one.cause) && !known.has(one.key)) {
      found.push({ mark: one.count >= MANY ? "bad" : "warning", subject: one.key, text: one.text, since: one.sinceAgo });
    }
  }
  return groupByCause(found.sort((left, right) => WEIGHTS[right.mark] - WEIGHTS[left.mark]));
}

/** One row for each cause, with the first one's mark and the oldest one's time. `cause` is a text without what differs between subjects. */
function groupByCause(problems) {
  const groups = new Map();
  for (const one of problems) {
    const key = one.cause ?? one.text;
    const group = groups.get(key) ?? { noun: "endpoint", ...one, names: new Set() };
    groups.set(key, group);
    group.names.add(one.subject);
    if (one.since > group.since) group.since = one.since;
  }
  return [...groups].map(([text, group]) => group.names.size === 1 ? group
    : { ...group, text, share: null, subject: `${group.names.size.toLocaleString("en")} ${group.noun}s` });
}

/** The state line: a mark and a sentence. */
export function summarize(problems, rows, nodeCount) {
  const bad = problems.filter((one) => one.mark === "bad");
  const subjects = (list) => [...new Set(list.map((one) => one.names.size > 1 ? one : one.subject))].map((one) => one.subject ?? one);
  if (bad.length) {
    const names = subjects(bad);
    return ["bad", names.length === 1 ? `Problem with ${names[0]}` : `${names.length} problems`];
  }
  if (problems.length) {
    const names = subjects(problems);
    return ["warning", names.length === 1 ? `Warning about ${names[0]}` : `${names.length} warnings`];
  }
  const serving = rows.filter((row) => row.agents).length;
  const endpoints = serving === 1 ? "1 endpoint is up" : `${serving.toLocaleString("en")} endpoints are up`;
  return ["good", `${serving ? endpoints : "No agents yet"}, ${nodeCount === 1 ? "1 node" : `${nodeCount} nodes`}`];
}
