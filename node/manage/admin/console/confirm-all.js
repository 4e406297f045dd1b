// The part of My access where a user decides on several pending calls with one authentication.

import { ifMissing, myApi, path } from "./api.js";
import { callName, choices, conclude, draw, sourcesBefore } from "./confirm.js";
import { box, checkbox, counted, el, line, problem, prose } from "./dom.js";
import { notice, panel } from "./layout.js";
import { argumentList, newValues, reasons, rememberedNote } from "./new-values.js";

/** The most calls that the gateway accepts in one decision. */
const CALLS_MAX = 64;

/** @type {(decision: import("./routes").BatchDecision) => Promise<void>} */
const decide = async (decision) =>
  conclude(await myApi("confirmations", { body: decision }), decision, ({ decided, failed }) => {
    const isRejection = decision.choice === "reject";
    draw(
      `${counted(decided.length, "call")} ${isRejection ? "rejected" : "confirmed"}`,
      line(
        isRejection
          ? "They will not run. If you did not ask for them, stop your agent."
          : "Each can run once. If your agent has stopped waiting, tell it to repeat them.",
      ),
      decided.map((one) => box("", callName(one), ".", rememberedNote(one))),
      failed.map(([id, why]) => notice("unsure", `Request ${id} is not decided: `, prose(why))),
    );
  });

/** `returned` has what the browser brought back from the identity provider.
 * @type {(returned?: ReturnType<typeof import("./api.js").takeCode>) => Promise<void>} */
export async function showAllConfirmations({ decision, code, error } = {}) {
  if (decision && "calls" in decision && code)
    return decide({ ...decision, code }).catch(({ message }) =>
      showAllConfirmations({ error: message }),
    );
  const pending = await myApi("confirmations");
  const found = await Promise.all(
    pending.slice(0, CALLS_MAX).map(({ id }) => myApi(path("confirmations", id)).catch(ifMissing)),
  );
  const calls = found.flatMap((asked) => (asked?.status === "waiting" ? [asked] : []));
  if (!calls.length) return draw("No calls to confirm", line("No call of your agents is pending."));
  // Nothing is selected at first, because an injected call can be among the honest ones.
  const marks = calls.map(() => el("input", { type: "checkbox" }));
  const selectAll = checkbox("Select all", {
    onchange: ({ target }) => {
      for (const mark of marks) mark.checked = target instanceof HTMLInputElement && target.checked;
    },
  });
  draw(
    `${counted(pending.length, "call waits", "calls wait")} for you`,
    error && el("p", { role: "alert" }, problem(`The calls are not confirmed: ${error}`)),
    line(
      "Select only the calls that you asked for. Your decision covers no others.",
      pending.length > CALLS_MAX && ` These are the oldest ${CALLS_MAX}.`,
    ),
    calls.map((asked, at) =>
      panel(
        el("label", { className: "check" }, marks[at], el("strong", {}, callName(asked))),
        box("faint", reasons(asked)),
        newValues(asked),
        argumentList(asked),
      ),
    ),
    selectAll,
    sourcesBefore(calls[calls.length - 1].id),
    choices(calls, async (choice) => {
      const selected = calls.filter((_, at) => marks[at].checked);
      if (!selected.length) throw new Error("Select at least one call.");
      return decide({ calls: selected.map(({ id, call }) => ({ id, call })), choice });
    }),
  );
}
