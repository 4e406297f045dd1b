// Asserts the console's size limits, and reports timings, which depend on the machine.

import assert from "node:assert/strict";
import { readdirSync, readFileSync, statSync } from "node:fs";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { go, launch, open, press, sees } from "./browser.mjs";
import { Company, run } from "./company.mjs";

const RECORDS = Number(process.env.RECORDS ?? 100_000);
const [browser, company] = await Promise.all([launch(), new Company().setUp()]);
after(() => Promise.all([browser.close(), company.remove()]));

test("verify.html checks a million records from a disk", async (t) => {
  await run("book", "--make", `${company.home}/copy`, "1000000");
  const page = await open(browser, `file://${process.cwd()}/verify.html`);
  await page.context().setOffline(true);
  await page.getByLabel("Audit log folder").setInputFiles(`${company.home}/copy`);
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

test(`pages with an audit log of ${RECORDS} records`, async (t) => {
  await company.stop();
  await run(
    "loadtest",
    "fill",
    "--dir",
    company.dir,
    "--grant=billing-bot",
    `--records=${RECORDS}`,
  );
  const begun = Date.now();
  await company.start();
  const headers = {
    Authorization: `Bearer ${readFileSync(`${company.dir}/admin.token`, "utf8").trim()}`,
  };
  while (
    (await (await fetch(`${company.urls.admin}/api/v1/counts`, { headers })).json()).behind > 0
  )
    await sleep(200);
  t.diagnostic(`counted from nothing in ${(Date.now() - begun) / 1000} s`);
  const page = await open(browser, await company.command("console --print"));
  await sees(page, "denied by one rule");
  /** @type {PerformanceResourceTiming[]} */
  const entries = JSON.parse(await page.evaluate("JSON.stringify(performance.getEntries())"));
  const first = entries
    .filter(({ name }) => name.includes("/console/"))
    .reduce((sum, { decodedBodySize }) => sum + (decodedBodySize ?? 0), 0);
  const folder = `${process.env.TREE}/node/control/console`;
  const whole = readdirSync(folder, { recursive: true }).reduce(
    (sum, name) => sum + statSync(`${folder}/${name}`).size,
    0,
  );
  t.diagnostic(`first page ${first} bytes, whole console ${whole}`);
  assert.ok(first > 0 && first <= 80_000 && whole <= 300_000);
  t.diagnostic(
    `first paint after ${entries.find(({ name }) => name === "first-contentful-paint")?.startTime} ms (aim: 300)`,
  );
  for (const view of [
    "denied",
    "denied?rule=/default",
    "policies?name=refunds",
    "servers",
    "grants",
    "nodes",
    "audit-log",
    "audit-log?tool=none",
    "overview",
  ]) {
    t.diagnostic(`${view}: ${await go(page, view)} ms (aim: 1000)`);
    assert.notEqual(await page.innerText("h1"), "This page cannot be shown");
  }
});
