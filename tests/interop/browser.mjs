// A person at Chromium, who signs in as `pat` and agrees to every page. Prints where that ends,
// or the code for `tollbook login --headless`.
//   node browser.mjs ADDRESS
import { chromium } from "playwright-core";

const PAGES_MAX = 8;
const browser = await chromium.launch({
  executablePath: process.env.CHROMIUM,
  // The provider's pages name a font on the web. Nothing may leave this machine.
  args: ["--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE localhost, EXCLUDE 127.0.0.1"],
});
try {
  const page = await browser.newPage({ ignoreHTTPSErrors: true });
  await page.goto(process.argv[2]);
  for (let seen = 0; !/\/(callback|login-code)$/.test(new URL(page.url()).pathname); seen++) {
    const button = page.getByRole("button", { name: /Continue|Sign-in/ });
    if (seen === PAGES_MAX || !(await button.count())) throw new Error(await page.innerText("body"));
    for (const field of await page.locator("input[required]").all()) await field.fill("pat");
    await Promise.all([page.waitForEvent("load"), button.click()]);
  }
  const isCode = page.url().includes("/login-code");
  console.log(isCode ? await page.locator("code").first().innerText() : page.url());
} finally {
  await browser.close();
}
