// The title and tabs that all views of the audit log share.

import { tabs, title } from "./layout.js";

/** @type {(current: string, about: Child, ...actions: Child[]) => Child[]} */
export const auditTitle = (current, about, ...actions) => [
  title("Audit log", about, actions),
  tabs(current, [
    ["Calls", "audit-log"],
    ["Live", "audit-log", { view: "live" }],
    ["Denials", "denied"],
    ["Changes", "audit-log", { view: "changes" }],
    ["Records", "audit-log", { view: "records" }],
    ["Verify", "audit-log", { view: "verify" }],
  ]),
];
