// The sandbox options of a stdio server: their fields in the form, and their lines on its page.

import { box, choice, lines, textField } from "./dom.js";

const NETWORK = {
  unlimited: "No limit",
  none: "No network",
  hosts: "Only the listed hosts",
  observe: "Any host, and record each one",
};
const READING = {
  unlimited: "No limit",
  listed: "Only the listed directories",
};
const HOME = {
  shared: "Shared, unless credentials are personal",
  separate: "One for each user",
};

/** @type {(limit: Api["StdioSandbox"]["network"]) => string[]} */
const items = (limit) => (Array.isArray(limit) ? limit : []);

/** @type {(sandbox?: Api["StdioSandbox"]) => keyof NETWORK} */
function networkMode({ network, observe } = {}) {
  if (observe) return "observe";
  if (!network) return "unlimited";
  return items(network).length ? "hosts" : "none";
}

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

/** @type {(sandbox?: Api["StdioSandbox"]) => Child} */
export const sandboxFields = (sandbox = {}) => [
  revealing(
    "Network access",
    NETWORK,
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
    READING,
    { name: "reading", value: sandbox.reads ? "listed" : "unlimited" },
    ["listed"],
    textField("Readable directories, one to a line", {
      name: "reads",
      value: items(sandbox.reads).join("\n"),
    }),
    box("faint", "The server can also read its own code, its home and the system's libraries."),
  ),
  choice(
    "Home directory",
    Object.keys(HOME),
    { name: "home", value: sandbox.home_per_user ? "separate" : "shared" },
    HOME,
  ),
];

/** The options that the form's values set. A list that is left empty allows nothing.
 * @type {(values: Record<string, string>) => Api["StdioSandbox"]} */
export function sandboxOf({ network, reading, home, ...texts }) {
  const observe = network === "observe";
  const hasHosts = observe || network === "hosts";
  const hosts = hasHosts ? lines(texts.hosts) : [];
  return {
    network: network === "unlimited" || (observe && !hosts.length) ? undefined : hosts,
    observe,
    private_networks: network === "unlimited" ? [] : lines(texts.private_networks),
    reads: reading === "listed" ? lines(texts.reads) : undefined,
    home_per_user: home === "separate",
  };
}

/** @type {(sandbox?: Api["StdioSandbox"]) => Record<string, string[]>} */
function flagValues({ network, observe, private_networks = [], reads, home_per_user } = {}) {
  /** @type {(limit: typeof network) => string[]} */
  const values = (limit) => (limit && !items(limit).length ? ["none"] : items(limit));
  return {
    network: [...values(network), ...(observe ? ["observe"] : [])],
    "private-network": private_networks,
    read: values(reads),
    "home-per-user": home_per_user ? [""] : [],
  };
}

/** The flags that change the options from `before` to `after`.
 * @type {(after: Api["StdioSandbox"], before?: Api["StdioSandbox"]) => string[]} */
export const sandboxWords = (after, before) =>
  Object.entries(flagValues(after)).flatMap(([flag, values]) =>
    !values.length && flagValues(before)[flag].length
      ? [`--without=${flag}`]
      : values.map((value) => (value ? `--${flag}=${value}` : `--${flag}`)),
  );

/** @type {(server: Api["Server"]) => Record<string, Child>} */
export function sandboxFacts({ program: stdio, sandbox = {}, separate_homes }) {
  if (!stdio) return {};
  /** @type {(limit: Api["StdioSandbox"]["network"]) => Child} */
  const list = (limit) => items(limit).map((one) => box("", one));
  return {
    "Network access": NETWORK[networkMode(sandbox)],
    Hosts: list(sandbox.network),
    "Private networks": list(sandbox.private_networks),
    "Readable directories": sandbox.reads
      ? [list(sandbox.reads), box("faint", "Its own code, its home and the system's libraries")]
      : READING.unlimited,
    "Writable directories": list(stdio.writes),
    "Home directory": separate_homes ? HOME.separate : "Shared by all users",
  };
}
