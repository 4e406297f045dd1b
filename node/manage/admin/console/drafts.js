// The drafts of policies. Each is stored in the browser tab until it is applied.

/** `revision` is that of the policy which the draft began with, or 0.
 * @typedef {{text: string, revision: number}} Draft */

/** @type {(policy: string) => string} */
const keyOf = (policy) => `draft ${policy}`;

/** @type {(policy: string) => Draft | null} */
export const draftOf = (policy) => JSON.parse(sessionStorage.getItem(keyOf(policy)) ?? "null");

/** @type {(policy: string, draft: Draft) => void} */
export const storeDraft = (policy, draft) =>
  sessionStorage.setItem(keyOf(policy), JSON.stringify(draft));

/** @type {(policy: string) => void} */
export const forgetDraft = (policy) => sessionStorage.removeItem(keyOf(policy));

/** @type {(otherTools: "allow" | "deny") => string} */
export const emptyPolicy = (otherTools) =>
  `${JSON.stringify({ version: "1", default: otherTools, tools: {} }, null, 2)}\n`;
