// The first steps. The overview shows them in place of its figures until the cluster has had an agent.

import { session } from "./client.js";
import { copyBox } from "./dialog.js";
import { publicURL } from "./endpoints.js";
import { inviteUser } from "./people.js";
import { element, setLink, setText } from "./tables.js";
import { linkTo } from "./views.js";

const $ = (id) => document.getElementById(id);
const code = (text) => element("code", {}, text);

/** What the steps in view were made from. Empty if this tab has shown none. */
let shownFor = "";

const step = (title, sentence, ...more) => element("li", {}, element("h3", {}, title), element("p", {}, ...sentence), ...more);

function shareStep(place, command) {
  return step("Share a service", [`${place} Replace 3000 with your service's port.`], copyBox(command));
}

function stepsWithDomain() {
  const invite = session.mayChange
    ? step("Invite a user", ["Start with yourself. Each user gets their own addresses under ", code(session.server.domain), "."],
      element("button", { type: "button", className: "primary", onclick: inviteUser }, "Invite a user"))
    : step("Invite a user", ["Run this on the server. To invite from this page, open the link that ", code("piko server ui"), " prints."],
      copyBox("piko users invite ada"));
  return [
    invite,
    step("Log in", ["The invite is a ", code("piko login"), " command. Run it on the machine that has the service."]),
    shareStep("Run this there too. It prints the public URL.", "piko http 3000"),
  ];
}

function stepsWithoutDomain() {
  const { upstream_url: url, has_tenants: hasTenants, has_fleet: hasFleet, has_agent_keys: hasKeys } = session.server;
  const place = url.startsWith("https")
    ? "The URL's host must be a name in the server's certificate."
    : "Run this on the server, or put the server's address into the URL.";
  const address = `--connect.url ${url.includes("[") ? `'${url}'` : url}`;
  const share = (...flags) => shareStep(place, ["piko http web 3000", address, ...flags].join(" \\\n  "));
  const token = '--connect.token "$TOKEN"';
  const sign = (...sentence) => step("Make a token", ["Replace ", code("KEY_FILE"), " with the file that holds the signing key for ", ...sentence],
    copyBox("TOKEN=$(piko token create \\\n  --key-file KEY_FILE \\\n  --endpoint web)"));
  if (hasTenants) {
    return [
      sign("a tenant's agents, and ", code("TENANT"), " with its name. If Piko keeps the tenant's keys, get the token from ", code("piko tenants token TENANT"), "."),
      share("--connect.tenant-id TENANT", token),
    ];
  }
  if (hasKeys) return [sign(code("upstream.auth"), "."), share(token)];
  if (!hasFleet) return [share()];
  // Such a server admits only devices and tenants.
  return [
    step("Make a token", ["Run this on the server. It adds a tenant called demo."], copyBox("piko tenants put demo\nTOKEN=$(piko tenants token demo)")),
    share("--connect.tenant-id demo", token),
  ];
}

function visitStep({ key, tenant }, address) {
  const { domain, proxy_url: url, has_client_keys: hasKeys } = session.server;
  const link = element("a", { href: linkTo("endpoint", { name: key }) }, key);
  const sentence = ["Open ", link, " to see its addresses and access."];
  if (address) {
    const site = element("a", {}, address);
    setLink(site, address);
    return step("Visit it", ["Its URL is ", site, ". ", ...sentence]);
  }
  // An agent chooses the name, so only a plain one goes into a command.
  if (domain || hasKeys || tenant || !/^[\w.-]+$/.test(key)) return step("Visit it", sentence);
  const command = `curl -H 'x-piko-endpoint: ${key}' '${url}'`;
  return step("Visit it", [...sentence, " Or send a request from the server:"], copyBox(command));
}

/** `endpoints`: the rows of the list. A tab that has shown the steps goes on until the first request. */
export function drawStart(nodes, endpoints) {
  const first = endpoints.find((row) => row.agents);
  // A node that has never answered may have had one.
  const isEmpty = !first && Boolean(session.server) && nodes.every((node) => node.hasHadAgent === false);
  const awaitsVisit = Boolean(shownFor && first && session.server) && !endpoints.some((row) => row.agents && row.total);
  // A node without a state folder forgets its agents at a restart, so errors may mean an outage.
  $("figures").hidden = isEmpty && !nodes.some((node) => node.now?.requests.by_status["5xx"]);
  $("start").classList.toggle("done", awaitsVisit);
  $("start").hidden = !isEmpty && !awaitsVisit;
  if ($("start").hidden) return;

  const address = awaitsVisit && publicURL(first);
  // Behind a load balancer the nodes take turns, and their addresses differ. New steps would take the reader's selection away.
  const state = JSON.stringify([{ ...session.server, proxy_url: "", upstream_url: "" }, session.mayChange, first?.key, address]);
  if (state === shownFor) return;
  shownFor = state;
  setText($("start-title"), isEmpty ? "Serve your first endpoint" : "Your first endpoint is online");
  $("start-waiting").hidden = !isEmpty;
  $("start-domain").hidden = Boolean(session.server.domain);
  if (awaitsVisit) $("steps").replaceChildren(visitStep(first, address));
  else $("steps").replaceChildren(...session.server.domain ? stepsWithDomain() : stepsWithoutDomain());
}
