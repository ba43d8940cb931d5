// The page's one dialog: details, forms, confirmations, and secrets that are shown once.

import { nodeLabel, session } from "./client.js";
import { element, setText } from "./tables.js";

const dialog = document.getElementById("dialog");
let isSending = false;

dialog.addEventListener("cancel", (event) => { if (isSending) event.preventDefault(); });
// A secret must not stay in the document.
dialog.addEventListener("close", () => { if (!dialog.open) dialog.replaceChildren(); });
dialog.addEventListener("click", ({ target }) => { if (target.closest("a[href]")) dialog.close(); });

/** The items of a list in a form. */
export const words = (text) => text.split(/[\s,]+/).filter(Boolean);

const button = (text, onclick, className = "") => element("button", { type: "button", onclick, className }, text);
const buttons = (close, ...others) => element("div", { className: "buttons" }, button(close, () => dialog.close()), ...others);

function open(title, ...content) {
  dialog.replaceChildren(element("h2", { id: "dialog-title" }, title), ...content);
  if (!dialog.open) dialog.showModal();
  dialog.querySelector("input, select, button").focus();
}

/**
 * `facts`: a text or a list of links for each name. Empty ones are left out.
 * `actions`: [text, function, class] each, or a false value. Only admins see them. `more`: elements below the facts.
 */
export function showDetails(title, facts, actions, ...more) {
  const list = element("dl", { className: "facts" });
  for (const [name, value] of Object.entries(facts)) {
    const content = [value].flat().filter(Boolean);
    if (content.length) list.append(element("dt", {}, name), element("dd", {}, ...content));
  }
  open(title, list, ...more, buttons("Close", ...actions.filter((one) => one && session.mayChange).map((one) => button(...one))));
}

/** A table that neither sorts nor pages. `rows`: { cells, title } each. */
export function plainTable(label, names, rows) {
  const cell = (tag, properties, content) => element(tag, properties, element("span", {}, content));
  const head = element("tr", {}, ...names.map((name) => cell("th", { scope: "col", className: "text" }, name)));
  const lines = rows.map(({ cells, title }) => element("tr", { title }, ...cells.map((one) => cell("td", { className: "text name" }, one))));
  const table = element("table", {}, element("thead", {}, head), element("tbody", {}, ...lines));
  return element("div", { className: "scroll", tabIndex: 0, role: "region", "aria-label": label }, table);
}

/** A button for each option's `name`, unless there is only one option. It shows the first at once. */
export function chooser(options, show) {
  const choices = options.map((option) => button(option.name, () => choose(option)));
  function choose(option) {
    choices.forEach((choice, index) => { choice.ariaPressed = String(options[index] === option); });
    show(option);
  }
  choose(options[0]);
  return options.length > 1 ? element("div", { className: "choices" }, ...choices) : "";
}

/** A command or a secret, with a button that copies it. */
export function copyBox(text, buttonClass = "") {
  const content = element("pre", { tabIndex: 0 }, text);
  const copy = button("Copy", () => {
    getSelection().selectAllChildren(content);
    // The newer clipboard API is missing on plain HTTP.
    setText(copy, document.execCommand("copy") ? "Copied" : "Press Ctrl+C");
  }, buttonClass);
  copy.addEventListener("blur", () => setText(copy, "Copy"));
  return element("div", { className: "copy" }, content, copy);
}

/** `forms`: the ways to write the secret, as { name, value, hint }. */
function showSecret({ title, text, forms }, warning) {
  const shown = element("div");
  const choices = chooser(forms, (form) => shown.replaceChildren(copyBox(form.value, "primary"), element("small", {}, form.hint ?? "")));
  open(title, element("p", {}, `${text} It is shown only once.`), choices, shown, element("p", { className: "bad" }, warning), buttons("Close"));
  shown.querySelector("button").focus();
}

/** Which nodes lack a change; empty if all have it. */
function shortfall({ failure, unreachable = [] } = {}) {
  if (failure) return `Not every node has the change: ${failure}.`;
  return unreachable.length ? `These nodes are unreachable, and get the change when they return: ${unreachable.map(nodeLabel).join(", ")}.` : "";
}

/** The connected endpoints that a change has opened or closed, as sentences. */
function effects({ changes = [] } = {}) {
  return changes.map(({ heading, endpoints, owners }) => {
    const examples = owners.map((owner) => owner.examples[0]);
    const others = endpoints - examples.length;
    return `${heading.replace(/^(Now|Lose) /, (start) => `Endpoints that ${start.toLowerCase()}`)}: ${examples.join(", ")}${others ? ` and ${others} more` : ""}.`;
  });
}

const openWays = (report) => (report?.still_open ?? []).map((way) => `${way.endpoint} is still public at ${way.address}.`);

function explain(error, isNew) {
  if (error.status === 412) return isNew ? "This name is taken." : "Someone else has changed this. Close the dialog and open it again.";
  return [0, 504].includes(error.status) ? `The change may or may not have happened (${error.reason}).` : error.reason;
}

function labelled({ label, hint = "", choices, ...properties }) {
  const control = choices
    ? element("select", properties, ...choices.map(([value, text]) => element("option", { value, selected: value === properties.value }, text)))
    : element("input", { autocomplete: "off", spellcheck: false, ...properties });
  return element("label", {}, label, control, element("small", {}, hint));
}

/**
 * Asks before a change. `effect(values)` says what will happen, `send(values)` calls the API, `done` reports success, and
 * `secret(answer)` picks what to show once. Fields have the API's names, so that an error finds its field.
 */
export function confirmChange({ title, verb, fields = [], effect, send, done, secret, isDangerous = false, isNew = false }) {
  const [outlook, complaint] = [element("p", { role: "status" }), element("p", { className: "bad", role: "alert" })];
  const submit = element("button", { className: isDangerous ? "danger" : "primary" }, verb);
  // A double click on the button that opened this dialog must not confirm it.
  submit.addEventListener("click", (event) => { if (event.detail > 1) event.preventDefault(); });
  const form = element("form", {}, ...fields.map(labelled), outlook, complaint, buttons("Cancel", submit));
  const values = () => Object.fromEntries(new FormData(form));
  const setSending = (flag) => {
    isSending = flag;
    for (const one of form.querySelectorAll("button")) one.disabled = flag;
  };
  form.addEventListener("input", ({ target }) => {
    target.removeAttribute("aria-invalid");
    setText(outlook, effect(values()));
  });
  form.addEventListener("submit", async (event) => {
    event.preventDefault();
    setSending(true);
    try {
      const answer = await send(values());
      const warning = [shortfall(answer.nodes), ...(answer.warnings ?? []).map((text) => `Warning: ${text}.`)].join(" ").trim();
      if (secret) showSecret(secret(answer), warning);
      else if (warning) open(done, element("p", { className: "bad" }, warning), buttons("Close"));
      else dialog.close();
      setText(document.getElementById("notice"), [done, answer.result, ...effects(answer.report), ...openWays(answer.report)].filter(Boolean).join(" "));
    } catch (error) {
      setText(complaint, explain(error, isNew));
      const field = form.elements.namedItem(error.field?.split(/[.[]/)[0] ?? "");
      field?.setAttribute("aria-invalid", "true");
      // A long form scrolls, so the reason goes to the field that gets the focus.
      (field?.closest("label") ?? outlook).after(complaint);
      field?.focus();
      complaint.scrollIntoView({ block: "nearest" });
    } finally {
      setSending(false);
      document.dispatchEvent(new Event("changed"));
    }
  });
  setText(outlook, effect(values()));
  open(title, form);
}
