// An external check is added, relaxed and removed on the Settings page.

import assert from "node:assert/strict";
import { after, afterEach, test } from "node:test";
import { audit, buttonAt, faults, go, launch, open, sees, submit } from "./browser.mjs";
import { Fixture } from "./fixture.mjs";

const [browser, fixture] = await Promise.all([launch(), new Fixture().setUp()]);
after(() => Promise.all([browser.close(), fixture.remove()]));
afterEach(() => assert.deepEqual(faults.splice(0), []));

test("an administrator manages an external check", async () => {
  const page = await open(browser, await fixture.command("console --print"));
  await go(page, "settings");
  const url = { "URL of the AuthZEN evaluation endpoint": fixture.urls.shop };
  await submit(page, "Add check", { Name: "screening", ...url });
  await sees(page, "Enforced");
  await audit(page);
  await submit(page, "Only record");
  await sees(page, "Record only");
  assert.match(await fixture.command("check show screening"), /record-only/);
  await submit(page, buttonAt(page, "screening", "Remove"));
  await sees(page, "No checks yet.");
});
