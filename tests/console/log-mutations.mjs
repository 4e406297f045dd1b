// Mutations of an audit log that imitate accidental damage and forgery.

import { createHash } from "node:crypto";
import { readFileSync } from "node:fs";

/** Files by their paths in a node's directory.
 * @typedef {Record<string, Buffer>} Files */
/** @typedef {{name: string, header: Buffer, records: string[]}} Part */

/** If this hash were wrong, `tollbook-verify` would disagree.
 * @type {(bytes: Uint8Array) => Uint8Array} */
const frameHash = new Function(`${readFileSync("pages/verify/hashes.js")}; return frameHash;`)();
const VALUES =
  String.raw`0 1 2 01 -1 1.0 4294967296 9007199254740992 "9007199254740992" "9007199254740991"
  "18446744073709551616" "" "\n" "\u000a" "\u000A" "\u0041" "\"" true null [] {} [1,] {"b":[{}]} -2.5e3
  "deny" "ok" "unknown" "lead" "seal" "erase" "newer"`.split(/\s+/);

/** @type {(files: Files) => Part[]} */
function partsOf(files) {
  return Object.keys(files)
    .filter((name) => name.endsWith(".tbs"))
    .sort()
    .flatMap((name) => {
      const parts = [];
      for (let rest = files[name]; rest.length; rest = rest.subarray(160 + rest.readUInt32LE(8))) {
        const records = [];
        for (let at = 128; at < 128 + rest.readUInt32LE(8); at += 2 + rest.readUInt16BE(at))
          records.push(rest.toString("latin1", at + 2, at + 2 + rest.readUInt16BE(at)));
        parts.push({ name, header: Buffer.from(rest.subarray(0, 128)), records });
      }
      return parts;
    });
}

/** Rehashes frames. With `chains`, also renumbers them and updates the seals to match.
 * @type {(files: Files, parts: Part[], chains: boolean) => void} */
function write(files, parts, chains) {
  for (const name of Object.keys(files)) if (name.endsWith(".tbs")) delete files[name];
  let [size, before, path, last] = [0, Buffer.alloc(32), "", ""];
  for (const [number, { name, header: old, records }] of parts.entries()) {
    const header = Buffer.from(old);
    if (name !== last)
      [last, path] = [name, chains ? `log/seg/${String(size).padStart(20, "0")}.tbs` : name];
    if (chains) {
      header.writeBigUInt64LE(BigInt(size), 16);
      header.writeBigUInt64LE(BigInt(number), 24);
      header.set(before, 80);
    }
    const said = chains
      ? `"chain":"${before.toString("hex")}","index":${size},"frame":${number},`
      : "$&";
    const texts = records.map((record) =>
      record.replace(/"chain":"\w+","index":\d+,"frame":\d+,/, said),
    );
    const body = Buffer.from(
      texts.map((text) => String.fromCharCode(text.length >> 8, text.length & 255) + text).join(""),
      "latin1",
    );
    header.writeUInt32LE(body.length, 8);
    before = Buffer.from(frameHash(Buffer.concat([header, body])));
    files[path] = Buffer.concat([files[path] ?? Buffer.alloc(0), header, body, before]);
    size += records.length;
  }
}

/** One of these logs with one change.
 * @type {(logs: Files[], seed: number) => Files} */
export function edited(logs, seed) {
  let drawn = 0;
  /** @type {(limit: number) => number} */
  const below = (limit) =>
    createHash("sha256").update(`${seed} ${drawn++}`).digest().readUInt32LE() % limit;
  /** @type {<T>(all: T[]) => T} */
  const any = (all) => all[below(all.length)];
  const [files, other] = [{ ...any(logs) }, any(logs)];
  /** @type {(name: string) => boolean} */
  const isNote = (name) => name.includes("checkpoint");
  if (!below(5)) files.kept = other[any(Object.keys(other).filter(isNote))];
  // Often without some notes, so that much of the log is not covered.
  const dropped = below(4);
  for (const name of Object.keys(files).filter(isNote)) if (below(3) < dropped) delete files[name];
  if (!below(3)) {
    const name = any(Object.keys(files));
    const bytes = Buffer.from(files[name]);
    const at = bytes.length - 1 - below(any([bytes.length, Math.min(200, bytes.length)]));
    bytes[at] ^= 1 << below(8);
    files[name] = any([
      bytes,
      bytes,
      bytes.subarray(0, at),
      Buffer.concat([bytes.subarray(0, at), Buffer.alloc(below(9999))]),
    ]);
    return files;
  }
  const parts = partsOf(files);
  const at = below(parts.length);
  const { name, header, records } = parts[at];
  /** @type {(pattern: RegExp, put: (found: string) => string) => void} */
  const replace = (pattern, put) => {
    const one = below(records.length);
    const { 0: found, index } = any([...records[one].matchAll(pattern)]);
    const text =
      records[one].slice(0, index) + put(found) + records[one].slice(index + found.length);
    records[one] = below(2) ? text : text.replace('{"v":1', '{"v":2');
  };
  any([
    () => parts.splice(at, 1),
    () => parts.splice(at, 0, parts[at]),
    () => parts.splice(at, 1, { ...any(partsOf(other)), name }),
    () => {
      header[below(128)] ^= 1 << below(8);
    },
    () => replace(/./gs, () => any([...'019az",:{}[]\\ \x1f\xc3'])),
    () => replace(/(?<=:)("[^"]*"|\d+)/g, () => any(VALUES)),
    () => replace(/\d+/g, (found) => `${+found + 1}`),
    () => replace(/,"\w+":("[^"]*"|\d+)/g, (found) => any(["", found + found])),
    () => replace(/,"\w+":|\}/g, (found) => `,"newer":${any(VALUES)}${found}`),
  ])();
  write(files, parts, below(10) > 0);
  return files;
}

/** Under the neutral element as key, this signature fits every message. */
export const NEUTRAL = {
  key: Buffer.alloc(32).fill(1, 0, 1),
  signature: Buffer.alloc(64).fill(1, 0, 1),
};

/** The log with a trust file and a note of that key.
 * @type {(files: Files) => Files} */
export function weaklySigned(files) {
  const [body] = `${files["log/checkpoint"]}`.split("\n\n");
  const [origin] = body.split("\n");
  const key = Buffer.concat([Buffer.of(1), NEUTRAL.key]);
  const id = createHash("sha256").update(`${origin}\n`).update(key).digest().subarray(0, 4);
  return {
    ...Object.fromEntries(Object.entries(files).filter(([name]) => name.endsWith(".tbs"))),
    "trust.policy": Buffer.from(
      `log ${origin}+${id.toString("hex")}+${key.toString("base64")}\nquorum none\n`,
    ),
    "log/checkpoint": Buffer.from(
      `${body}\n\n— ${origin} ${Buffer.concat([id, NEUTRAL.signature]).toString("base64")}\n`,
    ),
  };
}
