// The Preferences dialog, the theme and the keyboard shortcuts.

import { box, button, choice, el, facts } from "./dom.js";

/** @type {() => void} */
function applyTheme() {
  document.documentElement.style.colorScheme = ["light", "dark"].includes(localStorage.colours)
    ? localStorage.colours
    : "";
}

/** Applies the stored preferences. Returns the dialog and its button.
 * @type {(search: HTMLElement) => Child} */
export function preferences(search) {
  /** @type {HTMLDialogElement} */
  const dialog = el(
    "dialog",
    { ariaLabel: "Preferences" },
    el("h2", {}, "Preferences"),
    choice("Theme", ["system", "light", "dark"], {
      name: "colours",
      value: localStorage.colours ?? "system",
    }),
    choice("Keyboard shortcuts", ["on", "off"], { name: "keys", value: localStorage.keys ?? "on" }),
    facts({ "/": "Go to search", "?": "Open preferences" }),
    box(
      "bar buttons",
      button("Close", () => dialog.close()),
    ),
  );
  dialog.onchange = ({ target }) => {
    if (target instanceof HTMLSelectElement) localStorage[target.name] = target.value;
    applyTheme();
  };
  addEventListener("keydown", (event) => {
    const isTyping = document.activeElement?.closest("input, textarea, select, dialog");
    if (isTyping || localStorage.keys === "off" || event.ctrlKey || event.metaKey) return;
    if (event.key === "?") dialog.showModal();
    if (event.key !== "/") return;
    event.preventDefault();
    search.focus();
  });
  applyTheme();
  document.body.append(dialog);
  return button("Preferences", () => dialog.showModal(), "quiet");
}
