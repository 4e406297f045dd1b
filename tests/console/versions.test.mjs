// The versions and connections of a server in the browser.

import assert from "node:assert/strict";
import { once } from "node:events";
import { appendFileSync, readFileSync } from "node:fs";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";
import { after, afterEach, test } from "node:test";
import { audit, faults, go, launch, open, press, sees } from "./browser.mjs";
import { Fixture, run } from "./fixture.mjs";

let version = "1.0";
const upstream = createServer(async (request, response) => {
  const { id } = JSON.parse((await text(request)) || "{}");
  const result = {
    protocolVersion: "2025-03-26",
    serverInfo: { name: "shop", version },
    tools: [],
  };
  response.writeHead(id ? 200 : 202, { "Content-Type": "application/json" });
  response.end(id ? JSON.stringify({ jsonrpc: "2.0", id, result }) : "");
}).listen(0, "127.0.0.1");
await once(upstream, "listening");
const { port } = /** @type {import("node:net").AddressInfo} */ (upstream.address());

const [browser, fixture] = await Promise.all([launch(), new Fixture().startEmpty(false)]);
after(() => Promise.all([browser.close(), fixture.remove(), upstream.close()]));
afterEach(() => assert.deepEqual(faults.splice(0), []));

await fixture.stop();
appendFileSync(`${fixture.dir}/tollbook.toml`, '\n[stdio]\nmode = "confined"\n');
await fixture.start();
const page = await open(browser, fixture.urls.admin);
await page.getByLabel("Your token").fill(readFileSync(`${fixture.dir}/admin.token`, "utf8").trim());
await press(page, "Sign in");

test("the list shows the current version, and the server's page its history, as text", async () => {
  await fixture.command(`server add shop --url http://127.0.0.1:${port}/mcp`);
  await go(page, "servers?name=shop");
  await sees(page, "shop 1.0");
  version = "<b>2.0</b>";
  await press(page, "Test connection");
  await sees(page, "The server responded");
  await go(page, "servers");
  await sees(page, "<b>2.0</b>");
  await go(page, "servers?name=shop");
  await sees(page, "shop <b>2.0</b>");
  assert.match((await page.getByRole("row", { name: "shop 1.0" }).textContent()) ?? "", /Former/);
  await audit(page);
});

test("a stdio server's page shows its denied connections", async () => {
  const add = `server add local --network api.example.com --dir ${fixture.dir} --stdio`;
  await run("tollbook", ...add.split(" "), "--", "bash", "-c", "echo >/dev/tcp/other.invalid/443");
  const search = "audit search --kind connection";
  const deadline = Date.now() + 20_000;
  while (!(await fixture.command(search)).includes("not_listed")) assert.ok(Date.now() < deadline);
  await go(page, "servers?name=local");
  await sees(page, "Denied: not listed");
  await audit(page);
});
