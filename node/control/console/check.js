// The form that lets the browser check a book, in the console and in verify.html.

import { box, button, el, facts, field, fill, line, number, problem } from "./dom.js";

/** @type {Record<string, [string, string]>} */
const VERDICTS = {
  valid: ["allow", "✓ valid: nothing was changed."],
  exceptions: ["allow", "✓ exceptions: nothing that is signed was changed, but read the list."],
  tampered: ["deny", "✕ tampered: the book is not what was written. Keep this copy."],
  diverged: ["deny", "✕ diverged: the book does not go on from your checkpoint. Keep both."],
  incomplete: ["unsure", "◆ incomplete: nothing wrong was found, but signatures are missing."],
  unreadable: ["unsure", "◆ unreadable: the check could not be made."],
};
/** @type {Record<string, string>} */
const HINTS = {
  browser: "This browser cannot do the check. Use a newer one.",
  read: "Choose the folder that holds seg, or a node's directory.",
  other_log: "The trust file is that of another book.",
  outdated_trust: "The nodes have changed since your trust file was made. Ask for the present one.",
  unsupported: "A newer program wrote this book. Use its verifier.",
};
/** A page may make the policy once. It gives one address, whatever it is asked.
 * @type {string | undefined} */
let workerAddress;

/** @type {(source: File, path?: string) => LogFile} */
const logFile = (source, path = source.name) => ({ path, size: source.size, source });

/** A chosen folder is a book, or holds one as `log`.
 * @type {(chosen: File[]) => {files: LogFile[], trust?: LogFile}} */
function filesOnDisk(chosen) {
  const all = chosen.map((file) => logFile(file, file.webkitRelativePath.replace(/^[^/]*\//, "")));
  const folder = all.some(({ path }) => path.startsWith("seg/")) ? "" : "log/";
  const files = all
    .filter(({ path }) => path.startsWith(folder))
    .map((file) => ({ ...file, path: file.path.slice(folder.length) }));
  return { files, trust: all.find(({ path }) => path === "trust.policy") };
}

/** @type {(report: CheckReport, job: CheckJob, isOwnTrust: boolean) => Child} */
function shownReport({ verdict, finding, summary }, { trust, known }, isOwnTrust) {
  const [kind, sentence] = VERDICTS[verdict];
  const { members = 0, records = 0 } = summary?.passed ?? {};
  return [
    el("strong", { className: kind }, sentence),
    finding &&
      facts({
        Check: finding.check,
        File: finding.file,
        Frame: finding.frame?.toString(),
        Record: finding.record?.toString(),
        Cause: finding.detail,
        "What to do": HINTS[finding.check],
      }),
    summary &&
      facts({
        Book: summary.origin,
        Checkpoint: `${number(summary.size)} records, root ${summary.root}`,
        Signers: summary.isSingleSigner ? "a single signer" : summary.signers.join(", "),
        "Trust file": `${trust.path}, ${isOwnTrust ? "from your disk" : "which came with the book, and so proves nothing to a stranger"}`,
        "Your checkpoint": known
          ? "agrees"
          : "none was given, so whoever has the keys could have written all of it anew",
        "Passed over":
          members + records > 0 && `${members} members and ${records} records of a newer program`,
        ...Object.fromEntries(summary.exceptions.map(([what, count]) => [what, number(count)])),
      }),
  ];
}

/** Without `atNode` a folder must be chosen.
 * @type {(script: string, atNode?: () => Promise<CheckJob>, signal?: AbortSignal) => Node} */
export function checkForm(script, atNode, signal) {
  const [bar, far] = [el("progress", { ariaLabel: "Records checked", hidden: true }), line()];
  const said = el("div", { role: "status", className: "stack" });
  /** @type {Worker | undefined} */
  let worker;
  /** @type {(...children: Child[]) => void} */
  const end = (...children) => {
    worker?.terminate();
    stop.hidden = true;
    fill(far);
    fill(said, children);
  };
  const stop = Object.assign(
    button("Stop", () => end("The check was stopped.")),
    { hidden: true },
  );
  const form = el(
    "form",
    {},
    box(
      "bar",
      field(atNode ? "A copy on your disk, or else the node's book" : "The book's folder", {
        type: "file",
        webkitdirectory: true,
        required: !atNode,
      }),
      field("Your trust file", { type: "file" }),
      field("A checkpoint that you kept", { type: "file" }),
      el("button", { type: "submit" }, "Check the book"),
      stop,
    ),
    bar,
    far,
    said,
  );
  const start = async () => {
    const [folder, [own], [kept]] = Array.from(form.querySelectorAll("input"), ({ files }) => [
      ...(files ?? []),
    ]);
    const found = atNode && !folder.length ? await atNode() : filesOnDisk(folder);
    const trust = own ? logFile(own) : found.trust;
    if (!trust) throw new Error("Choose a trust file: it says whose signatures count.");
    const job = { files: found.files, trust, known: kept && logFile(kept) };
    end();
    workerAddress ??=
      globalThis.trustedTypes
        ?.createPolicy("verifier", { createScriptURL: () => script })
        .createScriptURL("") ?? script;
    worker = new Worker(workerAddress);
    worker.onerror = () => end(problem(HINTS.browser));
    /** @type {(event: MessageEvent<CheckProgress | CheckReport>) => void} */
    worker.onmessage = ({ data }) => {
      if ("verdict" in data) {
        [bar.className] = VERDICTS[data.verdict];
        return end(shownReport(data, job, !!own));
      }
      Object.assign(bar, {
        max: Math.max(1, data.total - data.first),
        value: data.records - data.first,
      });
      fill(
        far,
        `${number(data.records)} of ${number(data.total)} records, nothing wrong so far.`,
        data.records > (data.kept ?? Infinity) && " Your checkpoint agrees.",
      );
    };
    worker.postMessage(job);
    Object.assign(bar, { hidden: false, value: 0, className: "" });
    stop.hidden = false;
  };
  form.onsubmit = (event) => {
    event.preventDefault();
    start().catch((error) => end(problem(error)));
  };
  signal?.addEventListener("abort", () => end());
  return form;
}
