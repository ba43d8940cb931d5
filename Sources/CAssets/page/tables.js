// What the page draws with: figures as text, tables that are sorted and searched, charts. All text that came from elsewhere is
// written as text (textContent), never as HTML.

import { api, nodeLabel, session } from "./client.js";
import { currentView, linkTo } from "./views.js";

/** An element with properties and children. */
export function element(name, properties = {}, ...children) {
  const made = document.createElement(name);
  for (const [key, value] of Object.entries(properties)) {
    if (key in made) made[key] = value;
    else made.setAttribute(key, value);
  }
  made.append(...children);
  return made;
}

/** Sets text only where it changes: what a screen reader has said is not said again, and a selection stays. */
export function setText(target, text) {
  if (target.textContent !== text) target.textContent = text;
}

/** Fills a description list. Empty values are left out. */
export function setFacts(list, facts) {
  const texts = Object.entries(facts).filter(([, value]) => value).flat();
  while (list.children.length > texts.length) list.lastChild.remove();
  texts.forEach((text, index) => setText(list.children[index] ?? list.appendChild(element(index % 2 ? "dd" : "dt")), text));
}

/** Without a target, the link is plain text. Other sites open in a new tab, because this one holds the key. */
export function setLink(link, target) {
  if (!target) link.removeAttribute("href");
  else if (link.getAttribute("href") !== target) Object.assign(link, { href: target, target: target[0] === "#" ? "" : "_blank", rel: "noreferrer" });
}

// ---- Figures as text ----

const NONE = "–";
const grouped = [0, 1, 2].map((digits) => new Intl.NumberFormat("en", { minimumFractionDigits: digits, maximumFractionDigits: digits }));

/** 12,345, 123, 12.3 or 1.23; whole numbers as they are. */
export function number(value) {
  if (value === null || value === undefined || Number.isNaN(value)) return NONE;
  return grouped[value >= 99.95 || Number.isInteger(value) ? 0 : value >= 9.995 ? 1 : 2].format(value);
}

/** A count that fits into a tile: 123,456, 12.3 M. */
export function count(value) {
  return value >= 999.5e6 ? `${number(value / 1e9)} G` : value >= 1e6 ? `${number(value / 1e6)} M` : number(value);
}

/** So many a second, with as many digits for all: 123, 12.3, 0.5. */
export function rate(value) {
  if (value === null || value === undefined) return NONE;
  if (value > 0 && value < 0.05) return "< 0.1";
  return value === 0 || value >= 99.95 ? grouped[0].format(value) : value.toFixed(1);
}

export function bytes(value) {
  if (value === null || value === undefined) return NONE;
  const units = ["B", "kB", "MB", "GB", "TB", "PB"];
  let unit = 0;
  for (; value >= 999.5 && unit < units.length - 1; unit++) value /= 1000;
  return `${number(unit === 0 ? Math.round(value) : value)} ${units[unit]}`;
}

/** A share of one processor, or of requests. */
export function percent(value) {
  return value === null || value === undefined ? NONE : `${rate(value * 100)} %`;
}

/** A latency, from microseconds to seconds. */
export function latency(seconds) {
  if (seconds === null || seconds === undefined) return NONE;
  if (seconds >= 1) return `${number(seconds)} s`;
  return seconds >= 0.001 ? `${number(seconds * 1000)} ms` : `${number(Math.round(seconds * 1e6))} µs`;
}

/** How long something has been so: 3 d 4 h, 12 min 5 s. */
export function age(seconds) {
  if (seconds === null || seconds === undefined || Number.isNaN(seconds)) return NONE;
  const whole = Math.max(0, Math.floor(seconds));
  const [days, hours, minutes] = [Math.floor(whole / 86400), Math.floor(whole / 3600) % 24, Math.floor(whole / 60) % 60];
  if (days) return `${days} d ${hours} h`;
  if (hours) return `${hours} h ${minutes} min`;
  return minutes ? `${minutes} min${whole % 60 ? ` ${whole % 60} s` : ""}` : `${whole} s`;
}

export const ago = (time) => time ? `${age((Date.now() - Date.parse(time)) / 1000)} ago` : "never";
export const day = (time) => time ? new Date(time).toLocaleDateString("en-GB", { dateStyle: "medium" }) : "";

/** A point in time, in the reader's zone. Today's date is left out. */
export function moment(time) {
  if (!time) return "";
  const clock = new Date(time).toLocaleTimeString("en-GB", { timeStyle: "long" });
  return day(time) === day(Date.now()) ? clock : `${day(time)}, ${clock}`;
}

