// The audit log's Verify tab: verification in the browser, the offline verifier, and reports.

import { action, command } from "./actions.js";
import { api, BASE } from "./api.js";
import { auditTitle } from "./audit-tabs.js";
import { checkForm } from "./check.js";
import { address, box, choice, details, el, field, line, number, save, section } from "./dom.js";

/** @type {Page} */
export async function page({ signal }) {
  const { records, signed } = await api("status");
  return [
    ...auditTitle(
      "Verify",
      `The audit log has ${number(records)} records, ${number(signed)} of them signed.`,
    ),
    section(
      "Verify the audit log",
      line("Your browser reads the log files and checks their hashes and signatures."),
      checkForm("/console/verify.js", filesAtNode, signal),
      details(
        "CLI command",
        command("audit", "verify", "DIR", "--trust", "FILE", "--known", "CHECKPOINT"),
      ),
    ),
    box(
      "columns",
      section(
        "Offline verifier",
        line(
          "This page is served by the node that you are verifying. You can download the verifier as one HTML file, review its code, and run it offline.",
        ),
        action({ label: "Download verifier", run: saveCheck }),
      ),
      section("Report", report()),
    ),
  ];
}

/** @type {() => Promise<CheckJob>} */
async function filesAtNode() {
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
      field("From (UTC)", { name: "from", type: "date" }),
      field("To (UTC)", { name: "to", type: "date" }),
      choice("Format", ["html", "csv", "json"], { name: "format" }),
    ],
    words: (values) => [
      "audit",
      "report",
      "DIR",
      ...Object.entries(values).map(([flag, value]) => value && `--${flag}=${value}`),
    ],
    run: async (values) => {
      // A download can neither show the node's error nor ask for a sign-in.
      if (values.to && values.from > values.to) throw new Error("From must not be after To.");
      await api("me");
      el("a", { href: address(`${BASE}audit/report`, values), download: "" }).click();
      return "The download starts when the node has verified the audit log.";
    },
  });
