// Forms and dialogs that change something. Each can show the equivalent CLI command.

import { api, Pending, unlisted } from "./api.js";
import {
  address,
  box,
  button,
  checkbox,
  details,
  el,
  fill,
  foreign,
  line,
  link,
  problem,
  prose,
} from "./dom.js";
import { notice, waiting } from "./layout.js";

/** @typedef {Record<string, string>} Values */
/**
 * @typedef {object} Action
 * @property {Child} label what will happen
 * @property {Child} [fields]
 * @property {boolean} [danger] it removes something, or widens access
 * @property {(values: Values) => Parameters<typeof command>} [words]
 * @property {boolean} [isFinal] its result takes the place of its fields, so it is sent once
 * @property {(values: Values, cancelled?: AbortSignal) => Promise<Child>} run its result is shown
 *   below the form
 */

/** Draws the view again, with a sentence that says what was done.
 * @type {(text: Child, tone?: Tone) => undefined} */
export function refresh(text, tone = "allow") {
  dispatchEvent(new CustomEvent("hashchange", { detail: text && notice(tone, text) }));
}

/** Opens another view, with such a sentence.
 * @type {(text: Child, page: string, query?: Record<string, unknown>) => undefined} */
export function leave(text, page, query) {
  history.pushState(null, "", address(`#/${page}`, query));
  return refresh(text);
}

/** @type {(request: string) => undefined} */
export const pending = (request) =>
  refresh(link("The change is pending approval.", "approvals", { id: request }), "unsure");

/** Words are quoted for a shell, so a tool's name stays a name there too.
 * @type {(...words: (string | false | null | undefined)[]) => HTMLElement} */
