// approve.mjs MODULES CHROMIUM URL: Ben follows a notification's link in Chromium, signs in and approves.

import { createRequire } from "node:module";

const [modules, executablePath, url] = process.argv.slice(2);
const { chromium } = createRequire(`${modules}/`)("playwright-core");
// These are the lab's addresses, and nothing else resolves.
const hosts = [
  "a.example.com 10.20.0.11",
  "sso.example.com 10.20.0.10",
  "login.example.com 10.20.0.1",
];
const rules = [...hosts, "* ~NOTFOUND"].map((rule) => `MAP ${rule}`).join(", ");
const browser = await chromium.launch({ executablePath, args: [`--host-resolver-rules=${rules}`] });
try {
  // Chromium has a trust store of its own, which lacks the lab's CA.
  const page = await browser.newPage({ ignoreHTTPSErrors: true });
  await page.goto(url);
  await page.getByRole("button", { name: "Sign in with SSO" }).click();
  await page.waitForURL((at) => at.hostname !== "a.example.com");
  while (new URL(page.url()).hostname !== "a.example.com") {
    if (await page.locator("[name=login]").count()) {
      await page.locator("[name=login]").fill("ben");
      await page.locator("[name=password]").fill("any");
    }
    await Promise.all([page.waitForNavigation(), page.locator("form button").first().click()]);
  }
  await page.locator("tbody a").first().click();
  await page.getByRole("button", { name: "Approve", exact: true }).click();
  await page.getByRole("button", { name: "Approve and apply change" }).click();
  await page.locator("dialog[open]").waitFor({ state: "detached" });
} finally {
  await browser.close();
}