/** A node's text, with its timestamps written like the page's own. */
export const withMoments = (text) => text.replace(/\d{4}-\d\d-\d\dT[\d:.]+Z/g, (time) => Date.parse(time) ? moment(time) : time);

export const plural = (amount, noun) => `${number(amount)} ${noun}${amount === 1 ? "" : "s"}`;
export const listed = (list, most) => list.slice(0, most).join(", ") + (list.length > most ? ` and ${number(list.length - most)} more` : "");

// ---- Tables ----

const names = new Intl.Collator("en", { numeric: true });
const STATE_MARKS = { online: "good", suspended: "warning", expired: "warning", blocked: "bad", duplicate: "bad" };

export const stateColumn = (name) => ({ name, value: (row) => row.state, kind: (row) => `badge ${STATE_MARKS[row.state] ?? ""}`, title: (row) => row.problem });

/**
 * A paged table below a section's heading. Columns: `name`, `value(row)` to sort by, `text(row)` to show (or the value), `isFigure`,
 * `isRanked` for text that is sorted by weight, `kind(row)` for a class, `title(row)`, `link(row)`, `open(row)` for a click.
 * Rows are reused, so that neither focus nor selection is lost when figures change.
 */
export class Table {
  constructor(section, caption, columns, { sortBy = 0, descending = false, searched = null, empty = "None.", pageSize = 20, drawn = null } = {}) {
    Object.assign(this, { columns, sortBy, isDescending: descending, searched, empty, pageSize, drawn, rows: [], shown: [], page: 0 });
    this.view = section.closest(".view");
    this.count = section.querySelector(".count");
    this.filters = [...section.querySelectorAll(".heading [name]")];
    this.headers = columns.map((column, index) => element("th", { scope: "col", className: column.isFigure ? "number" : "text" },
      column.value && sortBy !== null ? element("button", { type: "button", onclick: () => this.sort(index) }, column.name) : element("span", {}, column.name)));
    this.body = element("tbody");
    const table = element("table", {}, element("caption", { textContent: caption }),
      element("thead", {}, element("tr", {}, ...this.headers)), this.body);
    const turner = (text, step) => element("button", { type: "button", onclick: () => this.turn(this.page + step) }, text);
    this.pager = element("div", { className: "pager", hidden: true }, element("span", { role: "status" }), turner("Previous", -1), turner("Next", 1));
    // A region that can be scrolled by keys, as it may be wider than the window.
    section.append(element("div", { className: "scroll", tabIndex: 0, role: "region", "aria-labelledby": `${section.id}-title` }, table), this.pager);
    for (const filter of this.filters) filter.addEventListener(filter.type === "search" ? "input" : "change", () => this.filter(filter));
  }

  /** The filters that are set, by name. */
  get query() { return Object.fromEntries(this.filters.map((one) => [one.name, one.value.trim()]).filter(([, value]) => value)); }

  filter({ name, value }) {
    const { query } = currentView();
    if (value) query.set(name, value);
    else query.delete(name);
    history.replaceState(null, "", linkTo(this.view.id, query.size && query));
    this.turn(0);
  }

  /** Takes the filters from the URL, if it names this table's view. */
  enter() {
    if (this.view.hidden) return;
    const before = JSON.stringify(this.query);
    for (const filter of this.filters) filter.value = currentView().query.get(filter.name) ?? "";
    this.turn(JSON.stringify(this.query) === before ? this.page : 0);
  }

  turn(page) {
    this.page = page;
    this.draw();
  }

  sort(index) {
    const { isFigure, isRanked } = this.columns[index];
    this.isDescending = this.sortBy === index ? !this.isDescending : Boolean(isFigure || isRanked);
    this.sortBy = index;
    this.turn(0);
  }

  set(rows) {
    this.rows = rows;
    this.isLoaded = true;
    this.draw();
  }

  draw() {
    if (this.view.hidden) return;
    const wanted = this.query.search?.toLowerCase();
    const found = wanted ? this.rows.filter((row) => this.searched(row).some((text) => text.toLowerCase().includes(wanted))) : this.rows;
    const sign = this.isDescending ? -1 : 1;
    const order = (left, right) => typeof left === "string" ? names.compare(left, right) : left - right;
    const first = this.columns[0].value;
    const key = this.columns[this.sortBy].value;
    this.page = Math.max(0, Math.min(this.page, Math.ceil(found.length / this.pageSize) - 1));
    const end = (this.page + 1) * this.pageSize;
    const shown = found
      .map((row) => [key(row) ?? -1, first(row), row])
      .sort((left, right) => sign * order(left[0], right[0]) || order(left[1], right[1]))
      .slice(end - this.pageSize, end).map((entry) => entry[2]);
    this.headers.forEach((header, index) => {
      const now = index !== this.sortBy ? "none" : this.isDescending ? "descending" : "ascending";
      if (header.getAttribute("aria-sort") !== now) header.setAttribute("aria-sort", now);
    });
    this.drawPage(shown, found.length, end < found.length, !this.isLoaded ? "Loading…" : wanted ? "No matches." : this.empty);
    setText(this.count, wanted ? `${number(found.length)} of ${number(this.rows.length)}` : number(this.rows.length));
    this.drawn?.(shown);
  }

