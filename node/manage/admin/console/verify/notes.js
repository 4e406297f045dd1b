// Parses and verifies keys, the trust file and signed checkpoints: FORMAT.md, 6 and 7.

/**
 * @typedef {{name: string, id: string, bytes: Uint8Array<ArrayBuffer>, text: string}} Key
 * @typedef {{count: number, members: string[]}} Group
 * @typedef {{epoch: number, former: Key, next: Key, isPlanned: boolean, since: number}} KeyChange
 * @typedef {object} Trust
 * @property {Key[]} logs
 * @property {Map<string, Key>} witnesses
 * @property {Map<string, Group>} groups
 * @property {string} quorum
 * @property {Map<string, KeyChange>} changes those that notes show, by origin and text
 * @property {Key[]} trusted `logs`, and the keys that planned changes lead to
 * @property {Key[]} connected `logs`, and all keys that changes connect to them
 * @typedef {object} Note
 * @property {string} file
 * @property {string} body
 * @property {string} origin
 * @property {number} size
 * @property {string} root
 * @property {{name: string, blob: Uint8Array<ArrayBuffer>}[]} lines
 * @property {boolean} isKept the auditor brought it along
 * @property {boolean} isSigned by a connected key
 * @property {string[]} logKeys the connected keys that have signed and are not retired
 * @property {boolean} counts its signers meet the quorum
 * @property {string[]} signers
 */

const [LOG_KEY, WITNESS_KEY] = [1, 4];
const NAME = String.raw`[^\p{White_Space}\p{Cc}+]+`;
const NOTE = new RegExp(
  `^((${NAME})\n(0|[1-9][0-9]*)\n(.{44})\n)\n((?:— ${NAME} \\S+\n){1,64})$`,
  "u",
);
const BLANKS = " \t\r\n\xa0\ufeff";
const PRIME = 2n ** 255n - 19n;
const ORDER = 2n ** 252n + 27742317777372353535851937790883648493n;
const DECODER = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/** Empty if it is not UTF-8.
 * @type {(bytes: Uint8Array) => string} */
function decoded(bytes) {
  try {
    return DECODER.decode(bytes);
  } catch {
    return "";
  }
}

/** A trust file or a note as it was written, however it was saved since: FORMAT.md, 7.
 * @type {(from: LogFile, limit: number) => Promise<Uint8Array>} */
async function readLines(from, limit) {
  must(from.size <= 4 * limit, "read", "unreadable", from.path);
  const bytes = await readBytes(from, 0, from.size);
  const encoding = { fffe: "utf-16le", feff: "utf-16be" }[hex(bytes.subarray(0, 2))] ?? "utf-8";
  const text = new TextDecoder(encoding).decode(bytes);
  const lines = trimmed(text)
    .split(text.includes("\n") ? "\n" : "\r")
    .map((line) => trimmed(line).replaceAll("\xa0", " "));
  return utf8(`${lines.join("\n")}\n`);
}

/** @type {(text: string) => string} */
function trimmed(text) {
  let [from, to] = [0, text.length];
  while (from < to && BLANKS.includes(text[from])) from += 1;
  while (from < to && BLANKS.includes(text[to - 1])) to -= 1;
  return text.slice(from, to);
}

/** Empty unless it is the one spelling of its bytes.
 * @type {(text: string) => Uint8Array<ArrayBuffer>} */
function fromBase64(text) {
  try {
    return Uint8Array.from(btoa(atob(text)) === text ? atob(text) : "", (c) => c.charCodeAt(0));
  } catch {
    return new Uint8Array();
  }
}

/** @type {(bytes: Uint8Array) => bigint} */
const littleEndian = (bytes) => BigInt(`0x${hex(bytes.toReversed())}`);
/** @type {(point: Uint8Array) => bigint} */
const ySquared = (point) => (littleEndian(point) % 2n ** 255n) ** 2n % PRIME;

/** Browsers accept such keys, under which one signature fits every message. The orders 1, 2 and 4
 * have y² = 1 or 0. Order 8 has x² = -y², so that the curve's equation is d·y⁴ + 2·y² = 1.
 * @type {(point: Uint8Array) => boolean} */
function hasSmallOrder(point) {
  const y2 = ySquared(point);
  return y2 <= 1n || (121666n * (2n * y2 - 1n) - 121665n * y2 * y2) % PRIME === 0n;
}

/** Whether x² = (y² - 1) / (d·y² + 1) has a root, by Euler's criterion.
 * @type {(point: Uint8Array) => boolean} */
function isOnCurve(point) {
  const y2 = ySquared(point);
  const base = (y2 - 1n) * (121666n + 121665n * (PRIME - y2)) * 121666n;
  let power = 1n;
  for (const bit of (PRIME / 2n).toString(2)) power = (power * power * (+bit ? base : 1n)) % PRIME;
  return power === 1n;
}

