// The Audit log page: search, verification and reports.

import { action, command, filters } from "./actions.js";
import { api, BASE, path, request } from "./api.js";
import { checkForm } from "./check.js";
import {
  address,
  choice,
  el,
  field,
  foreign,
  heading,
  line,
  link,
  number,
  save,
  section,
  table,
  time,
  verdict,
} from "./dom.js";
import { callFacts, fetchRecord } from "./record.js";

const KINDS = ["", "intent", "outcome", "admin", "approval", "access", "manifest", "node"];
const SEARCHED = ["Grant", "Owner", "Server", "Tool", "Rule", "Call"];

/** @type {Page} */
export async function page({ query, signal }) {
  if (query.record) return oneRecord(await fetchRecord(query.record));
  const { before, day = "", ...wanted } = query;
  const since = day && Date.parse(day) * 1000;
  /** @type {[Api["Status"], {records: Fields[], before: number | null}]} */
  const [status, found] = await Promise.all([
    api("status"),
    api(
      address("audit/pages", {
        ...wanted,
        before,
        since,
        until: since && since + 864e8,
        limit: 25,
      }),
    ),
  ]);
  const rows = found.records.map((one) => [
    link(number(one.index), "audit-log", { record: one.index }),
    time(one.t),
    one.k,
    foreign(one.label ?? one.actor ?? one.person ?? one.grant),
    foreign(
      [one.tool ?? one.method, one.action, one.name, one.event, one.decision, one.cause]
        .filter(Boolean)
        .join(" "),
    ),
    (one.verdict ?? one.status) && verdict(one.verdict ?? one.status),
  ]);
  const search = filters(
    "audit-log",
    "Search records",
    SEARCHED.map((label) =>
      field(label, {
        name: label.toLowerCase(),
        value: wanted[label.toLowerCase()] ?? "",
        size: 10,
      }),
    ),
    choice("Kind", KINDS, { name: "kind", value: wanted.kind ?? "" }),
    field("Day (UTC)", { name: "day", type: "date", value: day }),
  );
  return [
    heading(
      `The audit log has ${number(status.records)} records, ${number(status.signed)} of them signed`,
    ),
    section(
      "Verify the audit log",
      line("Your browser reads the log files and checks their hashes and signatures."),
      checkForm("/console/verify.js", filesAtNode, signal),
      command("audit", "verify", "DIR", "--trust", "FILE", "--known", "CHECKPOINT"),
      line(
        "This page is served by the node that you are verifying. You can download the verifier as one HTML file, review its code, and run it offline.",
      ),
      action({ label: "Download verifier", run: saveCheck }),
    ),
    section(
      "Records",
      search,
      table(["Record", "Time", "Kind", "Actor", "Details", "Result"], rows),
      !rows.length &&
        line(
          found.before ? `No matches back to record ${number(found.before)}.` : "No records match.",
        ),
      !!found.before && link("Older records", "audit-log", { ...query, before: found.before }),
      command(
        "audit",
        "search",
        ...Object.entries({ ...wanted, since: day, until: day }).map(
          ([flag, value]) => value && `--${flag}=${value}`,
        ),
      ),
    ),
    section(
      "Report",
      report(),
      line(
        "To export the audit log together with its report: ",
        command("audit", "export", "DIR", "OUT"),
      ),
    ),
  ];
}

/** @type {() => Promise<CheckJob>} */
async function filesAtNode() {
  /** @type {Api["BookFiles"]} */
  const { files, trust } = await api("audit/log");
  const source = new Blob([trust]);
  return {
    files: files.map(({ path, size, text }) => ({
      path,
      size,
      source: text ? new Blob([text]) : `${BASE}audit/log/${path}`,
    })),
    trust: { path: "trust.policy", size: source.size, source },
  };
}

/** The same file that `make verifier` builds.
 * @type {() => Promise<Child>} */
async function saveCheck() {
  /** @type {(name: string) => Promise<string>} */
  const read = async (name) => (await fetch(`/console/${name}`)).text();
  const parts = (await read("verify.template")).split(/^@include (.+)\n/m);
  const filled = parts.map(async (part, at) =>
    at % 2 ? (await read(part)).replace(/^import .*\n/gm, "") : part,
  );
  save("verify.html", (await Promise.all(filled)).join(""));
  return "Downloaded as verify.html.";
}

/** @type {() => Child} */
const report = () =>
  action({
    label: "Download report",
    fields: [
      field("Grant", { name: "grant" }),
      field("From", { name: "from", type: "date" }),
      field("To", { name: "to", type: "date" }),
      choice("Format", ["html", "csv", "json"], { name: "format" }),
    ],
    words: (values) => [
      "audit",
      "report",
      "DIR",
      ...Object.entries(values).map(([flag, value]) => value && `--${flag}=${value}`),
    ],
    run: async (values) => {
      // A download cannot ask for a sign-in.
      await api("me");
      el("a", { href: address(`${BASE}audit/report`, values), download: "" }).click();
      return "The download starts when the node has verified the audit log.";
    },
  });

/** @type {(record: Fields) => Child[]} */
function oneRecord(record) {
  const { index, k: kind, call, rule } = record;
  const proof = action({
    label: "Download proof",
    words: () => ["audit", "prove", "DIR", `--index=${index}`],
    run: async () => {
      save(`record-${index}.proof`, await (await request(path("audit", "proofs", index))).text());
      return "Proof downloaded.";
    },
  });
  return [
    heading(`Record ${number(index)}: ${kind}`),
    kind === "intent" &&
      section(
        "Call",
        callFacts(record),
        rule && link("View rule", "denied", { rule, record: index }),
      ),
    section(
      "Record",
      el("pre", {}, JSON.stringify(record, null, 2)),
      call && link("All records of this call", "audit-log", { call }),
      proof,
    ),
  ];
}
