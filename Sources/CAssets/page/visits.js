// Who is connected now, and who has been. Only admins may read that.

import { nodeLabel, session } from "./client.js";
import { subjectLabel } from "./events.js";
import { ApiTable, age, element, moment } from "./tables.js";
import { linkTo } from "./views.js";

const $ = (id) => document.getElementById(id);

/** Visits beyond a node's limit are merged under a name that ends with *. */
const isMerged = (name) => name.endsWith("*");

const time = (name) => ({ name, text: (row) => moment(row.time) });
const visitor = { name: "Visitor", text: (row) => row.visitor, kind: () => "name long", link: (row) => linkTo("visits", { subject: row.visitor }) };
const endpoint = { name: "Endpoint", text: subjectLabel, kind: () => "name wide", link: (row) => !isMerged(row.subject) && linkTo("endpoint", { name: row.subject }) };
const event = { name: "Event", text: (row) => row.event, kind: (row) => `badge ${row.event === "connected" ? "good" : ""}` };
const address = { name: "From", text: (row) => row.address, kind: () => "name" };
const duration = { name: "Duration", isFigure: true, text: (row) => row.seconds === null ? "" : age(row.seconds) };
const node = { name: "Node", text: (row) => nodeLabel(row.node), kind: () => "name minor" };

export const visitTables = {
  connected: new ApiTable($("connected"), "visits", "Who is connected now", [visitor, endpoint, address, time("Since"), duration, node],
    "No user, login or named token is connected.", { fixedQuery: { open: true }, needsAdmin: true }),
  visits: new ApiTable($("visits"), "visits", "Who has been connected", [time("Time"), event, visitor, endpoint, address, duration, node],
    "No user, login or named token has visited yet.", { needsAdmin: true }),
};

/** Links to the past of a user, tenant or device, for its dialog. */
export function historyLinks(subject) {
  const link = (view, text) => element("a", { href: linkTo(view, { subject }) }, text);
  return [link("events", "Events"), ...session.mayChange ? [link("connected", "Connected now"), link("visits", "Visits")] : []];
}
