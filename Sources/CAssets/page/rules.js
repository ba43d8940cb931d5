// The dialogs that add, change and remove an endpoint's rule.

import { api, session } from "./client.js";
import { confirmChange, words } from "./dialog.js";

/** What the API says about a rule beside its settings. */
const READ_ONLY = ["match", "source", "summary"];
const TEXTS = ["timeout", "jwt_issuer", "jwt_audience", "subject_header", "max_visitor_rate"];
const LOGIN_LISTS = ["allow_email", "allow_domain", "allow_group"];

const pathOf = (rule) => `rules/${encodeURIComponent(rule.match)}`;
const isSet = (value) => Array.isArray(value) ? value.length > 0 : Boolean(value);
const hasLogin = (settings) => LOGIN_LISTS.some((name) => isSet(settings[name]));
const hasGuard = (settings) => hasLogin(settings) || isSet(settings.allow_ip) || isSet(settings.jwt_issuer) || settings.require_token || settings.token_or_user;

function tokenField(rule, offersLogin) {
  const choices = [["", "not required"]];
  if (session.server.has_client_keys || session.server.has_tenants || rule.require_token) choices.push(["required", "required"]);
  if (offersLogin && session.server.domain || rule.token_or_user) choices.push(["or_user", "a token, or a user's login"]);
  const value = rule.require_token ? "required" : rule.token_or_user ? "or_user" : "";
  return choices.length > 1 && { name: "token", label: "Token", choices, value };
}

/** The form offers what the server can enforce, and what the rule already has. `kind`: the endpoint's, if it is known. */
function ruleFields(rule, kind) {
  const list = (name, label, hint) => ({ name, label, hint, value: rule[name]?.join(", ") ?? "" });
  const limit = (name, label, hint) => ({ name, label, hint, type: "number", min: 1, value: rule[name] ?? "" });
  const isHTTP = !kind || kind.includes("http");
  const offersLogin = session.server.has_login && isHTTP;
  const login = [
    list("allow_email", "People", "Email addresses. Visitors must log in."),
    list("allow_domain", "Email domains", "Anyone who logs in with an address there."),
    list("allow_group", "Groups", "Anyone who logs in as a member. Separate them with a comma and a space."),
    list("public_paths", "Public paths", "Paths that need no login, such as /healthz."),
  ];
  const text = (name, label, hint) => ({ name, label, hint, value: rule[name] ?? "" });
  const accessTokens = [
    text("jwt_issuer", "Issuer", "An ID in proxy.issuers. Callers must send one of its access tokens."),
    text("jwt_audience", "Audience", "What the access token must be for."),
    list("jwt_subjects", "Subjects", "Whose access tokens count; * stands for any text. Separate them with a comma and a space."),
  ];
  const callers = [
    list("except_paths", "Except on paths", "Paths that skip this rule's guards, such as /webhook."),
    text("subject_header", "Subject header", "Tells the service whose token was checked, such as X-Customer."),
    list("cors_origins", "CORS origins", "The pages that may call the endpoint, each by its scheme and host."),
  ];
  const scope = {
    name: "without_tenant", label: "Tenants' endpoints of this name", value: rule.without_tenant ? "yes" : "",
    choices: [["yes", "leave them out"], ["", "cover them too"]],
  };
  return [
    list("allow_ip", "Addresses", "Addresses or networks, such as 203.0.113.0/24."),
    ...offersLogin || hasLogin(rule) ? login : [],
    tokenField(rule, offersLogin),
    ...session.server.has_issuers && isHTTP || rule.jwt_issuer ? accessTokens : [],
    ...isHTTP ? callers : [],
    (isHTTP || rule.timeout) && { name: "timeout", label: "Timeout", value: rule.timeout ?? "", hint: "How long to wait for a response, such as 10m." },
    (isHTTP || rule.max_body_bytes) && limit("max_body_bytes", "Body limit", "In bytes. The lowest limit of all rules applies."),
    limit("max_request_rate", "Requests a second", "On each node. The lowest limit of all rules applies."),
    text("max_visitor_rate", "Requests of one visitor", "A minute, on each node, such as 600/m."),
    session.server.has_tenants && !rule.match.includes("/") && scope,
  ].filter(Boolean);
}

/** The setting that a field's text stands for. */
function parse(name, text, before) {
  if (TEXTS.includes(name)) return text.trim();
  if (name.startsWith("max_")) return Number(text);
  if (text === before?.join(", ")) return before;
  // A group may be called "Field service" or "cn=staff,ou=groups". Its parts would be other groups.
  const mayHaveBlanks = name === "allow_group" || name === "jwt_subjects";
  return mayHaveBlanks ? text.split(", ").map((one) => one.trim()).filter(Boolean) : words(text);
}

/** The rule's settings after the form. A request replaces the whole rule, so it repeats every key that the form lacks. */
function ruleSettings(rule, { token, without_tenant: scope, ...values }) {
  const settings = { ...rule };
  for (const [name, text] of Object.entries(values)) settings[name] = parse(name, text, rule[name]);
  if (token !== undefined) Object.assign(settings, { require_token: token === "required", token_or_user: token === "or_user" });
  if (!hasLogin(settings)) delete settings.provider;
  const kept = Object.entries(settings).filter(([name, value]) => isSet(value) && !READ_ONLY.includes(name));
  return { ...Object.fromEntries(kept), without_tenant: Boolean(scope ?? rule.without_tenant) };
}

const browsers = (settings) => settings.token_or_user ? " A user who may reach the endpoint can log in with a browser, in place of a token." : "";

export function addRule(key, kind) {
  const rule = { match: key, without_tenant: !key.includes("/") };
  confirmChange({
    title: `Add a rule for ${key}`, verb: "Add rule", done: `Added a rule for ${key}.`, fields: ruleFields(rule, kind),
    effect(values) {
      const settings = ruleSettings(rule, values);
      const outcome = hasGuard(settings) ? "All nodes refuse other visitors." : "This rule has no guard.";
      return `${outcome} The endpoint's other guards stay.${browsers(settings)}`;
    },
    send: (values) => api("POST", "rules", { match: key, ...ruleSettings(rule, values) }),
  });
}

export function changeRule(rule, kind) {
  confirmChange({
    title: `Change the rule for ${rule.match}`, verb: "Save", done: `Changed the rule for ${rule.match}.`, fields: ruleFields(rule, kind),
    effect: (values) => `The rule gets these settings in one step, and keeps its others.${browsers(ruleSettings(rule, values))}`,
    send: (values) => api("PUT", pathOf(rule), ruleSettings(rule, values)),
  });
}

export function removeRule(rule) {
  confirmChange({
    title: `Remove the rule for ${rule.match}?`, verb: "Remove", done: `Removed the rule for ${rule.match}.`, isDangerous: true,
    effect: () => `This rule demands ${rule.summary}. Other rules stay.`,
    send: () => api("DELETE", pathOf(rule)),
  });
}
