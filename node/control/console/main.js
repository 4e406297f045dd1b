// The console's shell: the signed-in user, navigation, routing and keyboard shortcuts.

import { api, signIn, takeCode } from "./api.js";
import { box, button, choice, el, facts, fill, heading, line, link, problem, span } from "./dom.js";

const TITLES = ["Overview", "Denied", "Policies", "Servers", "Grants", "Nodes", "Audit log"];
const PAGES = [...TITLES.map((title) => title.toLowerCase().replace(" ", "-")), "approvals"];
/** The former names of pages. They still work in URLs, and they name the pages' modules. */
const FORMER = new Map([
  ["overview", "now"],
  ["audit-log", "book"],
]);
const [header, main] = document.body.children;
const [links, who] = [TITLES.map((title, at) => link(title, PAGES[at])), span("faint")];
let shown = new AbortController();
/** @type {Api["Me"]} */
let me;

/** @type {(signedIn: Api["Me"]) => void} */
function greet(signedIn) {
  me = signedIn;
  fill(who, `${me.is_person ? me.name : "admin.token"}, ${me.role}`);
}

/** @type {(event?: Event) => Promise<void>} */
async function show(event) {
  shown.abort();
  shown = new AbortController();
  const { signal } = shown;
  main.ariaBusy = "true";
  /** @type {Child[]} */
  let parts;
  try {
    const { code, verifier, error } = takeCode();
    if (error) await signIn(error);
    if (code)
      await api("session", { body: { code, verifier } }).then(greet, (why) => signIn(why.message));
    if (!me) greet(await api("me"));
    const [, asked = "overview", rest] = location.hash.match(/^#\/([\w-]+)\??(.*)/) ?? [];
    const name = PAGES.find((one) => one === asked || FORMER.get(one) === asked);
    if (!name) throw new Error("This page does not exist.");
    for (const [at, one] of links.entries()) one.ariaCurrent = PAGES[at] === name ? "page" : null;
    /** @type {{page: Page}} */
    const { page } = await import(`./${FORMER.get(name) ?? name}.js`);
    parts = await page({ query: Object.fromEntries(new URLSearchParams(rest)), me, signal });
  } catch (error) {
    parts = [
      heading("This page cannot be shown"),
      line(problem(error)),
      line(button("Try again", () => location.reload())),
    ];
  }
  if (signal.aborted) return;
  const notice =
    event instanceof CustomEvent &&
    event.detail &&
    el("p", { role: "alert", className: "allow" }, "✓ ", event.detail);
  fill(main, parts.toSpliced(1, 0, notice)).ariaBusy = null;
  document.title = `${main.querySelector("h1")?.textContent} – Tollbook`;
  if (event) main.querySelector("h1")?.focus();
  main.dispatchEvent(new Event("shown", { bubbles: true }));
}

/** @type {() => void} */
function applyColours() {
  document.documentElement.style.colorScheme = ["light", "dark"].includes(localStorage.colours)
    ? localStorage.colours
    : "";
}

/** @type {HTMLDialogElement} */
const settings = el(
  "dialog",
  { ariaLabel: "Preferences" },
  el("h2", {}, "Preferences"),
  facts({ "/": "Go to search", "?": "Open preferences" }),
  choice("Keyboard shortcuts", ["on", "off"], { name: "keys", value: localStorage.keys ?? "on" }),
  choice("Theme", ["system", "light", "dark"], {
    name: "colours",
    value: localStorage.colours ?? "system",
  }),
  line(button("Close", () => settings.close())),
);
settings.onchange = ({ target }) => {
  if (target instanceof HTMLSelectElement) localStorage[target.name] = target.value;
  applyColours();
};

addEventListener("keydown", (event) => {
  const isTyping = document.activeElement?.closest("input, textarea, select, dialog");
  if (isTyping || localStorage.keys === "off" || event.ctrlKey || event.metaKey) return;
  if (event.key === "?") settings.showModal();
  if (event.key !== "/") return;
  event.preventDefault();
  const search = () => main.querySelector("[role=search]")?.querySelector("input");
  if (search()) return search()?.focus();
  addEventListener("shown", () => search()?.focus(), { once: true });
  location.hash = "#/audit-log";
});
addEventListener("signed-in", (event) => event instanceof CustomEvent && greet(event.detail));
addEventListener("hashchange", show);

const signOut = async () => {
  await api("session", { method: "DELETE" });
  sessionStorage.clear();
  location.reload();
};
header.prepend(
  el(
    "button",
    { className: "skip", onclick: () => main.querySelector("h1")?.focus() },
    "Skip to content",
  ),
);
header.append(
  el("nav", {}, links),
  box(
    "bar",
    who,
    button("Preferences", () => settings.showModal()),
    button("Sign out", () => signOut().catch(alert)),
  ),
  settings,
);
applyColours();
show();
