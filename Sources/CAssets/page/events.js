// The list of events, and an endpoint's history with its bar of the last 30 days.

import { api, nodeLabel, withAlias } from "./client.js";
import { ApiTable, Table, age, element, listed, moment, setLink, setText, withMoments } from "./tables.js";
import { linkTo } from "./views.js";

const MONTH = 30 * 86_400_000;
const KEPT = 10_000;             // how long a history is shown before it is read again
const MARKS = { offline: "bad", failing: "bad", slow: "warning", problem: "warning", online: "good", recovered: "good", solved: "good" };
const STATES = ["online", "unwatched", "slow", "failing", "offline"];   // later ones are drawn on top
const NOUNS = { admin_key: "admin key" };
const VERBS = {
  add: "added", apply: "applied", backup: "backed up", change: "changed", close: "closed", create: "created", forget: "forgotten",
  invite: "invited", key: "key issued", put: "saved", reload: "reloaded", remove: "removed", renew: "renewed", replace: "replaced",
  revoke: "revoked", share: "shared", token: "token issued", join: "admitted", drain: "drain set",
  name: "named", unname: "alias removed", reach: "given reach", grant: "granted", withdraw: "withdrawn", update: "update ordered", revert: "revert ordered",
  upgrade: "upgrade requested", "upgrade-refused": "upgrade refused",
};

const $ = (id) => document.getElementById(id);
const isOfEndpoint = (row) => STATES.includes(row.event) || row.event === "recovered";

/** A value of the audit log in words. */
function words(value) {
  if (value === null || value === "") return "none";
  if (typeof value === "boolean") return value ? "yes" : "no";
  if (Array.isArray(value)) return value.map(words).join(" and ") || "none";
  if (typeof value !== "object") return String(value);
  return Object.entries(value).map(([name, member]) => `${name.replaceAll("_", " ")} ${words(member)}`).join(", ") || "none";
}

