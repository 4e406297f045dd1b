// The part of My access where a user confirms or rejects a call of their own agent.

import { ifMissing, myApi, path } from "./api.js";
import {
  box,
  button,
  el,
  facts,
  fill,
  foreign,
  heading,
  line,
  link,
  number,
  problem,
  section,
  table,
  time,
} from "./dom.js";
import { later, notice, waiting } from "./layout.js";
import { argumentList, canRemember, newValues, reasons, rememberedNote } from "./new-values.js";

/** @import { BatchDecision, Choice, OneDecision, Reauthentication } from "./routes" */
/** One call or several, as they were shown.
 * @typedef {OneDecision | BatchDecision} Decision */

const [, main] = document.body.children;
/** @type {Record<string, [string, string]>} */
const ENDS = {
  approved: [
    "Call confirmed",
    "can run once. If your agent has stopped waiting, tell it to repeat the call.",
  ],
  refused: ["Call rejected", "will not run. If you did not ask for it, stop your agent."],
  void: [
    "This request is no longer valid",
    "cannot be confirmed, because its policy, tool or grant has changed.",
  ],
};

/** @type {(text: Child, ...children: Child[]) => void} */
export function draw(text, ...children) {
  const title = heading(text);
  fill(main, title, children, line(link("Back to My access", "")));
  title.focus();
}

/** @type {(asked: Api["AskedCall"]) => Child} */
export const callName = ({ tool, server }) => [el("bdi", {}, tool), ` on ${server}`];

/** @type {(decided: Api["AskedCall"]) => void} */
function drawEnd(decided) {
  const [title, text] = ENDS[decided.status];
  draw(title, box("", "The call of ", callName(decided), ` ${text}`, rememberedNote(decided)));
}

/** Draws the result of a decision, or leaves for the identity provider if it needs authentication.
 * @type {<T extends object>(response: T | Reauthentication, decision: Decision,
 *   drawResult: (result: T) => void) => void} */
export function conclude(response, decision, drawResult) {
  if (!("authenticate_at" in response)) return drawResult(response);
  sessionStorage.signIn = JSON.stringify({ state: response.state, hash: location.hash, decision });
  location.assign(response.authenticate_at);
}

/** @type {(id: string, decision: OneDecision) => Promise<void>} */
const decide = async (id, decision) =>
  conclude(await myApi(path("confirmations", id), { body: decision }), decision, drawEnd);

/** @type {(calls: Api["AskedCallInFull"][], onChoice: (choice: Choice) => Promise<void>) => Child} */
export function choices(calls, onChoice) {
  const said = el("div", { role: "status" });
  /** @type {(choice: Choice) => () => void} */
  const choose = (choice) => () => {
    if (said.querySelector("progress")) return;
    fill(said, waiting("Waiting for the node"));
    onChoice(choice).then(
      () => fill(said),
      (error) => fill(said, problem(error)),
    );
  };
  return section(
    "Your decision",
    calls.some((asked) => asked.owner_confirmation === "fresh") &&
      line(
        "To confirm, you sign in again at your identity provider. Never let your agent do that for you.",
      ),
    box(
      "bar",
      button("Confirm once", choose("once"), "primary"),
      calls.some(canRemember) && button("Confirm and remember", choose("remember")),
      button("Reject", choose("reject"), "danger"),
    ),
    said,
  );
}

/** @type {(found: Api["LabelledSources"]) => Child} */
const sourceTable = ({ sources, is_complete }) => [
  table(
    ["Tool", "Server", "Labels", "Last read"],
    sources.map(({ tool, server, labels, last_read }) => [
      foreign(tool),
      server,
      labels.join(", "),
      time(last_read),
    ]),
  ),
  is_complete
    ? !sources.length && line("No tool result had a label in the day before this call.")
    : notice("unsure", "Only your most recent calls were searched. Older sources may be missing."),
];

/** @type {(id: string) => Child} */
export const sourcesBefore = (id) =>
  section(
    "Sources that your agents read",
    line("Text from an untrusted source can give your agent instructions that are not yours."),
    later(myApi(path("confirmations", id, "sources")).then(sourceTable)),
  );

/** @type {(pending: Api["AskedCall"][]) => Child} */
const linkToAll = (pending) =>
  pending.length > 1 && line(link(`Review all ${pending.length} pending calls`, "confirm"));

/** `returned` has what the browser brought back from the identity provider.
 * @type {(id: string, returned?: ReturnType<typeof import("./api.js").takeCode>) => Promise<void>} */
export async function showConfirmation(id, { decision, code, error } = {}) {
  if (decision && "call" in decision && code)
    return decide(id, { ...decision, code }).catch(({ message }) =>
      showConfirmation(id, { error: message }),
    );
  const asked = await myApi(path("confirmations", id)).catch(ifMissing);
  if (!asked)
    return draw(
      "No call to confirm",
      line(
        "The request has expired, was already used, needs an approver, or belongs to another user.",
      ),
    );
  if (asked.status !== "waiting") return drawEnd(asked);
  draw(
    ["Confirm ", callName(asked), "?"],
    error && el("p", { role: "alert" }, problem(`The call is not confirmed: ${error}`)),
    line("Your agent wants to make this call. Confirm it only if you asked for it."),
    later(myApi("confirmations").then(linkToAll)),
    newValues(asked),
    box(
      "columns",
      section("Arguments", argumentList(asked)),
      section(
        "Request",
        facts({
          User: foreign(asked.owner),
          Grant: asked.grant,
          Reason: reasons(asked),
          "Labelled data received": Object.entries(asked.seen).map(([label, bytes]) =>
            box("", `${number(bytes)} bytes of ${label}`),
          ),
          Requested: time(asked.asked),
          Expires: time(asked.until),
        }),
      ),
    ),
    sourcesBefore(id),
    choices([asked], (choice) => decide(id, { call: asked.call, choice })),
  );
}

/** @type {(pending: Api["AskedCall"][]) => Child} */
export const pendingCalls = (pending) =>
  pending.length > 0 &&
  section(
    "Calls to confirm",
    linkToAll(pending),
    table(
      ["Call", "Reason", "Grant", "Expires"],
      pending.map((one) => [
        link(callName(one), `confirm/${one.id}`),
        reasons(one),
        one.grant,
        time(one.until),
      ]),
    ),
  );
