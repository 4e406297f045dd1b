// The Settings page: two-person approval, payload capture, retention, backups, destinations
// and the audit log's key.

import { allManaged, command, dialogButton, flags, pending, refresh } from "./actions.js";
import { api, may, path, request, revisionOf } from "./api.js";
import { checks } from "./checks.js";
import { destinations } from "./destinations.js";
import {
  box,
  checkbox,
  choice,
  counted,
  facts,
  field,
  fill,
  foreign,
  line,
  number,
  time,
} from "./dom.js";
import { issuers } from "./issuers.js";
import { badge, card, later, notice, title } from "./layout.js";
import { dataTable } from "./table.js";

const DAY_SECONDS = 86_400;
const TWO_PERSON = {
  never: "No change needs approval",
  everything: "All changes need approval, unless they only take access away",
};
/** @type {Record<string, string>} */
const CAPTURE = { none: "Nothing", arguments: "Arguments", all: "Arguments and results" };

/** @type {Page} */
export async function page({ me }) {
  const mayChange = may(me, "administer");
  const [first, second, third, ...rest] = await Promise.all(
    [twoPerson, capture, retention, destinations, issuers, checks, logKey].map((part) =>
      part(mayChange),
    ),
  );
  return [
    title("Settings", "These settings apply to the whole cluster."),
    await allManaged({
      two_person: "two-person approval",
      capture: "payload capture",
      retention: "retention",
      destination: "destination NAME",
      issuer: "issuer NAME",
      check: "check NAME",
    }),
    box("columns", first, second, third, card("Backups", null, later(api("health").then(backups)))),
    rest,
  ];
}

/** @type {(mayChange: boolean) => Promise<Child>} */
async function twoPerson(mayChange) {
  const { setting, approvers, glass_broken, reason } = await api("second-person");
  const change = dialogButton("Change", "", () => ({
    title: "Two-person approval",
    label: "Save setting",
    fields: choice(
      "Mode",
      Object.keys(TWO_PERSON),
      { name: "setting", value: setting },
      TWO_PERSON,
    ),
    words: (values) => ["two-person", values.setting],
    run: async (values) => {
      const body = { setting: /** @type {Api["SecondPersonNew"]["setting"]} */ (values.setting) };
      const saved = await api("second-person", { method: "PUT", body });
      return saved.request ? pending(saved.request) : refresh("Setting saved.");
    },
  }));
  return card(
    "Two-person approval",
    mayChange && change,
    facts({
      Mode:
        setting === "never" || setting === "everything"
          ? TWO_PERSON[setting]
          : "Policy changes need approval, until all nodes are upgraded",
      "Users who can approve": number(approvers),
      "Last break-glass": glass_broken && [time(glass_broken), ": ", foreign(reason)],
    }),
    approvers < 2 &&
      notice("neutral", "It needs at least two users with the approver or administrator role."),
  );
}

/** A shorter period must be confirmed.
 * @type {(days: string) => Child} */
function daysField(days) {
  const confirm = box("");
  /** @type {(event: Event) => void} */
  const oninput = ({ target }) => {
    const typed = target instanceof HTMLInputElement ? target.value : days;
    const text = `Permanently delete all payloads older than ${counted(+typed, "day")}`;
    fill(confirm, +typed < +days && checkbox(text, { required: true }));
  };
  const properties = { name: "days", type: "number", min: "0", step: "any", required: true };
  return [field("Days to keep payloads", { ...properties, value: days, oninput }), confirm];
}

/** @type {(mayChange: boolean) => Promise<Child>} */
async function capture(mayChange) {
  const { level, limit_bytes, retention_seconds, revision } = await api("audit/capture");
  const days = `${+(retention_seconds / DAY_SECONDS).toFixed(3)}`;
  const change = dialogButton("Change", "", () => ({
    title: "Payload capture",
    label: "Save setting",
    fields: [
      choice("Capture", Object.keys(CAPTURE), { name: "level", value: level }, CAPTURE),
      daysField(days),
    ],
    words: (values) => [
      "audit",
      "capture",
      values.level,
      `--retention=${values.days}d`,
      +values.days < +days && "--yes",
    ],
    run: (values) => {
      const body = {
        level: values.level,
        retention_seconds: values.days === days ? null : Math.round(+values.days * DAY_SECONDS),
      };
      return api("audit/capture", { method: "PUT", body, revision }).then(() =>
        refresh("Setting saved."),
      );
    },
  }));
  return card(
    "Payload capture",
    mayChange && change,
    facts({
      Captured: CAPTURE[level],
      "Kept for": counted(+days, "day"),
      "Size limit": counted(limit_bytes, "byte"),
    }),
    box("faint", "Payloads are encrypted. Only auditors can read them."),
  );
}

