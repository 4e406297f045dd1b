// The destinations on the Settings page: SIEM exports, notifications and witnesses.

import { dialogButton, flags, refresh } from "./actions.js";
import { api, path } from "./api.js";
import { box, choice, field, foreign, line, prose } from "./dom.js";
import { badge, card, notice } from "./layout.js";
import { dataTable } from "./table.js";

/** Each type's label, and the fields that it takes.
 * @type {Record<string, [string, string[]]>} */
const TYPES = {
  splunk: ["Export to Splunk (HEC)", ["url", "credential", "format"]],
  syslog: ["Export to syslog over TLS", ["url", "certificate", "format"]],
  http: ["Export over HTTPS", ["url", "credential", "format"]],
  file: ["Export to a file on each node", ["format"]],
  slack: ["Notify in Slack", ["credential"]],
  teams: ["Notify in Teams", ["credential"]],
  webhook: ["Notify by webhook", ["url", "credential"]],
  witness: ["Send checkpoints to a witness", ["url", "key"]],
};

/** Only these can be tested. */
const NOTIFYING = ["slack", "teams", "webhook"];

/** @type {(mayChange: boolean) => Promise<Child>} */
export async function destinations(mayChange) {
  const all = await api("destinations");
  return card(
    "Exports and notifications",
    mayChange && dialogButton("Add destination", "", addDialog),
    dataTable(
      all,
      [
        ["Name", ({ name }) => name],
        ["Type", ({ settings }) => TYPES[settings.type][0]],
        ["URL", ({ settings }) => settings.url],
        ["Records waiting", ({ backlog }) => backlog],
        [
          "State",
          ({ error }) => error,
          ({ error }) =>
            error ? [badge("deny", "Failing"), " ", foreign(error)] : badge("neutral", "No errors"),
        ],
        ["", () => null, (one) => mayChange && box("bar", changeButtons(one))],
      ],
      "No destinations yet. A destination receives audit events, notifications or checkpoints.",
    ),
  );
}

/** @type {() => import("./actions.js").Dialog} */
function addDialog() {
  const fields = {
    url: field("URL", { name: "url" }),
    credential: field("Name of the stored credential", { name: "credential" }),
    certificate: field("Stored credential with a client certificate and its key (optional)", {
      name: "certificate",
    }),
    format: choice("Format", ["flat", "ocsf", "cef", "raw"], { name: "format" }),
    key: field("The witness's verifier key", { name: "key" }),
  };
  /** @type {(type: string) => void} */
  const reveal = (type) => {
    for (const [name, one] of Object.entries(fields)) one.hidden = !TYPES[type][1].includes(name);
  };
  /** @type {(values: Record<string, string>) => Record<string, string>} */
  const settings = (values) =>
    Object.fromEntries(
      ["type", ...TYPES[values.type][1]]
        .filter((name) => values[name])
        .map((name) => [name === "certificate" ? "credential" : name, values[name]]),
    );
  reveal("splunk");
  const labels = Object.fromEntries(Object.entries(TYPES).map(([type, [label]]) => [type, label]));
  return {
    label: "Save destination",
    fields: [
      field("Name", { name: "name", required: true }),
      choice(
        "Type",
        Object.keys(TYPES),
        {
          name: "type",
          onchange: ({ target }) => target instanceof HTMLSelectElement && reveal(target.value),
        },
        labels,
      ),
      Object.values(fields),
    ],
    words: (values) => ["destination", "add", values.name || "NAME", ...flags(settings(values))],
    run: async (values) => {
      const notifies = NOTIFYING.includes(values.type);
      const { type, url, credential, format, key } = settings(values);
      const body = {
        type: /** @type {Api["DestinationConfig"]["type"]} */ (type),
        url,
        credential,
        format: /** @type {Api["DestinationConfig"]["format"]} */ (format),
        key,
        console_url: notifies ? location.origin : undefined,
      };
      return api(path("destinations", values.name), { method: "PUT", body, revision: 0 }).then(() =>
        refresh("Destination added."),
      );
    },
  };
}

/** @type {(destination: Api["DestinationStatus"]) => Child} */
const changeButtons = ({ name, settings, revision }) => [
  NOTIFYING.includes(settings.type) &&
    dialogButton("Test", "", () => ({
      title: `Test ${name}`,
      label: "Send test",
      words: () => ["destination", "test", name],
      run: () =>
        api(path("destinations", name, "test"), { body: {} }).then(
          () => notice("allow", "The destination accepted the test."),
          // As a result, the failure also draws the destination's state again.
          (error) => notice("deny", prose(error.message)),
        ),
    })),
  dialogButton("Remove", "danger", () => ({
    title: `Remove ${name}?`,
    about: line("Nothing more is sent to it, including records that are still waiting."),
    label: "Remove destination",
    words: () => ["destination", "remove", name],
    run: () =>
      api(path("destinations", name), { method: "DELETE", revision }).then(() =>
        refresh("Destination removed."),
      ),
  })),
];
