// The console tells calls that may have run from calls that did not.

import assert from "node:assert/strict";
import { after, afterEach, test } from "node:test";
import { audit, faults, go, launch, open, sees, seesCounted } from "./browser.mjs";
import { Fixture } from "./fixture.mjs";

const [browser, fixture] = await Promise.all([launch(), new Fixture().setUp()]);
after(() => Promise.all([browser.close(), fixture.remove()]));
afterEach(() => assert.deepEqual(faults.splice(0), []));

test("a call whose server crashed is not shown as failed", async () => {
  const page = await open(browser, await fixture.command("console --print"));
  fixture.answer = async (request) => {
    request.socket.destroy();
  };
  await fixture.call("list_charges", {});
  fixture.answer = async (_request, response) => {
    response.writeHead(401).end();
  };
  await fixture.call("list_charges", {});
  await seesCounted(page, "overview", "50% of calls, and 1 may have run");
  for (const [execution, badge, sentence] of [
    ["may_have_run", "May have run", "The call may have run."],
    ["did_not_run", "Server error", "The call did not run."],
  ]) {
    await go(page, `audit-log?execution=${execution}`);
    const rows = page.locator("main tbody tr");
    await rows.getByText(badge).waitFor();
    assert.equal(await rows.count(), 1);
    await audit(page);
    await rows.getByRole("link").first().click();
    await sees(page, sentence);
  }
});
