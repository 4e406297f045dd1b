// Form helpers. An action form also shows the equivalent CLI command.

import { Pending } from "./api.js";
import { address, box, button, el, fill, line, link, problem } from "./dom.js";

/** @typedef {Record<string, string>} Values */

/** Draws the view again, with a sentence that says what was done.
 * @type {(notice: Child) => undefined} */
export function refresh(notice) {
  dispatchEvent(new CustomEvent("hashchange", { detail: notice }));
}

/** Words are quoted for a shell, so a tool's name stays a name there too.
 * @type {(...words: (string | false | undefined)[]) => HTMLElement} */
export function command(...words) {
  const quoted = words
    .flatMap((word) => word || [])
    .map((word) => (/^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`));
  return el("code", { className: "command" }, `tollbook ${quoted.join(" ")}`);
}

/** @type {(form: HTMLFormElement) => Values} */
const valuesOf = (form) =>
  Object.fromEntries(Array.from(new FormData(form), ([name, value]) => [name, String(value)]));

/**
 * @param {object} action
 * @param {Child} action.label what will happen
 * @param {Child} [action.fields]
 * @param {(values: Values) => Parameters<typeof command>} [action.words]
 * @param {string} [action.warning] is asked first, if it cannot be undone
 * @param {(values: Values) => Promise<Child>} action.run its result is shown below
 * @returns {HTMLFormElement}
 */
export function action({ label, fields, words, warning, run }) {
  const [submit, same] = [el("button", { type: "submit" }, label), box("")];
  const said = el("div", { role: "status", className: "stack" });
  const form = el("form", {}, box("bar", fields, submit), same, said);
  const showCommand = () => fill(same, words && command(...words(valuesOf(form))));
  form.oninput = showCommand;
  form.onsubmit = async (event) => {
    event.preventDefault();
    if (submit.ariaDisabled || (warning && !confirm(warning))) return;
    // A button that is `disabled` would lose the focus.
    submit.ariaDisabled = "true";
    fill(said, el("progress", { ariaLabel: "Waiting for the node" }));
    fill(said, await run(valuesOf(form)).catch(unfinished));
    submit.ariaDisabled = null;
  };
  showCommand();
  return form;
}

/** @type {(error: Error) => Child} */
function unfinished(error) {
  if (!(error instanceof Pending)) return problem(error);
  const { request, token, link: collect } = error.change;
  const secret = token ?? collect;
  return [
    line(error.message),
    box("", link("View request", "approvals", { id: request })),
    secret && line("This is shown only once, and works when the change is approved:"),
    secret && copyable(secret, token ? "token" : "link"),
  ];
}

/** A form whose fields go into the URL.
 * @type {(page: string, label: string, ...fields: Child[]) => HTMLElement} */
export function filters(page, label, ...fields) {
  const form = el("form", { className: "bar", role: "search" }, fields, el("button", {}, label));
  form.onsubmit = (event) => {
    event.preventDefault();
    history.pushState(null, "", address(`#/${page}`, valuesOf(form)));
    refresh(null);
  };
  return form;
}

/** @type {(text: string, what: string) => Child} */
export function copyable(text, what) {
  const copy = button(`Copy ${what}`, () =>
    navigator.clipboard.writeText(text).then(
      () => fill(copy, "Copied"),
      () => fill(copy, "Cannot copy: select the text instead"),
    ),
  );
  return [el("pre", {}, text), box("", copy)];
}
