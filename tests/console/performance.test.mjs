// Asserts the size of the console's first page, and reports timings, which depend on the machine.

import assert from "node:assert/strict";
import { readdirSync, readFileSync, statSync } from "node:fs";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { go, launch, open, press, sees } from "./browser.mjs";
import { Fixture, run } from "./fixture.mjs";

const RECORDS = Number(process.env.RECORDS ?? 100_000);
const [GRANTS, SERVERS] = [10_000, 200];
const [browser, fixture] = await Promise.all([launch(), new Fixture().setUp()]);
after(() => Promise.all([browser.close(), fixture.remove()]));

test("verify.html checks a million records from a disk", async (t) => {
  await run("audit_log", "--make", `${fixture.home}/copy`, "1000000");
  const page = await open(browser, `file://${process.cwd()}/verify.html`);
  await page.context().setOffline(true);
  await page.getByLabel("Audit log folder").setInputFiles(`${fixture.home}/copy`);
  await page.getByLabel("Your trust file").setInputFiles(`${fixture.home}/copy/trust.policy`);
  const begun = Date.now();
  await press(page, "Verify audit log");
  assert.match(await page.innerText("main strong", { timeout: 240_000 }), /✓ valid/);
  const { processInfo } = await (await browser.newBrowserCDPSession()).send(
    "SystemInfo.getProcessInfo",
  );
  const peaks = processInfo
    .filter(({ type }) => type === "renderer")
    .map(({ id }) =>
      Number(readFileSync(`/proc/${id}/status`, "utf8").match(/VmHWM:\s*(\d+)/)?.[1]),
    );
  t.diagnostic(
    `${(Date.now() - begun) / 1000} s (aim: 40), at most ${Math.round(Math.max(...peaks) * 0.001024)} MB (aim: 300)`,
  );
  await page.close();
});

/** @type {() => Promise<void>} */
async function addServersAndGrants() {
  /** @type {(count: number, one: (at: number) => [string, object]) => object} */
  const many = (count, one) =>
    Object.fromEntries(Array.from({ length: count }, (_, at) => one(at)));
  const servers = many(SERVERS, (at) => [`server-${at}`, { url: fixture.urls.shop }]);
  // One apply has a limit on its changes.
  for (const half of [0, 1]) {
    const grants = many(GRANTS / 2, (at) => [
      `grant-${half}-${at}`,
      { server: `server-${at % SERVERS}`, policy: "refunds", owner: `user-${at}` },
    ]);
    const file = fixture.file("many.json", JSON.stringify({ servers, grants }));
    await fixture.command(`apply ${file}`);
  }
}

test(`pages with ${RECORDS} records, ${GRANTS} grants and ${SERVERS} servers`, async (t) => {
  await fixture.stop();
  await run(
    "loadtest",
    "fill",
    "--dir",
    fixture.dir,
    "--grant=billing-bot",
    `--records=${RECORDS}`,
  );
  const begun = Date.now();
  await fixture.start();
  const headers = {
    Authorization: `Bearer ${readFileSync(`${fixture.dir}/admin.token`, "utf8").trim()}`,
  };
  while (
    (await (await fetch(`${fixture.urls.admin}/api/v1/counts`, { headers })).json()).behind > 0
  )
    await sleep(200);
  t.diagnostic(`counted from nothing in ${(Date.now() - begun) / 1000} s`);
  await addServersAndGrants();
  const page = await open(browser, await fixture.command("console --print"));
  await sees(page, "were denied by");
  /** @type {PerformanceResourceTiming[]} */
  const entries = JSON.parse(await page.evaluate("JSON.stringify(performance.getEntries())"));
  const first = entries
    .filter(({ name }) => name.includes("/console/"))
    .reduce((sum, { decodedBodySize }) => sum + (decodedBodySize ?? 0), 0);
  // Type declarations, their configuration and the build script are not served.
  const folder = `${process.env.TREE}/node/manage/admin/console`;
  const whole = readdirSync(folder, { recursive: true })
    .filter((name) => /\.(?!ts$|json$|sh$)\w+$/.test(`${name}`))
    .reduce((sum, name) => sum + statSync(`${folder}/${name}`).size, 0);
  t.diagnostic(`first page ${first} bytes, whole console ${whole}`);
  assert.ok(first > 0 && first <= 80_000);
  t.diagnostic(
    `first paint after ${entries.find(({ name }) => name === "first-contentful-paint")?.startTime} ms (aim: 300)`,
  );
  for (const view of [
    "denied",
    "denied?rule=/default",
    "policies?name=refunds",
    "servers",
    "grants",
    "grants?name=grant-1-4000",
    "servers?name=shop",
    "users",
    "users?name=user-7",
    "approvals",
    "locks",
    "cluster",
    "settings",
    "search?q=7",
    "audit-log?view=changes",
    "audit-log",
    "audit-log?tool=none",
    "overview",
  ]) {
    t.diagnostic(`${view}: ${await go(page, view)} ms (aim: 1000)`);
    assert.notEqual(await page.innerText("h1"), "This page cannot be shown");
  }
});
