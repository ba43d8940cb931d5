// The list of events, and an endpoint's history with its bar of the last 30 days.

import { api, nodeLabel } from "./client.js";
import { ApiTable, Table, age, element, listed, setText } from "./tables.js";
import { linkTo } from "./views.js";

const MONTH = 30 * 86_400_000;
const KEPT = 10_000;             // how long a history is shown before it is read again
const MARKS = { offline: "bad", failing: "bad", slow: "warning", problem: "warning", online: "good", recovered: "good", solved: "good" };
const STATES = ["online", "slow", "failing", "offline"];   // later ones are drawn on top

const $ = (id) => document.getElementById(id);
const moment = (time) => new Date(time).toLocaleString("en-GB", { dateStyle: "medium", timeStyle: "medium" });
const isOfEndpoint = (row) => STATES.includes(row.event) || row.event === "recovered";

// An ID is hexadecimal, and starts with the time.
const time = { name: "Time", value: (row) => parseInt(row.id.slice(0, 12), 16), text: (row) => moment(row.time), isRanked: true };
const subject = { name: "Subject", text: (row) => row.subject, kind: () => "name long", link: (row) => isOfEndpoint(row) && linkTo("endpoint", { name: row.subject }) };
const event = { name: "Event", text: (row) => row.event, kind: (row) => `badge ${MARKS[row.event] ?? ""}` };
const detail = { name: "Detail", text: (row) => row.detail, kind: () => "cause wide", title: (row) => row.cause };

export const eventTables = {
  events: new ApiTable($("events"), "events", "Outages, problems and changes", [time, subject, event, detail], "Nothing has happened yet."),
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
    ({ ...period, start: Math.max(period.start, Date.parse(start), now - MONTH), end: Math.min(period.end, Date.parse(end)) });
  return [...ended, ...running].flatMap((period) => watched.map((one) => within(period, one))).filter(({ start, end }) => start < end);
}

function drawBar(events, page) {
  // The answering node is watching, so this is its clock.
  const now = Date.parse(page.watched.at(-1)?.end);
  const known = periods(events, page, now);
  const groups = STATES.map((state) => known.filter((one) => one.state === state)).filter((group) => group.length);
  $("uptime").replaceChildren(...groups.flat().map(({ state, start, end }) => {
    const part = element("i", { className: MARKS[state], title: `${state} for ${age((end - start) / 1000)} from ${moment(start)}` });
    part.style.right = `${(now - end) / MONTH * 100}%`;
    part.style.width = `${(end - start) / MONTH * 100}%`;
    return part;
  }));
  const totals = groups.map((group) => `${group[0].state} ${age(group.reduce((sum, { start, end }) => sum + end - start, 0) / 1000)}`);
  const missing = page.missing_nodes.length ? [`no answer from ${listed(page.missing_nodes.map(nodeLabel), 3)}`] : [];
  setText($("uptime-summary"), [...totals, "grey is unknown", ...missing].join(" · "));
}

function clear(text) {
  eventTables.history.set([]);
  $("uptime").replaceChildren();
  setText($("uptime-summary"), text);
}

/** The endpoint in view: { key, due }. */
let shown = {};

export async function drawHistory(key) {
  if (shown.key === key && performance.now() < shown.due) return;
  if (shown.key !== key) clear("Loading…");
  const reading = { key, due: Infinity };
  shown = reading;
  const page = await api("GET", `events?${new URLSearchParams({ subject: key, limit: 500 })}`).catch((error) => ({ error }));
  reading.due = performance.now() + KEPT;
  if (shown !== reading) return;
  if (page.error) return clear(`Can't read the events: ${page.error.reason}.`);
  // The name may also be an owner's.
  const events = page.items.filter((one) => one.subject === key);
  eventTables.history.set(events);
  drawBar(events, page);
}