/** @type {(text: string, type: number) => Key | undefined} */
function readKey(text, type) {
  const [, name, id, rest = ""] =
    text.match(new RegExp(`^(${NAME})\\+(\\w{8})\\+(.+)$`, "u")) ?? [];
  const blob = fromBase64(rest);
  const bytes = blob.slice(1);
  if (blob[0] !== type || bytes.length !== 32 || hasSmallOrder(bytes) || !isOnCurve(bytes)) return;
  if (hex(sha256(utf8(`${name}\n`), blob)).startsWith(id)) return { name, id, bytes, text };
}

/** @type {(bytes: Uint8Array, file: string) => Trust} */
function readTrust(bytes, file) {
  /** @type {Trust} */
  const trust = {
    logs: [],
    witnesses: new Map(),
    groups: new Map(),
    quorum: "",
    changes: new Map(),
    trusted: [],
    connected: [],
  };
  const { logs, witnesses, groups } = trust;
  trust.trusted = trust.connected = logs;
  const ungrouped = new Set();
  let place = "the trust file is larger than 256 KiB";
  /** @type {(holds: unknown) => asserts holds} */
  const need = (holds) => {
    if (holds) return;
    const stop = new Stop("trust", "unreadable", file);
    stop.finding.detail = place;
    throw stop;
  };
  need(bytes.length <= 2 ** 18);
  for (const [at, line] of decoded(bytes).split("\n").entries()) {
    place = `line ${at + 1} has a control character`;
    need(!/[^\t -~\x80-\uffff]/.test(line));
    place = `line ${at + 1} is not a valid log, witness, group or quorum line`;
    const [word = "#", name = "", third = "", ...members] = line.match(/[^ \t]+/g) ?? [];
    const isNamed = name === "none" || witnesses.has(name) || groups.has(name);
    if (word === "log") {
      const key = readKey(name, LOG_KEY);
      need(key && !members.length && !logs.some((other) => beginsWith(other.bytes, key.bytes)));
      logs.push(key);
    } else if (word === "witness") {
      const key = readKey(third, WITNESS_KEY);
      need(key && members.length < 2 && !isNamed);
      need(![...witnesses.values()].some((other) => beginsWith(other.bytes, key.bytes)));
      witnesses.set(name, key);
      ungrouped.add(name);
    } else if (word === "group") {
      need(/^(all|any|\d+)$/.test(third) && !isNamed);
      const count = { all: members.length, any: 1 }[third] ?? Number(third);
      need(count > 0 && count <= members.length && members.every((one) => ungrouped.delete(one)));
      groups.set(name, { count, members });
      ungrouped.add(name);
    } else if (!word.startsWith("#")) {
      need(word === "quorum" && isNamed && !third && !trust.quorum);
      trust.quorum = name;
    }
    need(Math.max(logs.length, witnesses.size, groups.size) <= 64);
  }
  place = "the trust file needs a log line and a quorum line";
  need(logs.length && trust.quorum);
  return trust;
}

/** @type {(key: Key, signature: Uint8Array<ArrayBuffer>, text: string) => Promise<boolean>} */
async function verifies(key, signature, text) {
  const imported = await crypto.subtle.importKey("raw", key.bytes, "Ed25519", false, ["verify"]);
  return (
    signature.length === 64 &&
    !hasSmallOrder(signature.subarray(0, 32)) &&
    littleEndian(signature.subarray(32)) < ORDER &&
    crypto.subtle.verify("Ed25519", imported, signature, utf8(text))
  );
}

/** A key change whose signatures verify: FORMAT.md, 6.
 * @type {(origin: string, text: string, since: number) => Promise<KeyChange | undefined>} */
async function readKeyChange(origin, text, since) {
  const bytes = fromBase64(text);
  const [former, next] = [4, 36].map((at) => {
    const blob = Uint8Array.of(LOG_KEY, ...bytes.subarray(at, at + 32));
    const id = hex(sha256(utf8(`${origin}\n`), blob)).slice(0, 8);
    return readKey(`${origin}+${id}+${btoa(String.fromCharCode(...blob))}`, LOG_KEY);
  });
  if (!former || !next || former.text === next.text) return;
  const [epoch, isPlanned] = [new DataView(bytes.buffer).getUint32(0), bytes.length > 132];
  const statement = `tollbook key change v1\n${origin}\n${epoch}\n${former.text}\n${next.text}\n`;
  if (!(await verifies(next, bytes.subarray(68, 132), statement))) return;
  if (isPlanned && !(await verifies(former, bytes.subarray(132), statement))) return;
  return { epoch, former, next, isPlanned, since };
}

