// Compares verify.html with `tollbook-verify`: the same result, check, file, frame and record.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { lstatSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname } from "node:path";
import { after, test } from "node:test";
import { audit, faults, launch, open, press, sees } from "./browser.mjs";
import { edited, NEUTRAL, weaklySigned } from "./log-mutations.mjs";

/** @typedef {import("./log-mutations.mjs").Files} Files */

const AUDIT = `${process.env.TREE}/storage/audit`;
const browser = await launch();
after(() => browser.close());
const address = `file://${process.cwd()}/verify.html`;
const page = await open(browser, address);
const worker =
  await page.evaluateHandle(`new Worker(trustedTypes.createPolicy("verifier", { createScriptURL: String })
  .createScriptURL(URL.createObjectURL(new Blob([document.getElementById("verifier").text]))))`);

/** @type {(folder: string) => Files} */
const read = (folder) =>
  Object.fromEntries(
    readdirSync(folder, { recursive: true })
      .sort()
      .filter((name) => lstatSync(`${folder}/${name}`).isFile())
      .map((name) => [name, readFileSync(`${folder}/${name}`)]),
  );
const goldens = ["single", "cluster", "tools", "hooks", "sandbox", "prompt"].map((name) =>
  read(`${AUDIT}/tests/audit/golden/${name}`),
);

/** @type {(report: CheckReport) => string} */
const gist = ({ verdict, finding }) =>
  [
    verdict,
    finding?.check,
    finding?.file?.replace(/^copy\/(log\/)?/, ""),
    finding?.frame,
    finding?.record,
  ]
    .join(" ")
    .trim();

/** What both say.
 * @type {(files: Files) => Promise<string[]>} */
async function both(files) {
  const texts = Object.entries(files).map(([path, bytes]) => [path, bytes.toString("base64")]);
  const ours = worker.evaluate(
    (verifier, all) =>
      new Promise((done) => {
        const blobs = all.map(([path, text]) => ({
          path,
          // @ts-expect-error TypeScript does not know `fromBase64` yet.
          source: new Blob([Uint8Array.fromBase64(text)]),
        }));
        const files = blobs.map(({ path, source }) => ({
          path: path.replace(/^log\//, ""),
          source,
          size: source.size,
        }));
        const [trust, known] = ["trust.policy", "kept"].map((name) =>
          files.find(({ path }) => path === name),
        );
        if (!(verifier instanceof Worker)) throw new Error("the worker has not started");
        verifier.onmessage = ({ data }) => data.verdict && done(data);
        verifier.postMessage({ files, trust, known });
      }),
    texts,
  );
  rmSync("copy", { recursive: true, force: true });
  mkdirSync("copy/log/seg", { recursive: true });
  for (const [path, bytes] of Object.entries(files)) {
    mkdirSync(dirname(`copy/${path}`), { recursive: true });
    writeFileSync(`copy/${path}`, bytes);
  }
  const theirs = spawnSync(`${process.env.PROGRAMS}/tollbook-verify`, [
    "copy",
    "--json",
    "--trust",
    "copy/trust.policy",
    ...(files.kept ? ["--known", "copy/kept"] : []),
  ]);
  return [gist(await ours), gist(JSON.parse(`${theirs.stdout}`))];
}

/** How many logs there were, and how many different checks failed on them.
 * @type {<T>(names: T[], filesOf: (name: T) => Files) => Promise<string>} */
async function compare(names, filesOf) {
  const [differences, checks] = [/** @type {string[]} */ ([]), /** @type {string[]} */ ([])];
  for (const name of names) {
    const files = filesOf(name);
    // Without these the form asks for them, and begins no check.
    if (
      !files["trust.policy"] ||
      !Object.keys(files).some((path) => /^log\/(seg\/\d|checkpoint)/.test(path))
    )
      continue;
    const [ours, theirs] = await both(files);
    // The page says that it does not check payloads.
    if (ours === "valid" && theirs === "damaged") continue;
    if (ours !== theirs) differences.push(`${name}: ${ours}, but tollbook-verify: ${theirs}`);
    checks.push(theirs.split(" ")[1]);
  }
  assert.deepEqual(differences, []);
  assert.ok(checks.length > 100);
  return `${checks.length} logs, ${new Set(checks.filter(Boolean)).size} different checks`;
}

test("its rows are those of FORMAT.md", () => {
  const [, rows] = readFileSync(`${AUDIT}/FORMAT.md`, "utf8").split(/```rows([^`]*)/);
  assert.ok(readFileSync("pages/verify/records.js", "utf8").includes(rows));
});

test("both agree on the logs of the other tests", async (t) => {
  for (const files of goldens) assert.match(`${await both(files)}`, /^(valid|exceptions),\1$/);
  t.diagnostic(await compare(readdirSync("logs"), (name) => read(`logs/${name}`)));
});

test("both agree on 1,000 edited copies", async (t) => {
  t.diagnostic(await compare([...Array(1000).keys()], (seed) => edited(goldens, seed)));
});

test("both refuse a key of small order", async (t) => {
  const accepts = await page.evaluate(
    async (all) => {
      const [key, signature] = all.map((bytes) => Uint8Array.from(bytes));
      return crypto.subtle.verify(
        "Ed25519",
        await crypto.subtle.importKey("raw", key, "Ed25519", false, ["verify"]),
        signature,
        key,
      );
    },
    [[...NEUTRAL.key], [...NEUTRAL.signature]],
  );
  t.diagnostic(`Chromium's own Ed25519 ${accepts ? "accepts" : "refuses"} it`);
  assert.deepEqual(
    await both(weaklySigned(goldens[0])),
    Array(2).fill("unreadable trust trust.policy"),
  );
});

test("the page names the place of a changed byte", async () => {
  const name = `log/seg/${"0".repeat(20)}.tbs`;
  const [, said] = await both({
    ...goldens[0],
    [name]: Buffer.from(goldens[0][name]).fill(0, 1000, 1001),
  });
  const form = await open(browser, address);
  await form.getByLabel("Audit log folder").setInputFiles("copy");
  await form.getByLabel("Your trust file").setInputFiles("copy/trust.policy");
  await press(form, "Verify audit log");
  await sees(form, "✕ tampered");
  assert.equal(["tampered", ...(await form.locator("dd").allInnerTexts())].join(" "), said);
  await audit(form);
  assert.deepEqual(faults, []);
});
