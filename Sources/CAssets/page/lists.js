// The tables of what changes seldom: devices, routes and ports.

import { api, nodeLabel } from "./client.js";
import { confirmChange, showDetails } from "./dialog.js";
import { endpointKey } from "./health.js";
import { ApiTable, Table, age, ago, day, listed, moment, stateColumn } from "./tables.js";
import { linkTo } from "./views.js";

const CLAIM_MARKS = { active: "good", held: "warning", blocked: "bad" };
const PORT_MARKS = { "open": "good", "no agent": "warning", "closed": "bad" };

const deviceKey = (device) => device.tenant ? `${device.tenant}/${device.name}` : device.name;
const labels = (device) => Object.entries(device.labels).map(([name, value]) => `${name}=${value}`).join(" ");
const lastSeen = (device) => device.last_seen ? ago(device.last_seen) : "now";

function showDevice(device) {
  const [key, tenant] = [deviceKey(device), device.tenant ? { tenant: device.tenant } : {}];
  const forget = () => confirmChange({
    title: `Forget ${key}?`, verb: "Forget", done: `Forgot ${key}.`, effect: () => "The device leaves this list. It can still connect again.",
    send: () => api("DELETE", `devices/${encodeURIComponent(device.name)}?${new URLSearchParams(tenant)}`),
  });
  const revoke = () => confirmChange({
    title: `Revoke ${key}?`, verb: "Revoke", done: `Revoked ${key}.`, isDangerous: true,
    effect: () => `This closes the device's tunnels (${listed(device.endpoints, 10) || "none"}) and locks it out. You can't undo this.`,
    send: () => api("POST", `devices/${encodeURIComponent(device.name)}/revocation?${new URLSearchParams(tenant)}`),
  });
  showDetails(key, {
    "Status": device.state, "Last seen": lastSeen(device), "Endpoints": listed(device.endpoints, 50), "Labels": labels(device), "Host": device.host,
    "Version": device.version, "Address": device.address, "Node": nodeLabel(device.node), "Config": device.config, "Token expires": day(device.token_expires),
  }, [["offline", "revoked"].includes(device.state) && ["Forget", forget], device.enrolled && device.state !== "revoked" && ["Revoke", revoke, "bad"]]);
}

export function deviceTable(section) {
  return new ApiTable(section, "devices", "Devices: every agent that the cluster has seen", [
    { name: "Name", value: deviceKey, kind: () => "name long", open: showDevice },
    stateColumn("Status"),
    { name: "Last seen", value: lastSeen, kind: () => "minor" },
    { name: "Labels", value: labels, kind: () => "note", title: labels },
    { name: "Host", value: (row) => row.host, kind: () => "name minor" },
    { name: "Version", value: (row) => row.version, kind: () => "name minor" },
    { name: "Address", value: (row) => row.address, kind: () => "name minor" },
    { name: "Node", value: (row) => nodeLabel(row.node), kind: () => "name minor" },
  ], "No agent has connected.");
}

const endpointLink = (row) => row.endpoint && linkTo("endpoint", { name: endpointKey(row) });

export function portTable(section) {
  return new Table(section, "The TCP and UDP ports in each node's configuration", [
    { name: "Address", value: (row) => row.address, kind: () => "name long" },
    { name: "State", value: (row) => row.state, kind: (row) => `badge ${PORT_MARKS[row.state] ?? ""}` },
    { name: "Route", value: (row) => row.route },
    { name: "Endpoint", value: (row) => row.endpoint, kind: () => "name", link: endpointLink },
    { name: "TLS", value: (row) => row.tls },
    { name: "Node", value: (row) => nodeLabel(row.node), kind: () => "name" },
  ], { searched: (row) => [row.address, row.state, row.route, row.endpoint, nodeLabel(row.node)] });
}

export function routeTable(section) {
  return new Table(section, "Configured routes, and the hosts and ports that agents have claimed", [
    { name: "Name", value: (row) => row.name, kind: () => "name long", title: (row) => row.name },
    { name: "Type", value: (row) => row.type },
    { name: "Endpoint", value: (row) => endpointKey(row), kind: () => "name", title: (row) => endpointKey(row), link: endpointLink },
    { name: "State", value: (row) => row.state, kind: (row) => `badge ${CLAIM_MARKS[row.state] ?? ""}`, title: (row) => row.held_until ? `until ${moment(row.held_until)}` : "" },
    { name: "Age", isFigure: true, value: (row) => row.age_seconds, text: (row) => age(row.age_seconds) },
  ], { searched: (row) => [row.name, endpointKey(row), row.state], empty: "There are no routes, and no agent has claimed a host or port." });
}
