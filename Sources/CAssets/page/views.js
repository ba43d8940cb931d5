// Shows one view at a time. The URL's fragment names it: #/VIEW, #/VIEW?search=TEXT or #/endpoint?name=NAME.

export const linkTo = (view, query) => `#/${view}${query ? `?${new URLSearchParams(query)}` : ""}`;

/** The view that the URL names, and its parameters. */
export function currentView() {
  const [, path, query] = location.hash.match(/^#?\/?([^?]*)(.*)$/);
  const name = document.getElementById(path)?.closest(".view")?.id ?? "overview";
  return { name, query: new URLSearchParams(query) };
}

export function showView() {
  const view = document.getElementById(currentView().name);
  const group = view.dataset.group ?? view.id;
  for (const one of document.querySelectorAll(".view")) one.hidden = one !== view;
  for (const tabs of document.querySelectorAll(".tabs")) tabs.hidden = tabs.dataset.group !== group;
  for (const link of document.querySelectorAll("nav a")) {
    link.setAttribute("aria-current", link.hash === linkTo(link.closest(".tabs") ? view.id : group) ? "page" : "false");
  }
  document.getElementById("attention").hidden = view.id !== "overview";
  document.title = `Piko ${view.id} · ${location.host}`;
  scrollTo(0, 0);
}
