// The sandbox options of a stdio server in the browser.

import assert from "node:assert/strict";
import { appendFileSync, readFileSync } from "node:fs";
import { after, afterEach, test } from "node:test";
import { audit, faults, follow, go, launch, open, press, sees, submit } from "./browser.mjs";
import { Fixture } from "./fixture.mjs";

const [browser, fixture] = await Promise.all([launch(), new Fixture().startEmpty(false)]);
after(() => Promise.all([browser.close(), fixture.remove()]));
afterEach(() => assert.deepEqual(faults.splice(0), []));

await fixture.stop();
appendFileSync(`${fixture.dir}/tollbook.toml`, '\n[stdio]\nmode = "confined"\n');
await fixture.start();
const page = await open(browser, fixture.urls.admin);
await page.getByLabel("Your token").fill(readFileSync(`${fixture.dir}/admin.token`, "utf8").trim());
await press(page, "Sign in");

const stored = async () =>
  JSON.parse(await fixture.command("server show local --output json")).sandbox;

/** @type {(values: Record<string, string>) => Promise<void>} */
async function edit(values) {
  await go(page, "servers?name=local");
  await submit(page, "Edit", values);
  await page.locator("dialog[open]").waitFor({ state: "detached" });
  await sees(page, "Server saved");
}

test("the form sets, keeps and removes a stdio server's limits", async () => {
  await follow(page, "Add server");
  await page.getByLabel("Name", { exact: true }).fill("local");
  await page.getByLabel("Transport").selectOption("stdio");
  await page.getByLabel("Program and arguments").fill("true");
  await page.getByLabel("Network access").selectOption("hosts");
  await page.getByLabel("Hosts, one to a line").fill("api.example.com\n*.example.org:8443\n");
  await page.getByLabel("Private networks").fill("10.0.0.0/8");
  await page.getByLabel("File access").selectOption("listed");
  await page.getByLabel("Home directory").selectOption("separate");
  const command = "--private-network=10.0.0.0/8 --read=none --stdio";
  assert.ok((await page.textContent("main form"))?.includes(command));
  await audit(page);
  await press(page, "Add and test connection");
  await sees(page, "The server was added");
  const limits = {
    network: ["api.example.com", "*.example.org:8443"],
    private_networks: ["10.0.0.0/8"],
    reads: [],
    home_per_user: true,
  };
  assert.deepEqual(await stored(), limits);

  await edit({ "When a tool changes": "note" });
  assert.deepEqual(await stored(), limits);
  for (const text of ["*.example.org:8443", "10.0.0.0/8", "One for each user"])
    await sees(page, text);
  await audit(page);

  await edit({ "Network access": "none", "File access": "any", "Home directory": "shared" });
  assert.deepEqual(await stored(), {
    network: [],
    private_networks: limits.private_networks,
    reads: ["any"],
    shared_home: true,
  });
  for (const user of ["ann", "bob"])
    await fixture.command(`grant create ${user} --server local --user ${user}`);
  await go(page, "servers?name=local");
  for (const text of ["No network", "Shared by all users"]) await sees(page, text);
});

test("the page sets a server's state, shows its last exit, and restarts it", async () => {
  await go(page, "servers?name=local");
  await press(page, "Edit");
  await page.getByLabel("Stateless").check();
  await page.getByLabel("Timeout of a call").fill("90s");
  await page.locator("dialog[open] [type=submit]").click();
  await sees(page, "Server saved");
  const server = JSON.parse(await fixture.command("server show local --output json"));
  assert.deepEqual([server.state, server.timeout], ["stateless", "90s"]);
  await sees(page, "The server exited with code");
  await submit(page, "Restart", {});
  await sees(page, "Processes ended: 0.");
});
