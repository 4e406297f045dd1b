// The part that CI runs for every change: a sign-in, each page and one form, on a debug build.

import assert from "node:assert/strict";
import { after, afterEach, test } from "node:test";
import { faults, go, launch, open, press, sees, submit } from "./browser.mjs";
import { Fixture } from "./fixture.mjs";

const [browser, fixture] = await Promise.all([launch(), new Fixture().setUp()]);
after(() => Promise.all([browser.close(), fixture.remove()]));
afterEach(() => assert.deepEqual(faults.splice(0), []));

// The pages then have an allowed call, a denied one and a pending approval to show.
await fixture.call("list_charges", {});
await fixture.call("create_refund", { amount: 500 });
await fixture.call("close_account", {});
const page = await open(browser, fixture.urls.admin);

test("an administrator signs in with a token", async () => {
  const token = await fixture.command("role add ann --role administrator");
  await page.getByLabel("Your token").fill(token);
  await press(page, "Sign in");
  await sees(page, "Needs attention");
});

test("each page opens without a script error", async () => {
  // The console's own list, so that a new page is tested too.
  /** @type {string[]} */
  const names = await page.evaluate(
    "import('./sidebar.js').then(({ PAGES }) => [...PAGES.keys()])",
  );
  assert.ok(names.includes("overview"));
  const calls = await fixture.command("audit calls --output jsonl");
  /** @type {Record<string, string>} */
  const queries = { call: `?id=${JSON.parse(calls.split("\n")[0]).call}`, search: "?q=shop" };
  const details = ["servers?name=shop", "policies?name=refunds", "grants?name=support-desk"];
  for (const view of [...names.map((name) => name + (queries[name] ?? "")), ...details]) {
    await go(page, view);
    await page.locator("progress:not([value])").first().waitFor({ state: "detached" });
    // The console catches a page's error, and shows it in place of the page.
    assert.doesNotMatch(await page.innerText("main"), /This page cannot be shown/, view);
    assert.deepEqual(faults.splice(0), [], view);
  }
});

test("a lock that is added in a form stops calls", async () => {
  assert.match(await fixture.call("list_charges", {}), /Done/);
  await go(page, "servers?name=shop");
  await submit(page, "Lock", { Reason: "smoke test" });
  await sees(page, "Locked: server shop.");
  assert.match(await fixture.call("list_charges", {}), /LOCKED/);
});
