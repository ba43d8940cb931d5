// The request list. Only the visible rows exist in the document, so its length does not affect the page's speed.

const ROW_HEIGHT = 30;

/** Creates an element. Strings among the children become text, never markup. */
export function element(tag, className, ...children) {
  const node = document.createElement(tag);
  node.className = className;
  node.append(...children.filter(Boolean));
  return node;
}

export function duration(nanoseconds) {
  if (nanoseconds === null) return 'running';
  return nanoseconds < 1e9 ? `${(nanoseconds / 1e6).toFixed(nanoseconds < 1e7 ? 1 : 0)} ms` : `${(nanoseconds / 1e9).toFixed(1)} s`;
}

const tone = (status) => (status >= 500 ? 'bad' : status >= 400 ? 'warning' : 'good');

export class RequestList {
  rows = [];
  selectedID = null;

  constructor(viewport, select) {
    this.viewport = viewport;
    viewport.addEventListener('scroll', () => this.draw());
    new ResizeObserver(() => this.draw()).observe(viewport);
    // A row may be redrawn between press and release, which would swallow a click.
    viewport.addEventListener('mousedown', (event) => {
      const id = event.target.closest('.row')?.dataset.id;
      if (!id) return;
      event.preventDefault();
      viewport.focus();
      select(id);
    });
  }

  indexOf(id) {
    return this.rows.findIndex((row) => row.id === id);
  }

  /** Replaces the rows. A list that is scrolled down stays where it is. */
  show(rows) {
    const top = this.viewport.scrollTop;
    const anchor = this.rows[Math.floor(top / ROW_HEIGHT)]?.id;
    this.rows = rows;
    this.viewport.firstChild.style.height = `${rows.length * ROW_HEIGHT}px`;
    if (top > 0) this.viewport.scrollTop = this.indexOf(anchor) * ROW_HEIGHT + top % ROW_HEIGHT;
    this.draw();
  }

  /** The ID of the row this many steps below the selected one. */
  neighbour(steps) {
    return this.rows[Math.max(0, Math.min(this.rows.length - 1, this.indexOf(this.selectedID) + steps))]?.id ?? null;
  }

  mark(id) {
    this.selectedID = id;
    const top = this.indexOf(id) * ROW_HEIGHT;
    this.viewport.scrollTop = Math.min(top, Math.max(this.viewport.scrollTop, top + ROW_HEIGHT - this.viewport.clientHeight));
    this.viewport.setAttribute('aria-activedescendant', id ? `row-${id}` : '');
    this.draw();
  }

  /** Redraws once before the next frame, however often it is called. */
  draw() {
    this.frame ??= requestAnimationFrame(() => this.drawNow());
  }

  drawNow() {
    this.frame = null;
    const first = Math.max(0, Math.floor(this.viewport.scrollTop / ROW_HEIGHT) - 4);
    const visible = this.rows.slice(first, first + Math.ceil(this.viewport.clientHeight / ROW_HEIGHT) + 8);
    this.viewport.firstChild.replaceChildren(...visible.map((row, index) => this.render(row, first + index)));
  }

  render(row, index) {
    const isFailure = row.kind === 'tunnel';
    const tag = row.replay_of ? 'replay · ' : row.kind === 'imported' ? 'imported · ' : '';
    const node = element('div', 'row',
      element('span', 'muted number', row.id),
      element('span', 'muted', new Date(row.start).toTimeString().slice(0, 8)),
      element('span', row.status_code ? tone(row.status_code) : 'muted', `${row.status_code || '–'}`),
      isFailure ? element('span', 'bad', row.error) : element('span', '', `${row.method} ${row.path}`),
      element('span', 'muted', isFailure ? 'tunnel' : tag + duration(row.duration)));
    node.dataset.id = row.id;
    Object.assign(node.style, { top: `${index * ROW_HEIGHT}px`, height: `${ROW_HEIGHT}px` });
    const position = { ariaPosInSet: index + 1, ariaSetSize: this.rows.length };
    return Object.assign(node, { id: `row-${row.id}`, role: 'option', ariaSelected: row.id === this.selectedID, ...position });
  }
}
