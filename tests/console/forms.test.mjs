// Forms change what the user meant, once, and lose no secret.

import assert from "node:assert/strict";
import { createServer } from "node:http";
import { after, afterEach, test } from "node:test";
import { buttonAt, faults, follow, go, launch, open, press, sees, submit } from "./browser.mjs";
import { Fixture, listen } from "./fixture.mjs";

const [browser, fixture] = await Promise.all([launch(), new Fixture().setUp()]);
after(() => Promise.all([browser.close(), fixture.remove()]));
afterEach(() => assert.deepEqual(faults.splice(0), []));
const page = await open(browser, await fixture.command("console --print"));
await sees(page, "Needs attention");

/** @type {(line: string) => Promise<Record<string, string> & {name: string}[]>} */
const json = async (line) => JSON.parse(await fixture.command(`${line} --output json`));
const credentials = async () => (await json("credential list")).map(({ name }) => name);

/** @type {(user: string, role: string) => Promise<import("./browser.mjs").Page>} */
async function signedIn(user, role) {
  const token = await fixture.command(`role add ${user} --role ${role}`);
  const tab = await open(browser, fixture.urls.admin);
  await tab.getByLabel("Your token").fill(token);
  await press(tab, "Sign in");
  await sees(tab, "Needs attention");
  return tab;
}

test("a server keeps one credential, and a refused server leaves none", async () => {
  await go(page, "add-server");
  await page.getByLabel("Name", { exact: true }).fill("shop");
  await page.getByLabel("URL").fill(fixture.urls.shop);
  await page.getByLabel("Secret value").fill("Bearer first");
  await press(page, "Add and test connection");
  await sees(page, /already|another server/i);
  assert.deepEqual(await credentials(), []);

  await page.getByLabel("Name", { exact: true }).fill("crm");
  await press(page, "Add and test connection");
  await sees(page, "Connected.");
  await go(page, "servers?name=crm");
  await submit(page, "Edit", { "Secret value": "Bearer second" });
  await sees(page, "Server saved.");
  assert.equal(fixture.headers.authorization, "Bearer second");
  const [only, ...spare] = await credentials();
  assert.deepEqual([only, spare], ["crm-authorization", []]);

  await go(page, "credentials");
  await buttonAt(page, only, "Replace").click();
  await sees(page, /It is used by .*crm/);
  await press(page, "Cancel");
});

test("a credential that an administrator has named is never removed with a new secret", async () => {
  const name = "hr-authorization-main";
  await fixture.command(`credential set ${name} --from file:${fixture.file("key", "Bearer own")}`);
  await fixture.command(
    `server add hr --url ${fixture.urls.shop} --header Authorization:stored:${name}`,
  );
  await go(page, "servers?name=hr");
  await submit(page, "Edit", { "Secret value": "Bearer next" });
  await sees(page, "Server saved.");
  assert.ok((await credentials()).includes(name));
});

test("any header can hold a secret, which no reader sees", async () => {
  await go(page, "servers?name=hr");
  await submit(page, "Edit", { "Header for a secret": "X-Api-Key", "Secret value": "sk-live-1" });
  await sees(page, "Server saved.");
  assert.equal(fixture.headers["x-api-key"], "sk-live-1");
  assert.doesNotMatch(await fixture.command("server show hr --output json"), /sk-live/);
});

test("a refused edit leaves the server's secret as it is", async () => {
  await go(page, "servers?name=crm");
  await submit(page, "Edit", { "Secret value": "Bearer third", Timeout: "soon" });
  await sees(page, "The secret is unchanged.");
  assert.equal(await page.locator("[aria-invalid=true]").getAttribute("name"), "timeout");
  assert.equal((await json("credential show crm-authorization")).version, 2);
  await press(page, "Cancel");
});

test("a server that responds with an HTTP error is reported with that status", async () => {
  const failing = createServer((_, response) => response.writeHead(500).end("Out of order"));
  await fixture.command(`server add failing --url http://${await listen(failing)}/mcp`);
  await go(page, "servers?name=failing");
  await press(page, "Test connection");
  await sees(page, "responded with status 500");
  await fixture.command("server remove failing");
  failing.close();
});

