// What is wrong in the cluster. The nodes judge their endpoints (Sources/Documents/Health); this file only gathers their answers.
// Times are seconds ago by the clock of the node that noted them. `start` is that node's timestamp, which the events show too.

import { plural } from "./tables.js";

const MARKS = { critical: "bad", warning: "warning" };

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
        ...newest, count: one.count + (known?.count ?? 0), nodes: [...new Set([...(known?.nodes ?? []), node])],
        sinceAgo: Math.max(since, known?.sinceAgo ?? 0), start: known?.sinceAgo > since ? known.start : one.since,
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
    kind: one.problem, mark: MARKS[one.severity], text: one.text, isOfEndpoint: Boolean(one.endpoint), isOwn: !one.endpoint && !one.other_node,
    subject: one.endpoint ? endpointKey(one) : one.token_tenant ?? one.other_node ?? node, since: Math.max(0, (Date.parse(now) - Date.parse(one.since)) / 1000),
    start: one.since, noun: one.token_tenant ? "tenant" : "node", ...aboutCertificate(one.text),
  })));
  const seen = new Set();
  return all.sort((left, right) => right.since - left.since).filter((one) => {
    const key = `${one.kind} ${one.subject}`;
    return one.isOwn || !seen.has(key) && seen.add(key);
  });
}

/** Each endpoint's worst verdict, by its key. `lists`: [{ now, verdicts }]. */
export function mergeVerdicts(lists) {
  const worst = new Map();
  for (const { now, verdicts } of lists) {
    for (const { endpoint, state, severity, rank, cause: kind, text, since } of verdicts) {
      if (worst.get(endpoint)?.rank <= rank) continue;
      // Times and addresses differ between endpoints with one cause.
      const cause = text.replace(/waited .*? for/, "waited long for").replace(/^\d+ of \d+ agents \(.*?\): /, "");
      const ago = since ? Math.max(0, (Date.parse(now) - Date.parse(since)) / 1000) : null;
      worst.set(endpoint, { state, mark: MARKS[severity] ?? "", rank, kind, text, cause, since: ago, start: since });
    }
  }
  return worst;
}

/** Everything that needs attention, the worst first: { mark, subject, text, since }. `nodes`: with `shown`, `mark` and `problem`. */
export function findProblems(rows, verdicts, nodes, reports) {
  const found = [];
  for (const node of nodes.filter((one) => !one.isExplained)) {
    if (node.mark === "bad") found.push({ mark: "bad", noun: "node", subject: node.id, text: `this node ${node.shown === "no answer" ? "doesn't answer" : `is ${node.shown}`}${node.problem ? ` (${node.problem})` : ""}; check its machine and network. Its numbers are missing here`, since: null });
    else if (node.mark === "warning") found.push({ mark: "warning", noun: "node", subject: node.id, text: node.shown === "draining" ? "this node is draining, as planned" : `this node is ${node.shown}`, since: null });
  }
  // The nodes' problems come first, because they often cause those of endpoints.
  found.push(...reports.filter((one) => !one.isOfEndpoint));
  const shares = new Map(rows.map((row) => [row.key, row.share]));
  for (const [key, verdict] of verdicts) {
    if (verdict.mark) found.push({ ...verdict, subject: key, share: shares.get(key), isListed: shares.has(key) });
  }
  // A verdict names only an endpoint's worst trouble.
  for (const report of reports.filter((one) => one.isOfEndpoint)) {
    const verdict = verdicts.get(report.subject);
    if (verdict?.mark && verdict.kind === report.kind) continue;
    found.push({ ...report, noun: "endpoint", isListed: shares.has(report.subject) });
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
    if (one.since > group.since) Object.assign(group, { since: one.since, start: one.start });
  }
  return [...groups].map(([text, group]) => group.names.size === 1 ? group
    : { ...group, text, share: null, subject: `${group.names.size.toLocaleString("en")} ${group.noun}s` });
}

/** The state line: a mark and a sentence. Its counts add up to the rows of `problems`. */
export function summarize(problems, rows, nodeCount) {
  if (problems.length) {
    const bad = problems.filter((one) => one.mark === "bad").length;
    const mark = bad ? "bad" : "warning";
    const subjects = new Set(problems.map((one) => one.names.size > 1 ? one : one.subject));
    if (subjects.size === 1) return [mark, `${bad ? "Problem with" : "Warning about"} ${problems[0].subject}`];
    const counts = [[bad, "problem"], [problems.length - bad, "warning"]].filter(([amount]) => amount);
    return [mark, counts.map(([amount, noun]) => plural(amount, noun)).join(", ")];
  }
  const serving = rows.filter((row) => row.agents).length;
  const endpoints = serving === 1 ? "1 endpoint is up" : `${serving.toLocaleString("en")} endpoints are up`;
  const none = rows.some((row) => row.state === "offline") ? "No agents" : "No agents yet";
  return ["good", `${serving ? endpoints : none}, ${nodeCount === 1 ? "1 node" : `${nodeCount} nodes`}`];
}
