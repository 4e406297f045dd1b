// The policy editor. A draft is stored in the browser tab until it is applied.

import { action, refresh } from "./actions.js";
import { api, may, path, Refusal } from "./api.js";
import {
  box,
  button,
  el,
  fill,
  foreign,
  heading,
  line,
  link,
  problem,
  prose,
  section,
  span,
} from "./dom.js";
import { lineOf, locate, offsetOf } from "./places.js";
import { rehearsal } from "./rehearsal.js";

const [CHECK_AFTER_MS, LINE_PIXELS, SHOWN_MAX] = [300, 20, 20];
const EMPTY = '{\n  "version": "1",\n  "default": "deny",\n  "tools": {}\n}\n';

/** @type {(area: HTMLTextAreaElement, from: number, to: number) => void} */
function select(area, from, to) {
  // The focus scrolls to where the cursor is by then.
  area.setSelectionRange(to, to);
  area.blur();
  area.focus();
  area.setSelectionRange(from, to);
  area.scrollTop = (lineOf(area.value, from) - 8) * LINE_PIXELS;
}

/** @type {(area: HTMLTextAreaElement, all: Api["Finding"][]) => Child} */
const findings = (area, all) =>
  all.slice(0, SHOWN_MAX).map((one) => {
    const go = () =>
      select(
        area,
        offsetOf(area.value, one.line, one.column),
        offsetOf(area.value, one.end_line, one.end_column),
      );
    return line(
      button(`Line ${one.line}, column ${one.column}`, go),
      span(one.severity === "error" ? "deny" : "unsure", ` ${one.severity}: `),
      prose(one.message),
      one.help && prose(`; ${one.help}`),
    );
  });

/** @type {(text: string, all: Api["PolicyDifference"][]) => Child} */
const differences = (text, all) => [
  all
    .slice(0, SHOWN_MAX)
    .map((one) =>
      line(
        one.pointer && `Line ${lineOf(text, locate(text, one.pointer)[0])}, `,
        el("strong", {}, one.direction),
        ": ",
        one.tool && [foreign(one.tool), ", "],
        prose(one.text),
      ),
    ),
  all.length > SHOWN_MAX && line(`There are ${all.length - SHOWN_MAX} more differences.`),
];

/** @type {Page} */
export async function page({ query: { name, at, since }, me, signal }) {
  const [route, key] = [path("policies", name), `draft ${name}`];
  /** @type {{text: string, revision: number}} */
  const policy = await api(route).catch((error) => {
    if (error.problem?.status === 404) return { text: EMPTY, revision: 0 };
    throw error;
  });
  /** @type {typeof policy} */
  const draft = JSON.parse(sessionStorage[key] ?? "null") ?? policy;
  const area = el("textarea", {
    value: draft.text,
    ariaLabel: "Policy text",
    spellcheck: false,
    wrap: "off",
    readOnly: !may(me, "approver"),
  });
  const [numbers, said] = [
    el("pre", { ariaHidden: "true" }),
    el("div", { className: "stack", role: "status" }),
  ];
  const isAdministrator = may(me, "administrator");
  const label = span("", "Apply policy");
  const check = async () => {
    const body = area.value;
    /** @type {Api["DraftChecked"] | Error} */
    const found = await api(`${route}/check`, { body, signal }).catch((error) => error);
    if (body !== area.value) return;
    if (found instanceof Refusal && found.problem.findings)
      return fill(said, problem("The policy is invalid."), findings(area, found.problem.findings));
    if (found instanceof Error) return fill(said, problem(found));
    const isNeutral = found.differences.every(({ direction }) => direction === "neutral");
    fill(label, isAdministrator && !found.waits ? "Apply policy" : "Request approval");
    fill(
      said,
      span(
        "allow",
        "✓ The policy is valid.",
        !found.differences.length
          ? " The draft has no changes."
          : isNeutral && " These edits do not change any decision.",
      ),
      differences(body, found.differences),
      findings(area, found.warnings),
    );
  };
  const renumber = () =>
    fill(
      numbers,
      area.value
        .split("\n")
        .map((_, index) => index + 1)
        .join("\n"),
    );
  let timer = 0;
  area.onscroll = () => numbers.scrollTo(0, area.scrollTop);
  area.oninput = () => {
    renumber();
    clearTimeout(timer);
    timer = setTimeout(check, CHECK_AFTER_MS);
    sessionStorage[key] = JSON.stringify({ text: area.value, revision: draft.revision });
  };
  renumber();
  const toPlace = () =>
    at &&
    select(area, ...locate(area.value, `${at}/${/\/limits\/\d+$/.test(at) ? "max" : "value"}`));
  addEventListener("shown", toPlace, { once: true, signal });
  const editor = box("editor", numbers, area);
  if (area.readOnly) return [heading(`${name}: revision ${policy.revision} is active`), editor];

  /** @type {(notice: Child) => undefined} */
  const discard = (notice) => {
    sessionStorage.removeItem(key);
    return refresh(notice);
  };
  const isOutdated = draft.revision !== policy.revision;
  const apply = action({
    label,
    words: () => ["policy", isAdministrator ? "apply" : "propose", name, `${name}.json`],
    warning: isOutdated
      ? "The policy has changed since you started this draft. Overwrite those changes?"
      : undefined,
    run: async () => {
      const sent = { body: area.value, revision: policy.revision };
      /** @type {Api["PolicyApplied"]} */
      const { request, revision } = await (isAdministrator
        ? api(route, { ...sent, method: "PUT" })
        : api(`${route}/proposals`, sent));
      return discard(
        request
          ? link("The change is pending approval.", "approvals", { id: request })
          : `Revision ${revision} is active.`,
      );
    },
  });
  await check();
  return [
    heading(`Edit policy ${name}`),
    isOutdated &&
      box(
        "unsure",
        `◆ This draft is based on revision ${draft.revision}, but revision ${policy.revision} is now active.`,
      ),
    box(
      "columns",
      section("Draft", editor, said),
      box(
        "stack",
        policy.revision > 0 && rehearsal(name, area, since),
        section(
          "Apply changes",
          apply,
          line(
            button(
              "Discard draft",
              () => confirm("Discard your edits?") && discard("Draft discarded."),
            ),
          ),
        ),
      ),
    ),
  ];
}