/** Takes the key changes from these notes, and finds the keys that they lead to: FORMAT.md, 8.
 * @type {(trust: Trust, notes: LogFile[]) => Promise<void>} */
async function learnKeyChanges(trust, notes) {
  for (const file of notes) {
    const bytes = await readLines(file, 65536).catch(() => new Uint8Array());
    const [, , origin, size, , rest = ""] = decoded(bytes).match(NOTE) ?? [];
    for (const [, text] of rest.matchAll(/^— tollbook\/key-change (.+)$/gm)) {
      const known = trust.changes.get(`${origin} ${text}`);
      if (known) known.since = Math.min(known.since, +size);
      const change =
        !known && trust.changes.size < 256 && (await readKeyChange(origin, text, +size));
      if (change) trust.changes.set(`${origin} ${text}`, change);
    }
  }
  const all = [...trust.changes.values()];
  /** @type {(steps: Key[][]) => Key[]} */
  const reachable = (steps) => {
    const keys = new Map(trust.logs.map((key) => [key.text, key]));
    for (const text of keys.keys()) {
      for (const [from, to] of steps) if (from.text === text) keys.set(to.text, to);
    }
    return [...keys.values()];
  };
  const planned = all.filter(
    ({ former, next, isPlanned }) =>
      isPlanned &&
      all.every((one) => one.former.text !== former.text || one.next.text === next.text),
  );
  trust.trusted = reachable(planned.map(({ former, next }) => [former, next]));
  const steps = all.map(({ former, next }) => [former, next]);
  trust.connected = reachable([...steps, ...steps.map((step) => step.toReversed())]);
}

/** Whether a key has a line in a note. A line of it that does not verify ends the verification.
 * @type {(note: Note, key: Key, type: number) => Promise<boolean>} */
async function hasSigned(note, key, type) {
  const lines = note.lines.filter(
    ({ name, blob }) => name === key.name && hex(blob.subarray(0, 4)) === key.id,
  );
  for (const { blob } of lines) {
    const isLog = type === LOG_KEY;
    const signature = blob.subarray(isLog ? 4 : 12);
    const time = BigInt(`0x0${hex(blob.subarray(4, 12))}`);
    const message = (isLog ? "" : `cosignature/v1\ntime ${time}\n`) + note.body;
    const holds =
      (isLog ? key.name === note.origin : time < 2n ** 63n) &&
      (await verifies(key, signature, message));
    must(holds, "note", note.isKept ? "unreadable" : "tampered", note.file);
  }
  return lines.length > 0;
}

/** `named` is the size in the file's name, if it has one.
 * @type {(from: LogFile, trust: Trust, isKept: boolean, named?: number) => Promise<Note>} */
async function openNote(from, trust, isKept, named) {
  const [file, verdict] = [from.path, isKept ? "unreadable" : "tampered"];
  const bytes = await readLines(from, 65536);
  const parts = bytes.length <= 65536 && decoded(bytes).match(NOTE);
  must(parts && fromBase64(parts[4]).length === 32, "note", verdict, file);
  const [, body, origin, size, root, rest] = parts;
  const lines = Array.from(rest.matchAll(/— (.+) (.+)\n/g), ([, name, text]) => ({
    name,
    blob: fromBase64(text),
  }));
  must(
    lines.every(({ name, blob }) => blob.length > 4 && utf8(name).length < 256),
    "note",
    verdict,
    file,
  );
  /** @type {Note} */
  const note = {
    file,
    body,
    origin,
    size: +size,
    root,
    lines,
    isKept,
    isSigned: false,
    logKeys: [],
    counts: false,
    signers: [],
  };
  const earlier = [...trust.changes.values()].filter(({ since }) => since <= note.size);
  for (const key of trust.connected) {
    if (!(await hasSigned(note, key, LOG_KEY))) continue;
    note.isSigned = true;
    if (!earlier.some(({ former }) => former.text === key.text)) note.logKeys.push(key.text);
  }
  must(!note.isSigned || note.logKeys.length, "retired_key", verdict, file);
  const hasItsName = note.size > 0 && (named ?? note.size) === note.size;
  if (!note.isSigned) {
    // The log's own records may still show that its key was changed.
    must(!isKept && hasItsName, "note", verdict, file);
    return note;
  }
  for (const [name, key] of trust.witnesses) {
    if (await hasSigned(note, key, WITNESS_KEY)) note.signers.push(name);
  }
  must(hasItsName, "checkpoint_name", verdict, file);
  const met = new Set(["none", ...note.signers]);
  for (const [name, { count, members }] of trust.groups) {
    if (members.filter((one) => met.has(one)).length >= count) met.add(name);
  }
  note.counts =
    met.has(trust.quorum) && trust.trusted.some(({ text }) => note.logKeys.includes(text));
  return note;
}
