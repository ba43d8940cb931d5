// The tables of what changes seldom: routes and ports.

import { endpointLabel, nodeLabel } from "./client.js";
import { endpointKey } from "./health.js";
import { Table, age, moment } from "./tables.js";
import { linkTo } from "./views.js";

const CLAIM_MARKS = { active: "good", held: "warning", blocked: "bad" };
const PORT_MARKS = { "open": "good", "no agent": "warning", "closed": "bad" };

const label = (row) => endpointLabel(endpointKey(row) ?? "");
const endpointLink = (row) => row.endpoint && linkTo("endpoint", { name: endpointKey(row) });

export function portTable(section) {
  return new Table(section, "The TCP and UDP ports in each node's configuration", [
    { name: "Address", value: (row) => row.address, kind: () => "name long" },
    { name: "State", value: (row) => row.state, kind: (row) => `badge ${PORT_MARKS[row.state] ?? ""}` },
    { name: "Route", value: (row) => row.route },
    { name: "Endpoint", value: (row) => row.endpoint, text: (row) => endpointLabel(row.endpoint ?? ""), kind: () => "name", link: endpointLink },
    { name: "TLS", value: (row) => row.tls },
    { name: "Node", value: (row) => nodeLabel(row.node), kind: () => "name" },
  ], { searched: (row) => [row.address, row.state, row.route, row.endpoint, nodeLabel(row.node)] });
}

export function routeTable(section) {
  return new Table(section, "Configured routes, and the hosts and ports that agents have claimed", [
    { name: "Name", value: (row) => row.name, kind: () => "name long", title: (row) => row.name },
    { name: "Type", value: (row) => row.type },
    { name: "Endpoint", value: (row) => endpointKey(row), text: label, kind: () => "name", title: label, link: endpointLink },
    { name: "Plan", value: (row) => row.plan ?? "", kind: () => "cause" },
    { name: "State", value: (row) => row.state, kind: (row) => `badge ${CLAIM_MARKS[row.state] ?? ""}`, title: (row) => row.held_until ? `until ${moment(row.held_until)}` : "" },
    { name: "Age", isFigure: true, value: (row) => row.age_seconds, text: (row) => age(row.age_seconds), kind: () => "minor" },
  ], { searched: (row) => [row.name, label(row), row.state, row.plan ?? ""], empty: "There are no routes, and no agent has claimed a host or port." });
}
