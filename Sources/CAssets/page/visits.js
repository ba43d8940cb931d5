// Who is connected now, and who has been. Only admins may read that.

import { nodeLabel, session } from "./client.js";
import { HistoryTable, subjectLabel } from "./events.js";
import { age, element, moment, setText } from "./tables.js";
import { linkTo } from "./views.js";

const $ = (id) => document.getElementById(id);

/** Visits beyond a node's limit are merged under a name that ends with *. */
const isMerged = (name) => name.endsWith("*");

const STATE_MARKS = { open: "good", unknown: "warning", refused: "bad" };

/**
 * One row for each visit, as in `piko events --visits`. `items` has the latest first, so an end gives the row, and cancels its start.
 * `ends` has the ends from earlier pages whose start has not come, and gains those of this page.
 */
export function visitRows(items, ends = new Map()) {
  return items.flatMap((item) => {
    const key = [Math.floor(parseInt(item.id.slice(12), 16) / 2), item.visitor, item.subject, item.address].join("\t");
    const isEnd = item.event === "disconnected";
    const seconds = item.open_seconds ?? item.seconds;
    const start = parseInt(item.id.slice(0, 12), 16) - (isEnd ? seconds * 1000 : 0);
    if (!isEnd && Math.abs(ends.get(key) - start) <= 500 && ends.delete(key)) return [];
    if (isEnd) ends.set(key, start);
    const visitor = item.visitor.replace(/^refused /, "user ");
    const state = visitor !== item.visitor ? "refused" : isEnd ? "ended" : seconds === null ? "unknown" : "open";
    return [{ ...item, time: start, seconds, state, visitor, filter: item.visitor }];
  });
}

class VisitTable extends HistoryTable {
  /** For each page, the ends whose start is on it or on a later one. */
  ends = [];

  read(page) {
    this.ends[this.page + 1] = new Map(this.ends[this.page]);
    return visitRows(super.read(page), this.ends[this.page + 1]);
  }

  /** A page has a varying number of visits. */
  drawPage(shown, total, hasNext, empty) {
    super.drawPage(shown, total, hasNext, this.page && !empty.startsWith("Can't") ? "No further visit is on this page." : empty);
    setText(this.pager.firstChild, `Page ${this.page + 1}`);
    this.pager.hidden = !this.page && !hasNext;
  }
}

const time = (name) => ({ name, text: (row) => moment(row.time) });
const visitor = { name: "Visitor", text: (row) => row.visitor, kind: () => "name long", link: (row) => linkTo("visits", { subject: row.filter ?? row.visitor }) };
const endpoint = { name: "Endpoint", text: subjectLabel, kind: () => "name wide", link: (row) => !isMerged(row.subject) && linkTo("endpoint", { name: row.subject }) };
const state = { name: "State", text: (row) => row.state, kind: (row) => `badge ${STATE_MARKS[row.state] ?? ""}` };
const address = { name: "From", text: (row) => row.address, kind: () => "name" };
const duration = { name: "Duration", isFigure: true, text: (row) => row.seconds === null ? "" : age(row.seconds) };
const node = { name: "Node", text: (row) => nodeLabel(row.node), kind: () => "name minor" };

export const visitTables = {
  connected: new HistoryTable($("connected"), "visits", "Who is connected now", [visitor, endpoint, address, time("Since"), duration, node],
    "No user, login or token is connected.", { fixedQuery: { open: true }, needsAdmin: true }),
  visits: new VisitTable($("visits"), "visits", "Who has been connected", [time("Start"), state, visitor, endpoint, address, duration, node],
    "No user, login or token has visited yet.", { fixedQuery: { refused: true }, needsAdmin: true }),
};

/** Links to the past of a user, tenant or device, for its dialog. */
export function historyLinks(subject) {
  const link = (view, text) => element("a", { href: linkTo(view, { subject }) }, text);
  return [link("events", "Events"), ...session.mayChange ? [link("connected", "Connected now"), link("visits", "Visits")] : []];
}
