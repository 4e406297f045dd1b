// Fetches and displays one audit record.

import { api } from "./api.js";
import { address, box, facts, foreign, link, span, time } from "./dom.js";
import { outcomeBadge } from "./outcomes.js";

/** @type {(index: string | number) => Promise<Fields>} */
export async function fetchRecord(index) {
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
    Time: link(time(intent.t), "call", { id: intent.call }),
    Decision:
      intent.reason === "ask"
        ? outcomeBadge("ask")
        : [outcomeBadge(intent.verdict), intent.reason && `, ${intent.reason}`],
    Grant: foreign(intent.label),
    User: foreign(intent.owner),
    Client: foreign(intent.client),
    Server: intent.server_name,
    Tool: foreign(intent.tool ?? intent.method),
    Arguments: [
      Array.from(clear, ([path, value]) => box("", foreign(`${path} = ${value}`))),
      hidden.map((key) => box("", foreign(key), span("faint", ": not recorded in plain text"))),
    ],
    Message: foreign(intent.message),
  });
}
