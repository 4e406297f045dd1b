// What an approver sees in the browser.

import assert from "node:assert/strict";
import { after, afterEach, test } from "node:test";
import { audit, faults, follow, go, launch, open, press, sees, submit } from "./browser.mjs";
import { Fixture, POLICY } from "./fixture.mjs";

const [browser, fixture] = await Promise.all([launch(), new Fixture().setUp()]);
after(() => Promise.all([browser.close(), fixture.remove()]));
afterEach(() => assert.deepEqual(faults.splice(0), []));

await fixture.command("role add anna --role approver");
const page = await open(browser, fixture.urls.admin);
await page.getByLabel("Your token").fill(await fixture.command("role add ben --role approver"));
await press(page, "Sign in");
await sees(page, "Needs attention");
await fixture.command("two-person everything");

/** Submits a change, and returns the text that its page shows without a click.
 * @type {(command: string) => Promise<string>} */
async function review(command) {
  const said = await fixture.command(command).catch((error) => error.stderr);
  await go(page, `approvals?id=${/approval approve (\w+)/.exec(said)?.[1]}`);
  await sees(page, "What would change");
  return page.innerText("main");
}

test("a job of 40 calls is approved on one page, but only as far as it is selected", async () => {
  /** @type {(row: number) => Promise<string>} */
  const close = (row) => fixture.call("close_account", { account: `row${row}` });
  for (let row = 0; row < 40; row++) assert.match(await close(row), /APPROVAL NEEDED/);
  await go(page, "approvals");
  await follow(page, "Review all pending calls");
  await sees(page, "40 calls wait for your decision");
  await audit(page);
  await page.getByLabel("Select all").check();
  await page.locator("main section", { hasText: '"row7"' }).getByRole("checkbox").uncheck();
  await submit(page, "Approve selected");
  await sees(page, "39 calls approved.");
  assert.match(await close(7), /APPROVAL NEEDED/);
  assert.match(await close(8), /Done/);
});

test("a plan shows the policies that it adds or gives to a grant", async () => {
  const value = `${"x".repeat(300)}  <b>last</b>`;
  const pay = { require: [{ conditions: [{ path: "args.to", op: "eq", value }] }] };
  const files = {
    policies: { wide: { document: { version: "1", tools: { pay } } } },
    grants: { bot: { server: "shop", policy: "refunds", owner: "pat" } },
  };
  const shown = await review(`apply ${fixture.file("files.json", JSON.stringify(files))}`);
  assert.ok(shown.includes(value), shown);
  assert.match(shown, /"op": "lte", "value": 100/);
  await audit(page);
});

test("a proposed policy is shown whole, and a setting with its old value", async () => {
  const file = fixture.file("next.json", POLICY.replace("500", "900"));
  assert.match(await review(`policy apply refunds ${file}`), /from 500 to 900.*"ask": "4h"/s);
  assert.match(await review("two-person never"), /everything -> never/);
});
