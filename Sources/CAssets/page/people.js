// Users and tenants: their lists, and the changes that an admin can make.

import { api, endpointLabel, session } from "./client.js";
import { confirmChange, plainTable, showDetails, words } from "./dialog.js";
import { troubledEndpoints } from "./endpoints.js";
import { ApiTable, ago, day, element, listed, moment, plural, stateColumn } from "./tables.js";
import { linkTo } from "./views.js";
import { historyLinks } from "./visits.js";

const $ = (id) => document.getElementById(id);
const pathOf = (list, { name }) => `${list}/${encodeURIComponent(name)}`;
/** Fails if somebody else has changed the row since it was shown. */
const update = (method, list, row, body, suffix = "") => api(method, pathOf(list, row) + suffix, body, { "If-Match": `"${row.revision}"` });
const create = (list, row, body) => api("PUT", pathOf(list, row), body, { "If-None-Match": "*" });

const DAY = 86_400;
const LIFETIME = { name: "expires_in", label: "Expires", choices: [[365 * DAY, "in a year"], [30 * DAY, "in 30 days"], [DAY, "in a day"], [0, "never"]] };
const noteField = (row) => ({ name: "note", label: "Note", value: row.note ?? "" });
const noteColumn = { name: "Note", value: (row) => row.note, kind: () => "note", title: (row) => row.note };

/** The state of an owner. One that is online takes the colour of its worst endpoint. `owns(owner, endpoint)` finds its endpoints. */
function ownerState(owns) {
  const usual = stateColumn("State");
  const troubled = (row) => row.state === "online" ? troubledEndpoints().filter((endpoint) => owns(row, endpoint)) : [];
  return {
    ...usual,
    value(row) {
      const all = troubled(row);
      if (!all.length) return row.state;
      return `${plural(all.filter((one) => one.state === all[0].state).length, "endpoint")} ${all[0].state}`;
    },
    kind: (row) => troubled(row).length ? `badge ${troubled(row)[0].mark}` : usual.kind(row),
    title: (row) => row.problem || listed(troubled(row).map((one) => `${endpointLabel(one.key)}: ${one.text}`), 3),
  };
}

const userState = ownerState((user, { key, tenant }) => !tenant && key.split("-")[0] === user.name);
const tenantState = ownerState((tenant, endpoint) => endpoint.tenant === tenant.name);

/** The actions that close an owner's connections. `closing` names its endpoints that are online. */
function endings(list, row, closing, [verb, past]) {
  const closes = `This closes ${closing ? `${closing}, and ` : ""}all connections of ${row.name}.`;
  const action = (verb, past, effect, send, isDangerous) =>
    [verb, () => confirmChange({ title: `${verb} ${row.name}?`, verb, effect: () => effect, send, done: `${past} ${row.name}.`, isDangerous }), isDangerous ? "bad" : ""];
  const toggle = () => update("PATCH", list, row, { suspended: !row.suspended });
  return [
    row.suspended
      ? action("Resume", "Resumed", `The tokens of ${row.name} will work again.`, toggle, false)
      : action("Suspend", "Suspended", `${closes} The tokens work again after you resume.`, toggle, true),
    action(verb, past, `${closes} It revokes all tokens, and frees the hosts and ports. You can't undo this.`, () => update("DELETE", list, row), true),
  ];
}

/** What a form has removed from one of a row's lists. */
const removed = (row, values, name) => row[name].filter((one) => !words(values[name]).includes(one));

// ---- Users ----

const VISITOR_LIMITS = [["max_streams", "Connections at once"], ["max_request_rate", "Requests a second"], ["max_byte_rate", "Bytes a second"]];
const limitFields = (user) => VISITOR_LIMITS.map(([name, label]) =>
  ({ name, label, type: "number", min: 1, value: user[name] ?? "", hint: "Of all visitors, on each node. Empty means no limit." }));
/** Only limits that change are sent, because the history repeats each one. An empty field sends 0, which removes the limit. */
const limitSettings = (user, values) => Object.fromEntries(VISITOR_LIMITS
  .map(([name]) => [name, Number(values[name])]).filter(([name, limit]) => limit !== (user[name] ?? 0)));

