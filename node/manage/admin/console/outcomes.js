// The words and colours for the outcome of a call, and a server's health from its outcomes.

import { badge } from "./layout.js";

/** @type {Map<string, [Tone, string]>} */
export const OUTCOMES = new Map([
  ["ok", ["allow", "Succeeded"]],
  ["tool_error", ["error", "Tool error"]],
  ["rpc_error", ["error", "Server error"]],
  ["upstream_down", ["error", "Connection failed"]],
  ["not_sent", ["error", "Not sent"]],
  ["timeout", ["unsure", "Timed out"]],
  ["cancelled", ["unsure", "Cancelled"]],
  ["detached", ["unsure", "Client left"]],
  ["unknown", ["unsure", "Unknown"]],
  ["not_reported", ["neutral", "Not reported"]],
  ["open", ["neutral", "In progress"]],
]);
export const EXECUTIONS = { ran: "Ran", did_not_run: "Did not run", may_have_run: "May have run" };
const ANSWERED = ["ok", "tool_error", "rpc_error"];
const UNANSWERED = ["upstream_down", "timeout", "unknown"];

/** A call that may have run is never called failed.
 * @type {(outcome?: string | null, execution?: string | null) => [Tone, string]} */
function meaning(outcome, execution) {
  if (outcome === "denied" || outcome === "deny") return ["deny", "Denied"];
  if (outcome === "ask") return ["ask", "Sent for approval"];
  if (outcome === "allow") return ["neutral", "Allowed"];
  const [tone, words] = OUTCOMES.get(outcome ?? "") ?? ["unsure", outcome ?? "Unknown"];
  return tone === "error" && execution === "may_have_run"
    ? ["unsure", EXECUTIONS.may_have_run]
    : [tone, words];
}

/** The badge of an outcome or a decision.
 * @type {(outcome: string, execution?: string | null) => HTMLElement} */
export const outcomeBadge = (outcome, execution) => badge(...meaning(outcome, execution));

/** The badge of a status in a raw record, which does not say whether the call ran.
 * @type {(status: string) => HTMLElement} */
export function statusBadge(status) {
  const [tone, words] = meaning(status);
  return badge(tone === "error" ? "neutral" : tone, words);
}

/** The audit log records a call that waits for approval as a denial with the reason `ask`.
 * @type {(decision: string, reason?: string | null) => string} */
export const shownDecision = (decision, reason) => (reason === "ask" ? "ask" : decision);

/** @type {(row: Api["CountRow"], tone?: Tone) => number} */
function callsOf({ outcome, execution, count, asked = 0 }, tone) {
  if (!tone) return count;
  if (tone === "ask") return asked;
  return meaning(outcome, execution)[0] === tone ? count - asked : 0;
}

/** @type {(rows: Api["CountRow"][], tone?: Tone) => number} */
export const callsIn = (rows, tone) => rows.reduce((sum, row) => sum + callsOf(row, tone), 0);

/** The node decides whether a server is failing. `rows` are the server's counts by outcome.
 * `failure` is the newest unanswered call.
 * @type {(server: Api["Server"], rows?: Api["CountRow"][]) =>
 *   {tone: Tone, text: string, failure?: Api["CountRow"]}} */
export function healthOf(server, rows = []) {
  if (server.hooks) return { tone: "neutral", text: "Runs in clients" };
  const [answer, failure] = [ANSWERED, UNANSWERED].map((outcomes) =>
    rows
      .filter(({ outcome }) => outcomes.includes(`${outcome}`))
      .sort((one, two) => two.last - one.last)
      .at(0),
  );
  if (server.failure) return { tone: "deny", text: "Failing", failure };
  if (failure && failure.last >= (answer?.last ?? 0))
    return { tone: "unsure", text: "Last call unanswered", failure };
  if (callsIn(rows, "allow")) return { tone: "allow", text: "Responding", failure };
  if (answer) return { tone: "error", text: "Only errors", failure };
  return server.tools
    ? { tone: "neutral", text: "No recent calls" }
    : { tone: "unsure", text: "No tools listed" };
}