/** @type {(mayChange: boolean) => Promise<Child>} */
async function retention(mayChange) {
  const [kept, held] = await Promise.all([request("audit/retention"), request("audit/holds")]);
  /** @type {[Api["RetentionSetting"], Api["HoldConfig"][]]} */
  const [setting, holds] = await Promise.all([kept.json(), held.json()]);
  const change = dialogButton("Change", "", () => ({
    title: "Audit log retention",
    about: notice("unsure", "Older records are pruned daily, and cannot be restored."),
    label: "Save retention",
    danger: true,
    fields: field("Keep records for, such as 365d or forever", {
      name: "retention",
      value: setting.retention,
      required: true,
    }),
    words: (values) => ["audit", "retention", values.retention],
    run: async ({ retention }) => {
      const revision = revisionOf(kept);
      await api("audit/retention", { method: "PUT", body: { retention }, revision });
      return refresh("Setting saved.");
    },
  }));
  const place = dialogButton("Add legal hold", "", () => ({
    about: line("A legal hold stops pruning and erasure."),
    label: "Place hold",
    fields: [
      field("Name", { name: "name", required: true }),
      field("Reason", { name: "reason", required: true }),
      field("User (empty for all users)", { name: "user" }),
    ],
    words: ({ name, ...rest }) => ["audit", "hold", "add", name || "NAME", ...flags(rest)],
    run: ({ name, reason, user }) =>
      api("audit/holds", { body: { name, reason, users: user ? [user] : [] } }).then(() =>
        refresh("Hold placed."),
      ),
  }));
  /** @type {(hold: Api["HoldConfig"]) => Child} */
  const release = ({ name }) =>
    dialogButton("Release", "danger", () => ({
      title: `Release ${name}?`,
      about: line("The records that it covers can be pruned and erased again."),
      label: "Release hold",
      words: () => ["audit", "hold", "remove", name],
      run: async () => {
        await api(path("audit", "holds", name), { method: "DELETE", revision: revisionOf(held) });
        return refresh("Hold released.");
      },
    }));
  return card(
    "Retention",
    mayChange && [place, change],
    facts({ "Records are kept": setting.retention }),
    holds.length > 0 &&
      dataTable(
        holds,
        [
          ["Legal hold", ({ name }) => name],
          ["Users", ({ users }) => users?.join(", ") || "All"],
          [
            "Period",
            ({ from_us }) => from_us,
            ({ from_us, until_us }) =>
              from_us || until_us
                ? [time(from_us) ?? "The start", " to ", time(until_us) ?? "any time"]
                : "All",
          ],
          ["Reason", ({ reason }) => reason],
          ["", () => null, (hold) => mayChange && release(hold)],
        ],
        null,
      ),
  );
}

/** @type {(mayChange: boolean) => Promise<Child>} */
async function logKey(mayChange) {
  const { key, plugin_key, changes } = await api("log-key");
  const rotate = dialogButton("Rotate key", "", () => ({
    title: "Rotate the audit log's key",
    about: line("Auditors keep their trust files, unless the key is lost or has leaked."),
    label: "Rotate key",
    fields: [
      field(`Name of the new key in the HSM or KMS${plugin_key ? "" : " (empty for a key file)"}`, {
        name: "name",
        required: !!plugin_key,
      }),
      checkbox("The current key is lost or has leaked", { name: "leaked" }),
    ],
    words: ({ name, leaked }) => [
      "log-key",
      "rotate",
      name && `--plugin-key=${name}`,
      leaked && "--leaked",
    ],
    run: ({ name, leaked }) =>
      api("log-key/rotate", { body: { plugin_key: name || null, leaked: !!leaked } }).then(() =>
        refresh(leaked ? "Key rotated. Give auditors the new trust file." : "Key rotated."),
      ),
  }));
  const last = changes.at(-1);
  return card(
    "Audit log key",
    mayChange && rotate,
    facts({
      "Key ID": key.split("+")[1],
      "Held in": plugin_key ? ["The HSM or KMS, as ", foreign(plugin_key)] : "A file on each node",
      "Last rotation": last ? [time(last.time), " by ", foreign(last.actor)] : "Never",
    }),
  );
}

/** @type {(archive: Api["ArchiveHealth"]) => Child} */
const archiveState = ({ complete_at, failing }) => [
  time(complete_at) ?? badge("unsure", "No complete upload yet"),
  failing && [" ", badge("unsure", "The last upload failed")],
];

/** @type {(health: Api["ClusterHealth"]) => Child} */
const backups = ({ last_backup, archive }) => [
  facts({
    "Last backup": time(last_backup) ?? badge("unsure", "None recorded"),
    "Archive complete as of": archive ? archiveState(archive) : "No archive is set up",
    "Records not archived": archive?.backlog?.toLocaleString("en"),
  }),
  box(
    "faint",
    "A backup is written and verified on the machine that keeps it. Schedule this command there, with a token of the backup role:",
  ),
  command("backup", "create", "/backups/tollbook"),
];