const userFields = (user) => [
  noteField(user),
  { name: "email", label: "Email", value: user.email ?? "", inputMode: "email", hint: "A browser that logs in with this address counts as the user." },
  { name: "hosts", label: "Hosts", value: user.hosts?.join(", ") ?? "", hint: "Own hosts, such as shop.example.com or *.example.com." },
  { name: "ports", label: "Ports", value: user.ports?.join(", ") ?? "", hint: "Public TCP and UDP ports: numbers, ranges, or any." },
  { name: "reach", label: "Reach", value: user.reach?.join(", ") ?? "", hint: "Others' private endpoints, such as ada-db or pump-*. For a tenant's, acme/*; for every tenant's, */box-*." },
  { name: "max_endpoints", label: "Endpoints at once", type: "number", min: 1, required: true, value: user.max_endpoints ?? 10 },
];
/** Sending the list also ends the reach that has a time limit. */
const changesReach = (user, text) => words(text).join() !== user.reach?.join();
function userSettings(user, { note, email, hosts, ports, reach, max_endpoints }) {
  const settings = { note, hosts: words(hosts), ports: words(ports), max_endpoints: Number(max_endpoints) };
  if (changesReach(user, reach)) settings.reach = words(reach);
  return email.trim() === (user.email ?? "") ? settings : { ...settings, email: email.trim() };
}
const inviteOf = (name, invite) => ({
  title: `Invite for ${name}`,
  text: `Send this to ${name} privately.`,
  forms: [
    {
      name: "Command", value: invite.command,
      hint: "On macOS and Windows, use the Python client piko.pyz in place of piko. It is in the release folder, and in the server package's /usr/share/piko.",
    },
    { name: "PIKO_LOGIN", value: invite.env, hint: "For a container or a CI job: put this line into its environment, in place of piko login." },
  ],
});

export function inviteUser() {
  confirmChange({
    title: "Invite a user", verb: "Invite", isNew: true,
    fields: [{ name: "name", label: "Name", required: true, pattern: "[a-z0-9]{1,32}", hint: "Lower-case letters and digits." }, ...userFields({}), LIFETIME],
    effect: ({ name }) => `The user can serve the endpoints ${name || "NAME"} and ${name || "NAME"}-*.`,
    send: (values) => create("users", values, { ...userSettings({}, values), expires_in: Number(values.expires_in) }),
    secret: (user) => inviteOf(user.name, user.invite),
  });
}

function changeUser(user) {
  confirmChange({
    title: `Change ${user.name}`, verb: "Save", fields: [...userFields(user), ...limitFields(user)], done: `Changed ${user.name}.`,
    effect(values) {
      const losses = [["hosts", "tunnels that need the host"], ["ports", "tunnels that need the port"], ["reach", "connections to"]]
        .flatMap(([name, what]) => removed(user, values, name).map((one) => `${what} ${one}`));
      const timed = changesReach(user, values.reach) ? user.timed_reach ?? [] : [];
      losses.push(...timed.filter((one) => !words(values.reach).includes(one.reach)).map((one) => `connections to ${one.reach}`));
      if (user.email && values.email.trim().toLowerCase() !== user.email) losses.push(`connections as ${user.email}`);
      return `${losses.length ? `This closes the user's ${listed(losses, 8)}. ` : ""}The user needs no new invite.`;
    },
    send: (values) => update("PATCH", "users", user, { ...userSettings(user, values), ...limitSettings(user, values) }),
  });
}

function grantReach(user) {
  confirmChange({
    title: `Temporary reach for ${user.name}`, verb: "Grant", done: `Gave ${user.name} temporary reach.`,
    fields: [
      { name: "reach", label: "Reach", required: true, hint: "Endpoints such as acme/ssh or pump-*." },
      { name: "expires_in", label: "Ends", choices: [[3600, "in an hour"], [4 * 3600, "in 4 hours"], [DAY, "in a day"], [7 * DAY, "in a week"], [30 * DAY, "in 30 days"]] },
    ],
    effect: () => "At that time, the user's connections to these endpoints close. Other reach stays.",
    send: (values) => update("POST", "users", user, { reach: words(values.reach), expires_in: Number(values.expires_in) }, "/reach"),
  });
}

const allReach = (user) => [...user.reach.map(endpointLabel), ...(user.timed_reach ?? []).map((one) => `${endpointLabel(one.reach)} until ${moment(one.expires)}`)];