/** A change as a sentence. Its detail is "ACTION by AUTHOR: VALUES". */
function sentence({ cause, detail }) {
  const [noun, verb] = cause.split(".");
  if (!verb || !detail.startsWith(cause)) return detail;
  const text = `${NOUNS[noun] ?? noun} ${VERBS[verb] ?? verb}${detail.slice(cause.length)}`;
  return text.replace(/:? (\{.*)$/s, (_, json) => {
    try {
      return `, with ${words(JSON.parse(json))}`;
    } catch {
      // A long detail is cut short.
      return `, with ${json.replace(/[{}[\]"]/g, "")}`;
    }
  });
}

/** A row for a time that nobody watched. */
function unwatchedRow({ start, end }) {
  const length = age((Date.parse(end) - Date.parse(start)) / 1000);
  const id = Date.parse(start).toString(16).padStart(12, "0");
  return { id, time: start, event: "unwatched", cause: "", detail: `the gateway was down or cut off for up to ${length}` };
}

/** A node's text, with the host name after each ID in "node A" or "nodes A, B". */
const withHosts = (text) => text.replace(/(?<=\bnode |\bnodes (?:[^\s,]+, )*)[^\s,;:]+(?![^\s,;:]| \()/g, nodeLabel);

export const subjectLabel = (row) => withAlias(row.subject, row.alias);

export const eventDetail = (row) => row.event === "changed" ? sentence(row) : withHosts(withMoments(row.detail));

// An ID is hexadecimal, and starts with the time.
const time = { name: "Time", value: (row) => parseInt(row.id.slice(0, 12), 16), text: (row) => moment(row.time), isRanked: true };
const subject = { name: "Subject", text: (row) => isOfEndpoint(row) || row.alias ? subjectLabel(row) : nodeLabel(row.subject), kind: () => "name long", link: (row) => isOfEndpoint(row) && linkTo("endpoint", { name: row.subject }) };
const event = { name: "Event", text: (row) => row.event, kind: (row) => `badge ${MARKS[row.event] ?? ""}` };
const detail = { name: "Detail", text: eventDetail, kind: () => "cause wide", title: (row) => row.cause };

/** A list of events or visits. It says what the server has taken the name for. */
export class HistoryTable extends ApiTable {
  constructor(section, ...rest) {
    super(section, ...rest);
    this.note = element("p", { className: "hint searched", role: "status", hidden: true }, element("span"), " ", element("a"));
    section.querySelector(".scroll").before(this.note);
  }

  read(page) {
    if (!this.page) this.describe(page.searched);
    return page.items ?? [];
  }

  describe(searched) {
    this.note.hidden = !searched;
    if (!searched) return;
    const { kind, name, known, owned_since: since, has_earlier: hasEarlier, before_owner: isBeforeOwner } = searched;
    const [text, link] = this.note.children;
    const meaning = `Searched for the ${kind === "text" ? "name" : kind} ${name}${since ? `, from ${moment(since)} on` : ""}.`
      + (isBeforeOwner ? " This period ends before its present owner was created, so any lines are a former owner's." : "");
    setText(text, known ? meaning : `No tenant, user or device is called ${name}, and the history has nothing with that name.`);
    setText(link, hasEarlier ? "Show what came before its present owner" : "");
    setLink(link, hasEarlier && linkTo(this.view.id, { ...this.query, until: since }));
  }
}

export const eventTables = {
  events: new HistoryTable($("events"), "events", "Outages, problems and changes", [time, subject, event, detail], "Nothing has happened yet."),
  history: new Table($("history"), "The endpoint's events", [time, event, detail], { descending: true, pageSize: 15, empty: "No events." }),
};

/** The state that an event has ended. */
function stateBefore({ event, cause }) {
  if (event === "recovered") return cause === "slow" ? "slow" : "failing";
  return { online: "offline", offline: "online" }[event];
}

/** What is known: [{ state, start, end }]. Each event tells how long the previous state lasted, so a lost event leaves a gap. */
function periods(events, { current, watched }, now) {
  const ended = events.filter((one) => one.seconds && stateBefore(one))
    .map((one) => ({ state: stateBefore(one), start: Date.parse(one.time) - one.seconds * 1000, end: Date.parse(one.time) }));
  const running = current.map((one) => ({ state: one.event, start: Date.parse(one.time), end: now }));
  const within = (period, { start, end }) =>
    ({ ...period, start: Math.max(period.start, Date.parse(start)), end: Math.min(period.end, Date.parse(end)) });
  // Trouble lasts from event to event, as elsewhere on the page. But "online" holds only while a node watched.
  const known = (period) => period.state === "online" ? watched.map((one) => within(period, one)) : [period];
  return [...ended, ...running].flatMap(known).filter(({ start, end }) => start < end);
}

/** The time that the bar covers: from the endpoint's first event or the start of the history, but at most a month. */
function extent(events, { watched, unwatched }) {
  // The last of these periods ends at the answering node's present.
  const now = Math.max(...[...watched, ...unwatched].map((one) => Date.parse(one.end)));
  const oldest = events.findLast((one) => one.event === "online" || one.event === "offline");
  // Only an endpoint's first event follows no other state.
  const first = oldest?.event === "online" && !oldest.cause ? oldest.time : watched[0]?.start;
  return { from: Math.max(Date.parse(first), now - MONTH), now };
}

/** The milliseconds in each of `STATES`. A failing endpoint is also online, but each moment counts only for the state on top. */
function totals(known) {
  const edges = known.flatMap(({ state, start, end }) => [{ state, time: start, step: 1 }, { state, time: end, step: -1 }]);
  const open = STATES.map(() => 0);
  const sums = STATES.map(() => 0);
  let previous = 0;
  for (const { state, time, step } of edges.sort((left, right) => left.time - right.time)) {
    const top = open.findLastIndex((count) => count > 0);
    if (top >= 0) sums[top] += time - previous;
    open[STATES.indexOf(state)] += step;
    previous = time;
  }
  return sums;
}

function drawLegend(known, length, missingNodes) {
  const entry = (state, time) => element("span", { className: `badge ${MARKS[state] ?? ""}` }, element("span", {}, `${state} ${age(time / 1000)}`));
  const sums = totals(known);
  const entries = STATES.flatMap((state, index) => sums[index] ? [entry(state, sums[index])] : []);
  const unknown = sums.reduce((rest, time) => rest - time, length);
  // Events state their lengths in whole seconds, which leaves slivers.
  if (unknown > Math.max(2000, length / 1000)) entries.push(entry("unknown", unknown));
  if (missingNodes.length) entries.push(`no answer from ${listed(missingNodes.map(nodeLabel), 3)}`);
  $("uptime-summary").replaceChildren(element("span", {}, "In total:"), ...entries);
}

function drawBar(events, page, { from, now }) {
  const gaps = page.unwatched.map(({ start, end }) => ({ state: "unwatched", start: Date.parse(start), end: Date.parse(end) }));
  const known = [...periods(events, page, now), ...gaps].map((one) => ({ ...one, start: Math.max(one.start, from) }))
    .filter(({ start, end }) => start < end);
  setText($("uptime-start"), moment(from));
  const groups = STATES.map((state) => known.filter((one) => one.state === state)).filter((group) => group.length);
  $("uptime").replaceChildren(...groups.flat().map(({ state, start, end }) => {
    const part = element("i", { className: MARKS[state] ?? state, title: `${state} for ${age((end - start) / 1000)} from ${moment(start)}` });
    part.style.right = `${(now - end) / (now - from) * 100}%`;
    part.style.width = `${(end - start) / (now - from) * 100}%`;
    return part;
  }));
  drawLegend(known, now - from, page.missing_nodes);
}

function clear(text) {
  eventTables.history.set([]);
  $("uptime").replaceChildren();
  setText($("uptime-start"), "");
  setText($("uptime-summary"), text);
}

/** The endpoint in view: { key, due, events, page, readAt }. */
let shown = {};

/** Between two readings, the bar's present moves on with the clock, as the other durations on the page do. */
function drawPresentBar() {
  const { events, page, readAt } = shown;
  const { from, now: then } = extent(events, page);
  const now = then + Math.floor(performance.now() - readAt);
  const extend = (one) => Date.parse(one.end) === then ? { ...one, end: new Date(now).toISOString() } : one;
  drawBar(events, { ...page, watched: page.watched.map(extend), unwatched: page.unwatched.map(extend) }, { from, now });
}

export async function drawHistory(key) {
  if (shown.key !== key) clear("Loading…");
  else if (shown.page) drawPresentBar();
  if (shown.key === key && performance.now() < shown.due) return;
  const reading = { ...(shown.key === key && shown), key, due: Infinity };
  shown = reading;
  const page = await api("GET", `events?${new URLSearchParams({ subject: key, literal: true, limit: 500 })}`).catch((error) => ({ error }));
  reading.due = performance.now() + KEPT;
  if (shown !== reading) return;
  reading.page = null;
  if (page.error) return clear(`Can't read the events: ${page.error.reason}.`);
  // The name may also be an owner's.
  const events = page.items.filter((one) => one.subject === key);
  const { from } = extent(events, page);
  const gaps = page.unwatched.filter((one) => Date.parse(one.end) > from);
  eventTables.history.set([...events, ...gaps.map(unwatchedRow)]);
  Object.assign(reading, { events, page, readAt: performance.now() });
  drawPresentBar();
}
