// The sidebar: a link to each page, and the number of pending approvals. Also the banner for locks.

import { api, centralApi } from "./api.js";
import { address, box, counted, el, fill, isOpen, link, number, shape, span } from "./dom.js";
import { notice } from "./layout.js";

const AGAIN_MS = 10_000;
/** By group: a page's name, which is also that of its module, its label and its icon. */
const GROUPS = {
  Activity: [
    ["overview", "Overview", "M2 14V8M6 14V3M10 14V6M14 14V10"],
    ["audit-log", "Audit log", "M3 1.5h10v13H3zM5.5 5h5M5.5 8h5M5.5 11h3"],
    ["approvals", "Approvals", "M2 2h12v12H2zM5 8l2 2 4-4"],
    ["locks", "Locks", "M5.5 1.5h5l4 4v5l-4 4h-5l-4-4v-5zM5 8h6"],
  ],
  Gateway: [
    ["servers", "Servers", "M2 2h12v5H2zM2 9h12v5H2zM4.5 4.5h1M4.5 11.5h1"],
    ["policies", "Policies", "M8 1.5l5.5 2V8c0 3-2.5 5.5-5.5 6.5C5 13.5 2.5 11 2.5 8V3.5z"],
    ["sets", "Known values", "M2 4h12M2 8h7M2 12h4M9 12l2 2 3.5-4"],
  ],
  Access: [
    ["users", "Users", "M8 2a3 3 0 1 0 0 6 3 3 0 0 0 0-6M2 14.5c1-5 11-5 12 0"],
    ["grants", "Grants", "M1.5 4h13v8h-13zM10.5 4v8M4 7h4M4 9h2"],
    ["roles", "Roles", "M8 2l1.8 4 4.2.4-3.2 2.9 1 4.3L8 11.4l-3.8 2.2 1-4.3L2 6.4 6.2 6z"],
    ["teams", "Teams", "M2 2h5v5H2zM9 2h5v5H9zM2 9h5v5H2zM9 9h5v5H9z"],
    ["sso", "SSO", "M9 2h5v12H9M2 8h8M7 5l3 3-3 3"],
    ["credentials", "Credentials", "M3 7h10v7H3zM5 7V5a3 3 0 0 1 6 0v2"],
    ["access-review", "Access review", "M2 4l1.5 1.5L6 3M8 4h6M2 11l1.5 1.5L6 10M8 11h6"],
  ],
  System: [
    [
      "cluster",
      "Cluster",
      "M6 1.5h4v4H6zM1.5 10.5h4v4h-4zM10.5 10.5h4v4h-4zM8 5.5V8M3.5 10.5V8h9v2.5",
    ],
    ["settings", "Settings", "M2 4h12M2 8h12M2 12h12M5 2.5v3M11 6.5v3M7 10.5v3"],
  ],
};
/** Every page, with the sidebar's entry that it belongs to. */
export const PAGES = new Map([
  ...Object.values(GROUPS)
    .flat()
    .map(([page]) => /** @type {const} */ ([page, page])),
  ["call", "audit-log"],
  ["denied", "audit-log"],
  ["add-server", "servers"],
  ["search", ""],
]);
const count = span("count");
export const banner = el("div", { role: "status" });
let activeLocks = 0;
/** @type {Map<string, HTMLElement>} */
const links = new Map();

/** @type {(sidebar: Element) => void} */
export function drawSidebar(sidebar) {
  const groups = Object.entries(GROUPS).map(([group, pages]) => [
    pages.some(([page]) => isOpen(page)) && box("group", group),
    pages.map(([page, label, d]) => {
      if (!isOpen(page)) return null;
      const icon = shape(
        "svg",
        { viewBox: "0 0 16 16", "aria-hidden": true },
        shape("path", { d }),
      );
      links.set(page, link([icon, label, page === "approvals" && count], page));
      return links.get(page);
    }),
  ]);
  fill(sidebar, groups);
}

/** @type {(page: string) => void} */
export function markCurrent(page) {
  for (const [name, one] of links) one.ariaCurrent = PAGES.get(page) === name ? "page" : null;
}

/** Only a change is drawn, so that a screen reader announces it once.
 * @type {(status: Pick<Api["Status"], "locks">) => void} */
function showLocks({ locks = 0 }) {
  if (locks === activeLocks) return;
  activeLocks = locks;
  const text = `${counted(locks, "lock is", "locks are")} active. Matching calls are denied. `;
  fill(banner, locks > 0 && notice("deny", text, link("View locks", "locks")));
}

/** Keeps the count and the banner up to date. While the node does not respond, the count shows `?`
 * and the banner stays.
 * @type {(signal: AbortSignal) => Promise<void>} */
export async function pollStatus(signal) {
  for (; !signal.aborted; await new Promise((again) => setTimeout(again, AGAIN_MS))) {
    if (document.hidden) continue;
    centralApi("status", { locks: 0 }, { signal, inBackground: true }).then(showLocks, () => {});
    const first = address("approvals", { pending: true, limit: 1 });
    const page = await api(first, { signal, inBackground: true }).catch(() => undefined);
    if (!signal.aborted) fill(count, page ? !!page.total && number(page.total) : "?");
  }
}
