// The tables of what changes seldom: devices, merged from each node's inventory, and routes.

import { endpointKey } from "./health.js";
import { Table, age } from "./tables.js";

const CLAIM_MARKS = { active: "good", held: "warning", blocked: "bad" };
const DEVICE_MARKS = { online: "good", offline: "warning", duplicate: "bad" };

/** A node's inventory. A long one comes in pages. */
export async function askDevices(node, askIfKnown, ask) {
  const name = node.isAlone ? null : node.id;
  const { pages, devices } = await askIfKnown("devices", name, { pages: 0, devices: [] });
  for (let page = 0; page < pages; page++) for (const device of (await ask(`devices/${page}`, name)).devices) devices.push(device);
  return devices.map((device) => Object.assign(device, { node: node.id }));
}

/** One row for each device, from the node that saw it last. */
export function mergeDevices(all) {
  const rows = new Map();
  all.sort((left, right) => left.online - right.online || left.last_seen - right.last_seen);
  for (const device of all) {
    const key = device.tenant ? `${device.tenant}/${device.name}` : device.name;
    const instances = new Set([...(rows.get(key)?.instances ?? []), ...(device.instances ?? [])]);
    const labels = Object.entries(device.labels ?? {}).map(([name, value]) => `${name}=${value}`).join(" ");
    rows.set(key, { ...device, key, instances, labels, status: instances.size > 1 ? "duplicate" : device.online ? "online" : "offline" });
  }
  return [...rows.values()];
}

export function deviceTable(section) {
  return new Table(section, "Devices: every agent that the cluster has seen", [
    { name: "Name", value: (row) => row.key, kind: () => "name", title: (row) => row.endpoints.join(", ") },
    { name: "Status", value: (row) => row.status, kind: (row) => `badge ${DEVICE_MARKS[row.status]}` },
    { name: "Offline for", isFigure: true, value: (row) => row.online ? null : Date.now() / 1000 - row.last_seen, text: (row) => age(row.online ? null : Date.now() / 1000 - row.last_seen) },
    { name: "Labels", value: (row) => row.labels || "–", kind: () => "name", title: (row) => row.labels },
    { name: "Host", value: (row) => row.host || "–", kind: () => "name" },
    { name: "Version", value: (row) => row.version || "–", kind: () => "name" },
    { name: "Address", value: (row) => row.address, kind: () => "name" },
    { name: "Node", value: (row) => row.node, kind: () => "name" },
    { name: "Config", value: (row) => row.config || "–", kind: () => "name muted" },
  ], { searched: (row) => [row.key, row.status, row.labels, row.host ?? "", row.version, row.address, row.config ?? "", ...row.endpoints] });
}

export function routeTable(section) {
  return new Table(section, "Configured routes, and the hosts and ports that agents have claimed", [
    { name: "Name", value: (row) => row.name, kind: () => "name", title: (row) => row.name },
    { name: "Type", value: (row) => row.type },
    { name: "Endpoint", value: (row) => endpointKey(row), kind: () => "name", title: (row) => endpointKey(row) },
    { name: "State", value: (row) => row.state, kind: (row) => `badge ${CLAIM_MARKS[row.state] ?? ""}`, title: (row) => row.held_until ? `until ${row.held_until}` : "" },
    { name: "Age", isFigure: true, value: (row) => row.age_seconds, text: (row) => age(row.age_seconds) },
  ], { searched: (row) => [row.name, endpointKey(row), row.state] });
}
