// Says when a period reaches back beyond the audit log, as after a restore.

import { centralApi } from "./api.js";
import { address, prose } from "./dom.js";
import { notice } from "./layout.js";

/** @type {(since?: number | "") => Promise<string | null | undefined>} */
export async function missingHistory(since) {
  const history = await centralApi(address("audit/missing", { since }), undefined);
  return history?.missing;
}

/** @type {(missing?: string | null) => Child} */
export const missingNotice = (missing) =>
  !!missing && notice("unsure", "Note: ", prose(missing), ".");