test("editing a server keeps another administrator's change", async () => {
  await fixture.command("server set crm --on-change note");
  await go(page, "servers?name=crm");
  await fixture.command("server set crm --on-change hold");
  await submit(page, "Edit", { Timeout: "30s" });
  await sees(page, "Server saved.");
  assert.equal((await json("server show crm")).on_change, "hold");
});

test("the wizard applies what is on screen, and creates its grant once", async () => {
  await go(page, "add-server?name=crm");
  await page.getByText("Adjust this policy").click();
  await page.getByLabel("Allow only tools that read").check();
  await press(page, "Apply recommended policy");
  await sees(page, "Select Generate again.");
  await press(page, "Generate again");
  await page.waitForURL(/read_only/);
  await sees(page, "Denied");
  await press(page, "Apply recommended policy");
  await page.getByLabel("Grant name").fill("once");
  await page.getByLabel("User (optional)").fill("pat");
  await press(page, "Create grant");
  await sees(page, "Grant once created.");
  await page
    .locator("main form")
    .evaluate((/** @type {HTMLFormElement} */ it) => it.requestSubmit());
  await go(page, "servers");
  for (const _press of [1, 2, 3]) await page.keyboard.press("Escape");
  assert.equal(await page.locator("dialog[open] .secret").count(), 1);
  await press(page, "Done");

  await go(page, "add-server?name=crm");
  await press(page, "Apply recommended policy");
  await press(page, "Review the update");
  await sees(page, "Review and apply");
});

test("a guardrail that denies other tools needs a confirmation, and a new one allows them", async () => {
  await go(page, "policies");
  await press(page, "Attach guardrail");
  await page.getByLabel("Policy", { exact: true }).fill("refunds");
  await page.getByLabel("All servers").check();
  await sees(page, "Would now be denied");
  await press(page, "Save guardrail");
  await sees(page, "denies every tool that it does not list");
  await press(page, "Cancel");
  await submit(page, "New policy", { "Policy name": "rail", Use: "guardrail" });
  assert.match(await page.getByLabel("Policy text").inputValue(), /"default": "allow"/);
});

test("extending never shortens a grant, however the time is written", async () => {
  const { expires } = await json("grant show billing-bot");
  for (const time of ["1w", "2 days"]) {
    await go(page, "grants?name=billing-bot");
    await submit(page, "Extend", { "Valid from now for": time });
    await sees(page, "That would shorten the grant");
  }
  assert.equal((await json("grant show billing-bot")).expires, expires);
});

test("adding a team never overwrites one", async () => {
  await fixture.command("team add payments --description Cards");
  await go(page, "teams");
  await submit(page, "Add team", { "Team name": "payments" });
  await sees(page, "exists already");
  assert.equal(await page.getByLabel("Team name").getAttribute("aria-invalid"), "true");
  assert.match(await fixture.command("team list"), /Cards/);
});

test("one's own new token stays until it is dismissed, and another user gets a new page", async () => {
  const tab = await signedIn("olga", "administrator");
  await go(tab, "roles");
  await submit(tab, buttonAt(tab, "olga", "Rotate token"));
  await tab.keyboard.press("Escape");
  const refused = tab.waitForResponse((response) => response.status() === 401);
  await tab.evaluate(() => dispatchEvent(new Event("hashchange")));
  await refused;
  await press(tab, "Copy token");
  assert.equal(await tab.getByLabel("Your token").count(), 0);
  await press(tab, "Done");

  await tab.getByLabel("Your token").fill(await fixture.command("role add rita --role reader"));
  await Promise.all([tab.waitForEvent("load"), press(tab, "Sign in")]);
  await sees(tab, "rita, reader");
  await go(tab, "audit-log?view=changes");
  await sees(tab, "Assigned role reader for rita");
  await sees(tab, "Set tool pinning to hold on crm");
  await sees(tab, /^admin\.token /);
});