  drawPage(shown, total, hasNext, empty) {
    const [range, previous, next] = this.pager.children;
    const start = this.page * this.pageSize;
    setText(range, `${number(start + 1)}–${number(start + shown.length)}${total === undefined ? "" : ` of ${number(total)}`}`);
    [previous.disabled, next.disabled, this.pager.hidden] = [!this.page, !hasNext, !shown.length || !this.page && !hasNext];
    if (!shown.length !== !this.shown.length) this.body.replaceChildren();
    this.shown = shown;
    if (shown.length) {
      while (this.body.rows.length > shown.length) this.body.lastChild.remove();
      return this.drawRows();
    }
    if (!this.body.firstChild) this.body.append(element("tr", {}, element("td", { colSpan: this.columns.length, className: "empty" })));
    setText(this.body.firstChild.firstChild, empty);
  }

  drawRows() {
    this.shown.forEach((row, place) => {
      const line = this.body.rows[place] ?? this.body.appendChild(this.emptyRow(place));
      this.columns.forEach((column, index) => {
        const cell = line.cells[index];
        const content = cell.firstChild.firstElementChild ?? cell.firstChild;
        const text = String((column.text ?? column.value)(row) ?? "");
        setText(content, text);
        if (column.link) setLink(content, column.link(row));
        const kind = `${column.isFigure ? "number" : "text"} ${text ? column.kind?.(row) ?? "" : "none"}`.trim();
        if (cell.className !== kind) cell.className = kind;
        const title = column.title?.(row) ?? "";
        if (cell.title !== title) cell.title = title;
      });
    });
  }

  emptyRow(place) {
    return element("tr", {}, ...this.columns.map(({ link, open }, index) => {
      const control = open ? element("button", { type: "button", onclick: () => open(this.shown[place]) }) : link ? element("a") : "";
      return element(index ? "td" : "th", index ? {} : { scope: "row" }, element("span", {}, control));
    }));
  }
}

/** A list of /api/v1. The server searches and pages it. At most one request is open, and a slow list is refreshed less often. */
export class ApiTable extends Table {
  constructor(section, path, caption, columns, empty, { fixedQuery = {}, needsAdmin = false } = {}) {
    super(section, caption, columns, { sortBy: null, empty });
    Object.assign(this, { path, fixedQuery, needsAdmin, cursors: [null], due: 0 });
    this.drawPage([], 0, false, "Loading…");
    document.addEventListener("changed", () => this.draw());
  }

  turn(page) {
    this.cursors = this.cursors.slice(0, Math.max(0, page) + 1);
    super.turn(this.cursors.length - 1);
  }

  refresh() { if (!this.isAsking && performance.now() >= this.due) this.draw(); }

  /** The rows for a page of the API. */
  read({ items = [] }) { return items; }

  async draw() {
    this.isOutdated = this.isAsking;
    if (this.view.closest("[hidden]") || this.isAsking) return;
    if (this.needsAdmin && !session.mayChange) return this.drawPage([], 0, false, "This list needs an admin key.");
    this.isAsking = true;
    const [start, after] = [performance.now(), this.cursors[this.page]];
    const query = new URLSearchParams({ ...this.query, ...this.fixedQuery, limit: this.pageSize, ...after && { after } });
    const page = await api("GET", `${this.path}?${query}`).catch((error) => ({ error }));
    const { items = [], total, next, missing_nodes: missing = [], error } = page;
    this.isAsking = false;
    this.due = start + Math.min(30_000, (performance.now() - start) * 30);
    if (this.isOutdated) return this.draw();
    if (!error && !items.length && this.page) return this.turn(this.page - 1);
    if (next) this.cursors[this.page + 1] = next;
    this.drawPage(this.read(page), total, Boolean(next), error ? `Can't read the list: ${error.reason}.` : Object.keys(this.query).length ? "No matches." : this.empty);
    setText(this.count, [total !== undefined && number(total), missing.length && `no answer from ${listed(missing.map(nodeLabel), 3)}`].filter(Boolean).join("; "));
  }
}