export function command(...words) {
  const quoted = words
    .flatMap((word, at) => word || (word === "" && words.slice(0, at).includes("--") ? [""] : []))
    .map((word) => (/^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`));
  const team = sessionStorage.team ? `TOLLBOOK_TEAM=${sessionStorage.team} ` : "";
  return el("code", { className: "command" }, `${team}tollbook ${quoted.join(" ")}`);
}

/** The values that are set, as flags of a command.
 * @type {(values: Record<string, string | undefined>) => (string | undefined)[]} */
export const flags = (values) =>
  Object.entries(values).map(([flag, value]) => value && `--${flag}=${value}`);

/** @type {(form: HTMLFormElement) => Values} */
const valuesOf = (form) =>
  Object.fromEntries(Array.from(new FormData(form), ([name, value]) => [name, String(value)]));

/** A refusal is shown below the form, which keeps what was typed.
 * @param {Action} action
 * @param {{cancel: Child, finish: (result: Child) => void, closed: AbortSignal}} [dialog] takes over
 *   the result
 * @returns {HTMLFormElement}
 */
export function action({ label, fields, danger, isFinal, words, run }, dialog) {
  const submit = el("button", { type: "submit", className: danger ? "danger" : "primary" }, label);
  const [same, said] = [box(""), el("div", { role: "status", className: "stack" })];
  const controls = box("fields", fields, box("bar buttons", dialog?.cancel, submit));
  const form = el("form", {}, controls, said, words && details("CLI command", same));
  const showCommand = () =>
    fill(same, words && command(...words(valuesOf(form)), valuesOf(form).anyway && "--unlisted"));
  /** @type {(result: Child) => unknown} */
  const finish = (result) => {
    if (dialog) return dialog.finish(result);
    controls.hidden = !!isFinal;
    return fill(said, result);
  };
  form.addEventListener("input", showCommand);
  form.onsubmit = async (event) => {
    event.preventDefault();
    if (submit.ariaDisabled || controls.hidden) return;
    // A button that is `disabled` would lose the focus.
    submit.ariaDisabled = "true";
    const values = valuesOf(form);
    unlisted.isAccepted = !!values.anyway;
    fill(said, waiting("Waiting for the node"));
    await run(values, dialog?.closed).then(finish, (error) => {
      const { token, link: collect } = error.problem?.issued ?? {};
      if (error instanceof Pending) finish(waitsForApproval(error));
      else if (token ?? collect)
        finish([problem(error), token ? shownOnce(token) : secretText(collect, "link")]);
      else if (error.problem?.code === "TB-ADMIN-UNMATCHED")
        fill(said, problem(error), checkbox("Accept the unlisted names", { name: "anyway" }));
      else fill(said, problem(error));
    });
    unlisted.isAccepted = false;
    submit.ariaDisabled = null;
  };
  showCommand();
  return form;
}

/** @type {(error: Pending) => Child} */
function waitsForApproval({ message, change: { request, token, link: collect } }) {
  const secret = token ?? collect;
  return [
    notice("unsure", prose(message), " ", link("View request", "approvals", { id: request })),
    secret && line("This is shown only once, and works when the change is approved:"),
    secret && secretText(secret, token ? "token" : "link"),
  ];
}

/** @typedef {Action & {title?: Child, about?: Child, isWide?: boolean}} Dialog */
/** A button that opens a dialog. A result, such as a token, stays until the dialog is closed.
 * @param {string} text
 * @param {string} look `primary`, `danger` or empty
 * @param {() => Dialog | Promise<Dialog>} build is called each time that it opens
 * @returns {HTMLElement}
 */
export const dialogButton = (text, look, build) =>
  button(text, () => openDialog(text, look === "danger", build), look);

/** @type {(text: string, danger: boolean, build: () => Dialog | Promise<Dialog>) => Promise<void>} */
async function openDialog(text, danger, build) {
  const [head, body] = [el("h2", { tabIndex: -1 }, text), box("stack", waiting("Loading"))];
  const dialog = el("dialog", { ariaLabel: text }, head, body);
  const isOpen = new AbortController();
  let hasResult = false;
  const remove = () => {
    isOpen.abort();
    dialog.close();
    dialog.remove();
  };
  const close = () => {
    if (isOpen.signal.aborted) return;
    remove();
    if (hasResult) refresh(null);
  };
  /** @type {(result: Child) => void} */
  const finish = (result) => {
    if (!result) return remove();
    hasResult = true;
    // A token is shown only once, so it comes back even if the dialog was closed meanwhile.
    if (isOpen.signal.aborted) return showAgain(text, result);
    fill(body, result, box("bar buttons", button("Done", close, "primary")));
    head.focus();
  };
  dialog.onclose = close;
  dialog.oncancel = (event) => hasSecret(dialog) && event.preventDefault();
  addEventListener("hashchange", () => hasSecret(dialog) || remove(), { signal: isOpen.signal });
  document.body.append(dialog);
  dialog.showModal();
  const cancel = button("Cancel", close);
  try {
    const built = await build();
    dialog.classList.toggle("wide", !!built.isWide);
    fill(head, built.title ?? text);
    fill(
      body,
      built.about,
      action({ danger, ...built }, { cancel, finish, closed: isOpen.signal }),
    );
    const first = body.querySelector("input, select, textarea");
    (first instanceof HTMLElement ? first : cancel).focus();
  } catch (error) {
    fill(body, problem(error), box("bar buttons", cancel));
  }
}

/** @type {(text: string, result: Child) => void} */
function showAgain(text, result) {
  const dialog = el("dialog", { ariaLabel: text }, el("h2", {}, text), result);
  dialog.append(
    box(
      "bar buttons",
      button("Done", () => dialog.close(), "primary"),
    ),
  );
  dialog.oncancel = (event) => hasSecret(dialog) && event.preventDefault();
  dialog.onclose = () => dialog.remove();
  document.body.append(dialog);
  dialog.showModal();
}

/** Looks up which objects of a kind `tollbook apply` manages. The result gives an object's warning.
 * @type {(kind: string, name?: string) => Promise<(name: string) => Child>} */
export async function managed(kind, only = "") {
  const sources = await api(address("configuration/managed", { prefix: `${kind}/${only}` }));
  return (name) => {
    const source = sources[`${kind}/${name}`];
    return source !== undefined && managedNotice(source && [" (", foreign(source), ")"]);
  };
}

/** One warning for a page with several objects. `labels` has the words for each of their kinds.
 * @type {(labels: Record<string, string>) => Promise<Child>} */
export async function allManaged(labels) {
  const ofKinds = Object.entries(labels).map(async ([kind, label]) => {
    const sources = await api(address("configuration/managed", { prefix: `${kind}/` }));
    return Object.keys(sources).map((key) =>
      label.replace("NAME", () => key.slice(kind.length + 1)),
    );
  });
  const names = (await Promise.all(ofKinds)).flat();
  return names.length > 0 && managedNotice([": ", foreign(names.join(", "))]);
}

/** @type {(detail: Child) => Child} */
function managedNotice(detail) {
  return notice(
    "unsure",
    "Managed by configuration files",
    detail,
    ". The next ",
    el("code", {}, "tollbook apply"),
    " can undo a change made here.",
  );
}

/** A form whose fields go into the URL. Choosing from a list submits it if it has no button.
 * @type {(page: string, label: string | null, ...fields: Child[]) => HTMLElement} */
export function filters(page, label, ...fields) {
  const form = el("form", { className: "bar" }, fields, label && el("button", {}, label));
  if (!label) form.onchange = () => form.requestSubmit();
  form.onsubmit = (event) => {
    event.preventDefault();
    const values = Object.entries(valuesOf(form)).map(([name, value]) => [name, value.trim()]);
    leave(null, page, Object.fromEntries(values));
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

/** A token or link that the node never sends again. Only the user dismisses its dialog.
 * @type {(text: string, what: string) => Child} */
export const secretText = (text, what) => box("stack secret", copyable(text, what));

/** @type {(dialog: Element) => boolean} */
const hasSecret = (dialog) => !!dialog.querySelector(".secret");

/** Resolves when no dialog shows a secret any more.
 * @type {() => Promise<void>} */
export async function secretsDismissed() {
  for (const dialog of Array.from(document.querySelectorAll("dialog[open]")).filter(hasSecret))
    await new Promise((closed) => dialog.addEventListener("close", closed));
}

/** @type {(token: string) => Child} */
export const shownOnce = (token) => [
  line("Copy the token now. It is shown only once."),
  secretText(token, "token"),
];
