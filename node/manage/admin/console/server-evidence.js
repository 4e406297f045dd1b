// The versions that a server has run, and the recent connections of a stdio server.

import { api } from "./api.js";
import { address, box, foreign, line, link, section, time } from "./dom.js";
import { badge, later } from "./layout.js";
import { dataTable } from "./table.js";

const CONNECTION_ROWS = 50;
const SHORT_VERSIONS = 3;
const SHORT_VERSION_CHARS = 32;
const RESULTS = new Map([
  ["observed", "Observed"],
  ["not_listed", "Denied: not listed"],
  ["private_address", "Denied: private address"],
  ["own_address", "Denied: address of the node"],
  ["too_many", "Denied: too many"],
]);

/** The versions of each server, by its ID.
 * @type {() => Promise<Map<string, Api["SoftwareVersion"][]>>} */
export async function fetchVersions() {
  const all = await api("inventory");
  return new Map(all.map(({ id, versions }) => [id, versions]));
}

/** The current version numbers. A package's version is preferred to the reported one.
 * @type {(versions?: Api["SoftwareVersion"][]) => string} */
export function currentVersions(versions = []) {
  const numbers = versions
    .filter(({ current }) => current)
    .flatMap((one) => one.package?.version ?? one.reported_version ?? [])
    .map((text) =>
      text.length > SHORT_VERSION_CHARS ? `${text.slice(0, SHORT_VERSION_CHARS)}…` : text,
    );
  const distinct = [...new Set(numbers)];
  const more = distinct.length > SHORT_VERSIONS ? ", …" : "";
  return distinct.slice(0, SHORT_VERSIONS).join(", ") + more;
}

/** @type {(...words: (string | null | undefined)[]) => string} */
const joined = (...words) => words.filter(Boolean).join(" ");

/** @type {(server: Api["Server"], versions?: Api["SoftwareVersion"][]) => Child} */
export function versionsSection(server, versions = []) {
  /** @type {Column<Api["SoftwareVersion"]>[]} */
  const packageColumns = [
    ["Package", ({ package: it }) => (it ? joined(it.ecosystem, it.name, it.version) : "Unknown")],
    ["SHA-256", ({ package: it }) => it?.sha256.slice(0, 12)],
  ];
  return section(
    "Versions",
    dataTable(
      versions,
      [
        ["Reported by the server", (one) => joined(one.reported_name, one.reported_version)],
        ...(server.program ? packageColumns : []),
        [
          "Status",
          ({ current }) => (current ? "Current" : "Former"),
          ({ current }) => (current ? badge("neutral", "Current") : "Former"),
        ],
        ["First seen", ({ first_seen }) => first_seen, ({ first_seen }) => time(first_seen)],
        ["Node", ({ node }) => `${node}`],
      ],
      "The server has not reported a version.",
    ),
  );
}

/** Only a server with a network limit has connection records.
 * @type {(server: Api["Server"]) => Child} */
export const connectionsSection = (server) =>
  !!(server.sandbox?.network || server.sandbox?.observe) &&
  !sessionStorage.team &&
  section("Recent connections", later(connections(server)));

/** @type {(server: Api["Server"]) => Promise<Child>} */
async function connections({ id, name }) {
  const wanted = { kind: "connection", server: id };
  const { records, before } = await api(
    address("audit/pages", { ...wanted, limit: CONNECTION_ROWS }),
  );
  return [
    dataTable(
      /** @type {Fields[]} */ (records),
      [
        [
          "Time",
          ({ index }) => index,
          ({ index, t }) => link(time(t), "audit-log", { record: index }),
        ],
        ["Host", ({ host }) => host, ({ host }) => foreign(host) ?? "Further hosts"],
        ["Port", ({ port, host }) => `${port ?? (host ? "Lookup" : "")}`],
        [
          "Result",
          ({ reason }) => reason,
          ({ reason, decision }) =>
            badge(decision === "allow" ? "neutral" : "deny", RESULTS.get(reason) ?? reason),
        ],
        ["Count", ({ count }) => count],
        ["User", ({ owner, label, grant }) => owner ?? label ?? grant ?? "The gateway"],
      ],
      before ? "No connections among the newest audit records." : "No connections were recorded.",
    ),
    !!before &&
      line(link("Older connections", "audit-log", { view: "records", ...wanted, before })),
    box("faint", `For a summary and a list of hosts, run: tollbook server connections ${name}`),
  ];
}
