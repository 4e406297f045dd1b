// The sandbox options of a stdio server: their fields in the form, and their lines on its page.

import { box, checkbox, choice, field, lines, textField } from "./dom.js";

const NETWORK = {
  none: "No network",
  hosts: "Only the listed hosts",
  observe: "Public hosts, and record each one",
  any: "No limit, also this machine's other services",
};
const READING = {
  listed: "Only the listed directories",
  any: "No limit",
};
const HOME = {
  separate: "One for each user",
  shared: "Shared, unless credentials are personal",
};
const INHERITED = "No limit, as before the upgrade";

/** @type {(limit: Api["StdioSandbox"]["network"]) => string[]} */
const items = (limit) => (Array.isArray(limit) && !isAny(limit) ? limit : []);
/** @type {(limit: Api["StdioSandbox"]["network"]) => boolean} */
const isAny = (limit) => String(limit) === "any";

/** Each mode is empty if the server has not stated it.
 * @type {(sandbox?: Api["StdioSandbox"]) => keyof NETWORK | ""} */
function networkMode({ network, observe } = {}) {
  if (observe) return "observe";
  if (!network) return "";
  if (isAny(network)) return "any";
  return items(network).length ? "hosts" : "none";
}

/** @type {(sandbox: Api["StdioSandbox"]) => keyof READING | ""} */
function readingMode({ reads }) {
  if (!reads) return "";
  return isAny(reads) ? "any" : "listed";
}

/** @type {(sandbox: Api["StdioSandbox"]) => keyof HOME | ""} */
function homeMode({ home_per_user, shared_home }) {
  if (home_per_user) return "separate";
  return shared_home ? "shared" : "";
}

/** Adds the choice of leaving a mode unstated, if it is.
 * @type {(texts: Record<string, string>, mode: string, unstated: string) => Record<string, string>} */
const offered = (texts, mode, unstated) => (mode ? texts : { "": unstated, ...texts });

/** A choice, and the fields that only some of its values have.
 * @type {(label: string, texts: Record<string, string>, chosen: {name: string, value: string},
 *   withFields: string[], ...fields: Child[]) => Child} */
function revealing(label, texts, chosen, withFields, ...fields) {
  const more = box("fields", fields);
  more.hidden = !withFields.includes(chosen.value);
  /** @type {(event: Event) => void} */
  const onchange = ({ target }) => {
    if (target instanceof HTMLSelectElement) more.hidden = !withFields.includes(target.value);
  };
  return [choice(label, Object.keys(texts), { ...chosen, onchange }, texts), more];
}

/** @type {(server?: Api["Server"]) => Child} */
export function sandboxFields(server) {
  const isStored = !!server?.program;
  const sandbox = isStored ? (server.sandbox ?? {}) : { reads: [], home_per_user: true };
  const usual = "The server's usual hosts if they are known, or else public hosts";
  const homes = offered(HOME, homeMode(sandbox), "Shared, as before the upgrade");
  return [
    revealing(
      "Network access",
      offered(NETWORK, networkMode(sandbox), isStored ? INHERITED : usual),
      { name: "network", value: networkMode(sandbox) },
      ["hosts", "observe"],
      textField("Hosts, one to a line, as HOST, HOST:PORT or *.DOMAIN", {
        name: "hosts",
        value: items(sandbox.network).join("\n"),
      }),
    ),
    textField("Private networks for those hosts or a package mirror, one to a line", {
      name: "private_networks",
      placeholder: "10.0.0.0/8",
      value: items(sandbox.private_networks).join("\n"),
    }),
    revealing(
      "File access",
      offered(READING, readingMode(sandbox), INHERITED),
      { name: "reading", value: readingMode(sandbox) },
      ["listed"],
      textField("Readable directories, one to a line", {
        name: "reads",
        value: items(sandbox.reads).join("\n"),
      }),
      box("faint", "The server can also read its own code, its home and the system's libraries."),
    ),
    choice("Home directory", Object.keys(homes), { name: "home", value: homeMode(sandbox) }, homes),
    field("Working directory (optional)", { name: "directory", value: sandbox.directory ?? "" }),
    checkbox("Allow Unix sockets, as browsers and Docker's client need", {
      name: "unix_sockets",
      checked: !!sandbox.unix_sockets,
    }),
  ];
}

/** The options that the form's values set. A list that is left empty allows nothing.
 * @type {(values: Record<string, string>) => Api["StdioSandbox"]} */
export function sandboxOf({ network, reading, home, ...texts }) {
  const hosts = lines(texts.hosts);
  /** @type {Record<string, string[] | undefined>} */
  const networks = { none: [], hosts, observe: hosts.length ? hosts : undefined, any: ["any"] };
  /** @type {Record<string, string[] | undefined>} */
  const reads = { listed: lines(texts.reads), any: ["any"] };
  return {
    network: networks[network],
    observe: network === "observe",
    private_networks: network === "any" ? [] : lines(texts.private_networks),
    reads: reads[reading],
    home_per_user: home === "separate",
    shared_home: home === "shared",
    directory: texts.directory || undefined,
    unix_sockets: !!texts.unix_sockets,
  };
}

/** @type {(sandbox?: Api["StdioSandbox"]) => Record<string, string[]>} */
function flagValues(sandbox = {}) {
  /** @type {(limit: Api["StdioSandbox"]["network"]) => string[]} */
  const values = (limit) => (limit && !limit.length ? ["none"] : [limit ?? []].flat());
  return {
    network: [...values(sandbox.network), ...(sandbox.observe ? ["observe"] : [])],
    "private-network": sandbox.private_networks ?? [],
    read: values(sandbox.reads),
    "shared-home": sandbox.shared_home ? [""] : [],
    directory: sandbox.directory ? [sandbox.directory] : [],
    "unix-sockets": sandbox.unix_sockets ? [""] : [],
  };
}

/** The flags that change the options from `before` to `after`.
 * @type {(after: Api["StdioSandbox"], before?: Api["StdioSandbox"]) => string[]} */
export function sandboxWords(after, before) {
  const words = Object.entries(flagValues(after)).flatMap(([flag, values]) =>
    !values.length && flagValues(before)[flag].length
      ? [`--without=${flag}`]
      : values.map((value) => (value ? `--${flag}=${value}` : `--${flag}`)),
  );
  const separatesHomes = before && after.home_per_user && !homeMode(before);
  return separatesHomes ? [...words, "--home-per-user"] : words;
}

/** @type {(server: Api["Server"]) => Record<string, Child>} */
export function sandboxFacts({ program: stdio, sandbox = {}, separate_homes }) {
  if (!stdio) return {};
  /** @type {(limit: Api["StdioSandbox"]["network"]) => Child} */
  const list = (limit) => items(limit).map((one) => box("", one));
  const network = networkMode(sandbox);
  const reading = readingMode(sandbox);
  const code = box("faint", "Its own code, its home and the system's libraries");
  return {
    "Network access": network ? NETWORK[network] : INHERITED,
    Hosts: list(sandbox.network),
    "Private networks": list(sandbox.private_networks),
    "Readable directories": {
      "": INHERITED,
      any: READING.any,
      listed: [list(sandbox.reads), code],
    }[reading],
    "Working directory": sandbox.directory,
    "Unix sockets": sandbox.unix_sockets && "Allowed",
    "Writable directories": list(stdio.writes),
    "Home directory": separate_homes ? HOME.separate : "Shared by all users",
  };
}