// ---- Charts ----

const [WIDTH, HEIGHT] = [300, 72];
const [SPAN_LEAST, SPAN_MOST] = [60_000, 3_600_000];     // milliseconds that a chart shows: it grows with what there is

function drawn(name, attributes) {
  const made = document.createElementNS("http://www.w3.org/2000/svg", name);
  for (const [key, value] of Object.entries(attributes)) made.setAttribute(key, value);
  return made;
}

/** The next round number: what the top of a chart stands for. */
function roundUp(value) {
  const unit = 10 ** Math.floor(Math.log10(value));
  return [1, 1.5, 2, 2.5, 3, 4, 5, 6, 8, 10].map((factor) => factor * unit).find((candidate) => candidate >= value * 0.999);
}

/** Lines over up to the last hour. `lines`: the names; `format`: a value as text; `least`: what the top stands for at least. */
export class Chart {
  constructor(parent, title, lines, format, least) {
    Object.assign(this, { title, lines, format, least, points: [], span: SPAN_MOST, texts: [] });
    this.picture = drawn("svg", { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: "none", role: "img" });
    for (const height of [0.5, HEIGHT / 2, HEIGHT - 0.5]) {
      this.picture.append(drawn("line", { class: "grid", x1: 0, x2: WIDTH, y1: height, y2: height }));
    }
    this.paths = lines.map((_, index) => this.picture.appendChild(drawn("path", { class: `line line-${index}` })));
    this.top = element("span", { className: "top figure" });
    this.since = element("span", { className: "figure" });
    this.values = lines.map(() => element("b", { className: "figure", textContent: NONE }));
    const legend = element("ul", { className: "legend" }, ...lines.map((name, index) =>
      element("li", { className: `line-${index}` }, element("i", { "aria-hidden": "true" }), `${name} `, this.values[index])));
    this.figure = element("figure", { className: `chart ${title.toLowerCase().replace(/\W+/g, "-")}` },
      element("figcaption", {}, element("span", { textContent: title }), legend),
      element("div", { className: "plot" }, this.picture, this.top),
      element("div", { className: "time", "aria-hidden": "true" }, this.since, element("span", { className: "figure", textContent: "now" })));
    parent.append(this.figure);
  }

  /** Adds what was measured: a number a line, null where there is none. `texts`: the values as text, where they are to be other. */
  add(time, values, texts = []) {
    this.points.push({ time, values });
    while (this.points[0].time < time - SPAN_MOST) this.points.shift();
    this.texts = texts;
    this.draw();
  }

  /** Adds what was measured before anything that is shown; the oldest comes first. */
  put(time, values) { this.points.splice(this.points.findLastIndex((point) => point.time < time) + 1, 0, { time, values }); }

  /** Shows at most the last so many milliseconds. */
  show(span) {
    this.span = span;
    if (this.points.length) this.draw();
  }

  draw() {
    const { time, values } = this.points.at(-1);
    const texts = this.texts;
    const shown = this.points.filter((point) => point.time >= time - this.span);
    const highest = Math.max(0, ...shown.flatMap((point) => point.values.map((value) => value ?? 0)));
    const top = roundUp(Math.max(highest, this.least));
    const span = Math.max(SPAN_LEAST, time - shown[0].time);
    this.paths.forEach((path, index) => path.setAttribute("d", this.path(shown, index, time, span, top)));
    setText(this.top, this.format(top).replace(/(\.\d*?)0+(?= |$)/, "$1").replace(/\.(?= |$)/, ""));
    setText(this.since, `${age(span / 1000)} ago`);
    const now = values.map((value, index) => texts[index] ?? this.format(value));
    now.forEach((text, index) => setText(this.values[index], text));
    this.picture.setAttribute("aria-label", `${this.title}: ` + this.lines.map((name, index) => {
      const known = shown.map((point) => point.values[index]).filter((value) => value !== null);
      return `${name} now ${now[index]}, at most ${known.length ? this.format(Math.max(...known)) : NONE} in ${age(span / 1000)}`;
    }).join("; "));
  }

  path(points, index, now, span, top) {
    let text = "", isOpen = false;
    for (const { time, values } of points) {
      const value = values[index];
      if (value === null || value === undefined) { isOpen = false; continue; }
      const x = WIDTH - (now - time) / span * WIDTH;
      const y = HEIGHT - 1 - value / top * (HEIGHT - 3);
      text += `${isOpen ? "L" : "M"}${x.toFixed(1)} ${y.toFixed(1)}${isOpen ? "" : "h.01"}`;
      isOpen = true;
    }
    return text;
  }
}
