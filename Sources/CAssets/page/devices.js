// The list of devices, and a device's dialog with its alias, update and history.

import { aliasOf, api, nodeLabel, session, withAlias } from "./client.js";
import { chooser, confirmChange, plainTable, showDetails } from "./dialog.js";
import { eventDetail } from "./events.js";
import { ApiTable, age, ago, day, element, listed, moment, number, stateColumn } from "./tables.js";
import { linkTo } from "./views.js";
import { historyLinks, visitRows } from "./visits.js";

const LINKS_MAX = 50;
const HISTORY_MAX = 20;
const UPDATE_MARKS = { "kept": "good", "on trial": "warning", "not running": "bad" };

const withTenant = (device, name) => device.tenant ? `${device.tenant}/${name}` : name;
const deviceKey = (device) => withTenant(device, device.name);
const title = (device) => deviceKey(device) + (device.alias ? ` (${device.alias})` : "");
const labels = (device) => Object.entries(device.labels).map(([name, value]) => `${name}=${value}`).join(" ");
const visitDetail = (row) => `${row.visitor} from ${row.address}${row.seconds === null ? "" : `, for ${age(row.seconds)}`}`;
const lastSeen = (device) => device.last_seen ? ago(device.last_seen) : "now";

function change(method, device, suffix, body) {
  const query = new URLSearchParams(device.tenant ? { tenant: device.tenant } : {});
  return api(method, `devices/${encodeURIComponent(device.name)}${suffix}?${query}`, body);
}

function setAlias(device) {
  const key = deviceKey(device);
  confirmChange({
    title: `Alias of ${key}`, verb: "Save", done: `Changed the alias of ${key}.`,
    fields: [{ name: "alias", label: "Alias", value: device.alias ?? "", required: !device.alias, hint: "Lower-case letters, digits and hyphens, such as berlin-1." }],
    effect: ({ alias }) => device.alias && !alias.trim()
      ? `This removes the alias ${device.alias}.`
      : "Commands and this page show and accept the alias. The device's endpoints keep their names and addresses.",
    send: ({ alias }) => device.alias && !alias.trim() ? change("DELETE", device, "/alias") : change("PUT", device, "/alias", { alias: alias.trim() }),
  });
}

function forget(device) {
  confirmChange({
    title: `Forget ${title(device)}?`, verb: "Forget", done: `Forgot ${title(device)}.`,
    effect: () => "The device leaves this list. It can still connect again.",
    send: () => change("DELETE", device, ""),
  });
}

function revoke(device) {
  confirmChange({
    title: `Revoke ${title(device)}?`, verb: "Revoke", done: `Revoked ${title(device)}.`, isDangerous: true,
    effect: () => `This closes the device's tunnels (${listed(device.endpoints, 10) || "none"}) and locks it out. You can't undo this.`,
    send: () => change("POST", device, "/revocation"),
  });
}

function endpointLinks(device) {
  const links = device.endpoints.slice(0, LINKS_MAX).map((name) => {
    const key = withTenant(device, name);
    return element("a", { href: linkTo("endpoint", { name: key }) }, withAlias(name, aliasOf(key).split("/").at(-1)));
  });
  const others = device.endpoints.length - links.length;
  return others ? [...links, `and ${number(others)} more`] : links;
}

function updateFacts({ update }) {
  if (!update) return {};
  return {
    "Update": update.status, "Installed": update.installed, "Kept": update.kept && `${update.kept}, serial ${update.serial}`,
    "Fall-backs": update.fallbacks && `${number(update.fallbacks)} since boot`,
  };
}

/** The latest events or visits of a device and its endpoints. The box has a fixed height, so that no button moves when they arrive. */
function history(device) {
  const key = deviceKey(device);
  const shortName = (row) => row.subject === key ? "" : row.subject.replace(key, "…");
  const lists = [
    { name: "Latest events", path: "events", rows: (items) => items, detail: eventDetail },
    session.mayChange && { name: "Latest visits", path: "visits", query: { refused: true }, rows: visitRows, detail: visitDetail },
  ].filter(Boolean);
  const box = element("div", { id: "device-history", className: "cards" });
  function show({ name, path, query, rows: rowsOf, detail }) {
    // A late answer for the other list finds its place gone.
    const place = element("p", { className: "hint" }, "Loading…");
    box.replaceChildren(place);
    api("GET", `${path}?${new URLSearchParams({ subject: key, limit: HISTORY_MAX, ...query })}`).then(({ items }) => {
      const rows = rowsOf(items).map((row) => ({ cells: [moment(row.time), shortName(row), row.state ?? row.event, detail(row)], title: row.subject }));
      if (rows.length) place.replaceWith(plainTable(name, ["Time", "Endpoint", "Event", "Detail"], rows));
      else place.replaceChildren(`No ${path}.`);
    }, (error) => place.replaceChildren(`Can't read the ${path}: ${error.reason}.`));
  }
  return [chooser(lists, show), box];
}

function showDevice(device) {
  const facts = {
    "Status": device.state, "Last seen": lastSeen(device),
    "Tenant": device.tenant && [element("a", { href: linkTo("tenants", { search: device.tenant }) }, device.tenant)],
    "Endpoints": endpointLinks(device), "Labels": labels(device), "Host": device.host, "Version": device.version, ...updateFacts(device),
    "Address": device.address, "Node": nodeLabel(device.node), "Config": device.config, "Token expires": day(device.token_expires),
    // Only an enrolled device's name leads to its endpoints.
    "History": device.enrolled && historyLinks(deviceKey(device)),
  };
  const actions = [
    device.enrolled && ["Set alias", () => setAlias(device)],
    ["offline", "revoked"].includes(device.state) && ["Forget", () => forget(device)],
    device.enrolled && device.state !== "revoked" && ["Revoke", () => revoke(device), "bad"],
  ];
  showDetails(title(device), facts, actions, ...device.enrolled ? history(device) : []);
}

export function deviceTable(section) {
  return new ApiTable(section, "devices", "Devices: every agent that the cluster has seen", [
    { name: "Name", value: deviceKey, kind: () => "name long", open: showDevice },
    { name: "Alias", value: (row) => row.alias, kind: () => "name" },
    stateColumn("Status"),
    { name: "Last seen", value: lastSeen, kind: () => "minor" },
    { name: "Labels", value: labels, kind: () => "note", title: labels },
    { name: "Host", value: (row) => row.host, kind: () => "name minor" },
    { name: "Version", value: (row) => row.version, kind: () => "name" },
    { name: "Update", value: (row) => row.update?.status, kind: (row) => `badge ${UPDATE_MARKS[row.update.status] ?? ""}` },
    { name: "Address", value: (row) => row.address, kind: () => "name minor" },
    { name: "Node", value: (row) => nodeLabel(row.node), kind: () => "name minor" },
  ], "No agent has connected.");
}
