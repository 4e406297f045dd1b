// Fetches and displays one audit record.

import { command } from "./actions.js";
import { api } from "./api.js";
import { address, box, facts, foreign, link, number, span, time, verdict } from "./dom.js";

/** @type {(index: string | number) => Promise<Fields>} */
export async function fetchRecord(index) {
  /** @type {Api["RecordPage"]} */
  const { records } = await api(address("audit/pages", { from: index, before: +index + 1 }));
  if (!records.length)
    throw new Error("This record is not in the node's audit log. It may have been pruned.");
  return /** @type {Fields} */ (records[0]);
}

/** What an intent says.
 * @type {(intent: Fields) => Child} */
export function callFacts(intent) {
  /** @type {Map<string, string>} */
  const clear = new Map(intent.clear);
  /** @type {string[]} */
  const keys = intent.argument_keys ?? [];
  const hidden = keys.filter((key) => !clear.has(`args.${key}`));
  return facts({
    Record: link(number(intent.index), "audit-log", { record: intent.index }),
    Time: time(intent.t),
    Decision: [verdict(intent.verdict), intent.reason && `, ${intent.reason}`],
    Grant: foreign(intent.label),
    Owner: foreign(intent.owner),
    Client: foreign(intent.client),
    Server: intent.server_name,
    Tool: foreign(intent.tool ?? intent.method),
    Arguments: [
      Array.from(clear, ([path, value]) => box("", foreign(`${path} = ${value}`))),
      hidden.map((key) => box("", foreign(key), span("faint", ": value not recorded"))),
    ],
    Message: foreign(intent.message),
    "Verify a value":
      hidden.length > 0 &&
      intent.commitments &&
      command("audit", "disclose", "DIR", "--call", intent.call, "--path", "args"),
  });
}