test("a page sends nothing as a user who has signed in from another tab", async () => {
  const tab = await signedIn("uma", "administrator");
  await go(tab, "teams");
  const body = JSON.stringify({
    token: await fixture.command("role add vic --role administrator"),
  });
  const headers = { "Content-Type": "application/json" };
  await tab.evaluate((sent) => fetch("/api/v1/session", sent).then(() => {}), {
    method: "POST",
    headers,
    body,
  });
  await press(tab, "Add team");
  await tab.getByLabel("Team name").fill("stale");
  await press(tab, "Create team");
  await sees(tab, "Another user has signed in");
  assert.doesNotMatch(await fixture.command("team list"), /stale/);
});

test("attaching a guardrail shows what it would have denied", async () => {
  await fixture.call("list_charges", {});
  const rail = { version: "1", default: "allow", tools: { list_charges: { deny: "No." } } };
  await fixture.command(`policy apply none ${fixture.file("none.json", JSON.stringify(rail))}`);
  await go(page, "policies");
  await press(page, "Attach guardrail");
  await page.getByLabel("Policy", { exact: true }).fill("none");
  for (const [server, denied] of [
    ["crm", "● 0"],
    ["shop", "● 1"],
  ]) {
    await page.getByLabel("Servers", { exact: true }).fill(server);
    await sees(page, denied);
  }
  await press(page, "Cancel");
});

test("pending calls appear by themselves, and Cancel stops a batch", async () => {
  const tab = await signedIn("ben", "approver");
  await go(tab, "approvals");
  for (const account of ["a", "b", "c"]) await fixture.call("close_account", { account });
  await sees(tab, "3 requests are pending approval.");
  await follow(tab, "Review all pending calls");
  await tab.getByLabel("Select all").check();

  const cancelled = Promise.withResolvers();
  await tab.route("**/give", (route) => cancelled.promise.then(() => route.continue()));
  await press(tab, "Approve selected");
  await press(tab, "Approve 3 calls once");
  await press(tab, "Cancel");
  cancelled.resolve(null);
  await sees(tab, "1 call approved. You cancelled, so 2 calls are still pending.");
});

test("a stale form overwrites nothing, and keeps what was typed", async () => {
  const allow = fixture.file("open.json", JSON.stringify({ version: "1", default: "allow" }));
  const sink = "destination add sink --type http --replace --url http://127.0.0.1:9/";
  for (const line of [
    `policy apply fence ${allow}`,
    "guardrail attach fence --server shop",
    "team add zebra",
    "role add dora --role reader",
    "audit hold add case-1 --reason old",
    sink,
  ])
    await fixture.command(line);
  /** The page, the row and its button, another user's change, and what is typed.
   * @type {[string, string, string, string, Record<string, string>?][]} */
  const cases = [
    ["teams", "zebra", "Change", "team add zebra --capture omit", { "Payload capture": "any" }],
    ["teams", "zebra", "Remove", "team add zebra --description new"],
    ["roles", "dora", "Change", "role set dora --role approver", { Role: "auditor" }],
    ["roles", "dora", "Remove", "role set dora --role auditor"],
    ["settings", "Payload capture", "Change", "audit capture all", { Capture: "none" }],
    ["settings", "Records are kept", "Change", "audit retention 900d --yes", { Keep: "30d" }],
    ["settings", "case-1", "Release", "audit hold add case-2 --reason new"],
    ["settings", "sink", "Remove", `${sink}new`],
    ["policies", "fence", "Change", "guardrail attach fence --server crm", { Teams: "zebra" }],
    ["policies", "fence", "Detach", "guardrail attach fence --all"],
  ];
  const changes = async () =>
    (await fixture.command("audit search --kind admin --output jsonl")).match(/"action":"\w+"/g);
  for (const [view, row, name, change, typed = {}] of cases) {
    await go(page, "overview");
    await go(page, view);
    const has = page.getByRole("button", { name, exact: true });
    const button = page.locator("tr, section").filter({ hasText: row, has }).last().locator(has);
    await button.waitFor();
    await fixture.command(change);
    const recorded = await changes();
    await submit(page, button, typed);
    await sees(page, "Someone has changed this since the page was loaded");
    for (const [label, value] of Object.entries(typed)) {
      const input = page.locator("dialog[open]").getByLabel(new RegExp(`^${label}`));
      assert.equal(await input.first().inputValue(), value);
    }
    assert.deepEqual(await changes(), recorded);
    await press(page, "Cancel");
  }
});
