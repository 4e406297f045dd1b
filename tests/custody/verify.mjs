// Runs the console's verifier without a browser: `node verify.mjs LOG TRUST`.

import { readdirSync, readFileSync, statSync } from "node:fs";
import { runInThisContext } from "node:vm";

const [log, trust] = process.argv.slice(2);
const parts = ["hashes", "stop", "notes", "records", "files", "calls", "log", "worker"];
const folder = new URL("../../node/manage/admin/console/verify/", import.meta.url);
const script = parts.map((name) => readFileSync(new URL(`${name}.js`, folder), "utf8")).join("\n");
const verify = runInThisContext(`(self, postMessage) => {${script}\nreturn verify;}`)({}, () => {});

const logFile = (path, from) => {
  const source = new Blob([readFileSync(from)]);
  return { path, size: source.size, source };
};
const files = readdirSync(log, { recursive: true })
  .filter((path) => statSync(`${log}/${path}`).isFile())
  .map((path) => logFile(path, `${log}/${path}`));
const { verdict, finding } = await verify({ files, trust: logFile("trust.policy", trust) });
process.stdout.write(`${verdict} ${finding?.check ?? ""}\n`);