function inviteAgain(user) {
  confirmChange({
    title: `New invite for ${user.name}`, verb: "Invite", fields: [LIFETIME], effect: () => "Earlier invites stay valid.",
    send: (values) => update("POST", "users", user, { expires_in: Number(values.expires_in) }, "/invites"),
    secret: (invite) => inviteOf(user.name, invite),
  });
}

const lastSeen = (user) => user.online.length || user.state === "online" ? "now" : ago(user.last_seen);

function showUser(user) {
  const closing = user.online.length ? `${plural(user.online.length, "endpoint")} (${listed(user.online, 10)})` : "";
  showDetails(user.name, {
    "State": userState.value(user), "Problem": userState.title(user), "Note": user.note, "Email": user.email,
    "Online": listed(user.online, 50), "May serve": user.endpoints.join(", "),
    "Hosts": user.hosts.join(", "), "Ports": user.ports.join(", "), "Reach": allReach(user).join(", "), "Last seen": lastSeen(user),
    ...Object.fromEntries(VISITOR_LIMITS.map(([name, label]) => [label, user[name] && `at most ${user[name]}`])),
    "Invited": day(user.created), "Expires": day(user.expires) || "never", "History": historyLinks(user.name),
  }, [["Change", () => changeUser(user)], ["Temporary reach", () => grantReach(user)], ["New invite", () => inviteAgain(user)], ...endings("users", user, closing, ["Revoke", "Revoked"])]);
}

export function userTable() {
  $("invite").addEventListener("click", inviteUser);
  return new ApiTable($("people"), "users", "Invited users", [
    { name: "Name", value: (row) => row.name, kind: () => "name", open: showUser },
    userState,
    { name: "Online", value: (row) => listed(row.online, 2), kind: () => "name wide", link: (row) => row.online.length && linkTo("endpoints", { search: row.name }) },
    { name: "Hosts and ports", value: (row) => listed([...row.hosts, ...row.ports], 2), kind: () => "name minor" },
    { name: "Email", value: (row) => row.email, kind: () => "name long minor" },
    { name: "Reach", value: (row) => listed(allReach(row), 2), kind: () => "name minor" },
    { name: "Last seen", value: lastSeen, kind: () => "minor" },
    { name: "Expires", value: (row) => day(row.expires) || "never", kind: () => "minor" },
    noteColumn,
  ], "Nobody is invited yet.");
}

// ---- Tenants ----

const tenantFields = (tenant) => [
  noteField(tenant), { name: "domains", label: "Domains", value: tenant.domains?.join(", ") ?? "", hint: "ENDPOINT.DOMAIN leads to the tenant's endpoint." },
];
const tenantSettings = ({ note, domains }) => ({ note, domains: words(domains) });

function addTenant() {
  confirmChange({
    title: "Add a tenant", verb: "Add", isNew: true, done: "Added the tenant. Open it to make its tokens.",
    fields: [{ name: "name", label: "Name", required: true, pattern: "\\w[\\w.\\-]*" }, ...tenantFields({})],
    effect: () => "Piko makes the tenant's keys. Set limits and rules with piko tenants put.",
    send: (values) => create("tenants", values, tenantSettings(values)),
  });
}

function changeTenant(tenant) {
  confirmChange({
    title: `Change ${tenant.name}`, verb: "Save", fields: tenantFields(tenant), done: `Changed ${tenant.name}.`,
    effect(values) {
      const lost = listed(removed(tenant, values, "domains"), 8);
      return `${lost && `Addresses under ${lost} stop working. `}The other settings stay.`;
    },
    send: (values) => update("PATCH", "tenants", tenant, tenantSettings(values)),
  });
}

function makeToken(tenant) {
  confirmChange({
    title: `New token for ${tenant.name}`, verb: "Make token", effect: () => "The token permits all of the tenant's endpoints.",
    fields: [
      { name: "role", label: "For", choices: [["agent", "an agent"], ["client", "a client"]] },
      { name: "sub", label: "Holder", hint: "A person, site or program, such as berlin." }, LIFETIME,
    ],
    send: ({ role, sub, expires_in }) => update("POST", "tenants", tenant, { role, ...sub && { sub }, expires_in: Number(expires_in) }, "/tokens"),
    secret: ({ token, role, jti }) => ({ title: `Token for ${tenant.name}`, text: `This ${role} token has the jti ${jti}.`, forms: [{ value: token }] }),
  });
}

const holderOf = (token) => token.prefix ? `${token.prefix}-*` : token.sub ?? "";

function revokeToken(token) {
  // Devices inherit an enrolment token's ID, so revoking the ID would end them too.
  const [claim, effect] = token.role === "enrolment"
    ? [{ sub: `enrolment-${token.jti}` }, "No new device can enrol with it. Enrolled devices stay."]
    : [{ jti: token.jti }, "This closes its connections."];
  confirmChange({
    title: `Revoke the ${token.role} token ${token.jti}${holderOf(token) && ` for ${holderOf(token)}`}?`, verb: "Revoke",
    done: `Revoked the token ${token.jti}.`, isDangerous: true, effect: () => `${effect} You can't undo this.`,
    send: () => api("POST", "revocations", { ...claim, tenant: token.tenant }),
  });
}

function tokenRow(token) {
  const mayRevoke = session.mayChange && ["valid", "expiring"].includes(token.state);
  const revoke = element("button", { type: "button", className: "bad", title: `Revoke ${token.jti}`, onclick: () => revokeToken(token) }, "Revoke");
  const cells = [token.jti, token.role, holderOf(token), day(token.expires) || "never", token.state.replace("_", " "), mayRevoke ? revoke : ""];
  const title = `Made on ${day(token.created)} by ${token.author}${token.endpoints ? `, for ${token.endpoints.join(", ")}` : ""}`;
  return { cells, title };
}

/** The dialog waits for it, so that no button moves under the pointer. */
async function tokenList(tenant) {
  const list = element("div", { id: "tokens" });
  await api("GET", `${pathOf("tenants", tenant)}/tokens?limit=1000`).then(({ items }) => {
    const names = ["Token", "Role", "Holder", "Expires", "State", "Action"];
    list.append(
      items.length ? plainTable("Tokens", names, items.map(tokenRow)) : element("p", {}, "No tokens are listed."),
      element("small", {}, "The list omits self-signed tokens, and tokens made while it was full."));
  }, (error) => list.append(`Can't read the tokens: ${error.reason}.`));
  return list;
}

/** The users who may reach the tenant. */
async function reachList(tenant) {
  const list = element("div", { id: "reached-by" });
  await api("GET", pathOf("tenants", tenant)).then(({ reached_by: items = [] }) => {
    const rows = items.map(({ user, reach, expires }) => ({ cells: [user, endpointLabel(reach), moment(expires) || "no end"], title: reach }));
    list.append(rows.length ? plainTable("Users with reach", ["User", "May reach", "Until"], rows) : element("p", {}, "No user may reach this tenant."));
  }, (error) => list.append(`Can't read who may reach it: ${error.reason}.`));
  return list;
}

async function showTenant(tenant) {
  const closing = tenant.endpoints_online ? plural(tenant.endpoints_online, "endpoint") : "";
  showDetails(tenant.name, {
    "State": tenantState.value(tenant), "Problem": tenantState.title(tenant), "Note": tenant.note, "Online": closing, "Domains": tenant.domains.join(", "),
    "Added": tenant.read_only ? "by a file; with a domain, move it with piko tenants import" : day(tenant.created),
    "History": historyLinks(tenant.name),
  }, tenant.read_only ? [] : [
    ["Change", () => changeTenant(tenant)], ["New token", () => makeToken(tenant)], ...endings("tenants", tenant, closing, ["Remove", "Removed"]),
  ], ...await Promise.all([reachList(tenant), tokenList(tenant)]));
}

export function tenantTable() {
  $("add-tenant").addEventListener("click", addTenant);
  return new ApiTable($("tenants"), "tenants", "Tenants", [
    { name: "Name", value: (row) => row.name, kind: () => "name", open: showTenant },
    tenantState,
    { name: "Online", value: (row) => row.endpoints_online ? plural(row.endpoints_online, "endpoint") : "", link: (row) => row.endpoints_online && linkTo("endpoints", { search: `${row.name}/` }) },
    { name: "Domains", value: (row) => listed(row.domains, 2), kind: () => "name wide minor" },
    { name: "Added", value: (row) => row.read_only ? "by a file" : day(row.created), kind: () => "minor" },
    noteColumn,
  ], "There are no tenants yet.");
}
