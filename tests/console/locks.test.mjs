// An incident, from the first lock to the removal of the last. The tests run in order.

import assert from "node:assert/strict";
import { after, afterEach, test } from "node:test";
import {
  audit,
  buttonAt,
  faults,
  follow,
  go,
  launch,
  open,
  press,
  sees,
  submit,
} from "./browser.mjs";
import { Fixture, POLICY } from "./fixture.mjs";

const [browser, fixture] = await Promise.all([launch(), new Fixture().setUp()]);
after(() => Promise.all([browser.close(), fixture.remove()]));
afterEach(() => assert.deepEqual(faults.splice(0), []));

/** @type {(user: string, role: string) => Promise<import("./browser.mjs").Page>} */
async function signIn(user, role) {
  const tab = await open(browser, fixture.urls.admin);
  await tab.getByLabel("Your token").fill(await fixture.command(`role add ${user} --role ${role}`));
  await press(tab, "Sign in");
  await sees(tab, "Needs attention");
  return tab;
}

const REASON = "INC-1 <img src=x>";
const page = await signIn("ann", "administrator");
const responder = await signIn("rae", "responder");
const approver = await signIn("bob", "approver");
const banner = page.getByText(/locks? (is|are) active\. Matching/);
/** @type {(grant?: string) => Promise<boolean>} */
const passes = async (grant) => /Done/.test(await fixture.call("list_charges", {}, grant));
/** @type {(tab: import("./browser.mjs").Page) => Promise<string[]>} */
const buttons = (tab) => tab.locator("main button:not(th *):visible").allInnerTexts();

/** @type {(target: string) => Promise<void>} */
async function remove(target) {
  await go(page, "locks");
  await submit(page, buttonAt(page, target, "Remove"));
  await sees(page, "Lock removed");
}

test("a server is locked from its page, and every page says so", async () => {
  assert.ok(await passes());
  await go(page, "servers?name=shop");
  assert.equal(await banner.count(), 0);
  await submit(page, "Lock", { Reason: REASON });
  await sees(page, "Locked: server shop. The lock lasts until it is removed.");
  await banner.waitFor();
  assert.ok(!(await passes()));
  await audit(page);
  await go(page, "settings");
  await follow(page, "View locks");
  await sees(page, REASON);
  assert.equal(await page.locator("img").count(), 0);
  // This tab has stayed on its page.
  await sees(approver, "1 lock is active");
});

test("a user's page leads to the denied call, and the call names its lock", async () => {
  await go(page, "users?name=pat");
  const denials = page.locator("section:has-text('Recent denials') tbody tr");
  await page.locator("section:has-text('Recent calls')").getByText("Succeeded").waitFor();
  await audit(page);
  assert.equal(await denials.count(), 1);
  await denials.getByRole("link").click();
  await sees(page, `A lock on server shop denied the call. Reason: ${REASON}`);
  await sees(page, "Denied by a lock");
  assert.equal(await page.locator("img").count(), 0);
  await audit(page);
  const call = new URL(page.url()).hash.slice(2);
  await remove("server shop");
  await banner.waitFor({ state: "detached" });
  assert.ok(await passes());
  await go(page, call);
  await sees(page, "The lock has since expired or been removed");
});

test("a call's page locks its grant, user, tool or server", async () => {
  await fixture.call("not_listed", {});
  await go(page, "audit-log?tool=not_listed");
  await page.locator("tbody a").click();
  await sees(page, "What happened");
  const call = new URL(page.url()).hash.slice(2);
  for (const [choice, target, passing] of /** @type {const} */ ([
    ["Grant support-desk", "grant support-desk", [false, true]],
    ["User pat", "user pat", [false, false]],
    ["Tool not_listed on shop", "tool not_listed, server shop", [true, true]],
    ["Server shop", "server shop", [false, false]],
  ])) {
    await go(page, call);
    await submit(page, "Lock", { Stop: choice, Reason: "INC-2" });
    await sees(page, `Locked: ${target}.`);
    assert.deepEqual([await passes("support-desk"), await passes("billing-bot")], passing);
    await remove(target);
  }
});

test("a call to one server of a grant locks the whole grant", async () => {
  await fixture.command(`server add desk --url ${fixture.urls.shop}`);
  const create =
    "grant create both --server shop=refunds --server desk=refunds --isolated --output json";
  const { token, address } = JSON.parse(await fixture.command(create));
  fixture.grants.both = { token, endpoint: address };
  assert.match(await fixture.call("desk_list_charges", {}, "both"), /Done/);
  await go(page, "audit-log?server=desk");
  await page.locator("tbody a").click();
  await submit(page, "Lock", { Reason: "INC-2" });
  await sees(page, "Locked: grant both.");
  assert.match(await fixture.call("shop_list_charges", {}, "both"), /LOCKED/);
  await remove("grant both");
});

test("the Locks page refuses a misspelt name, combines selectors and locks all calls", async () => {
  await press(page, "Add lock");
  await page.getByLabel("Reason").fill("INC-3");
  await press(page, "Place lock");
  await sees(page, "name a server, tool, user or grant");
  await page.getByLabel("Tool", { exact: true }).fill("list_charge");
  await page.getByLabel("User", { exact: true }).fill("pat");
  await press(page, "Place lock");
  await sees(page, "did you mean list_charges?");
  await audit(page);
  await page.getByLabel("Accept an unlisted tool").check();
  await page.getByText("CLI command").click();
  await sees(page, "tollbook lock add --unlisted --tool=list_charge --user=pat --reason=INC-3");
  await press(page, "Place lock");
  await sees(page, "Locked: tool list_charge, user pat.");
  await remove("user pat");
  await submit(page, "Add lock", { Server: "ignored", Stop: "All calls", Reason: "INC-3" });
  await sees(page, "Locked: all calls.");
  assert.ok(!(await passes()));
  await remove("all calls");
});

test("a responder locks for a day, and only an administrator changes a lock", async () => {
  await go(responder, "servers?name=shop");
  await submit(responder, buttonAt(responder, "list_charges", "Lock tool"), { Reason: "INC-4" });
  await sees(responder, "Locked: tool list_charges, server shop. The lock expires at");
  assert.ok(!(await passes()));
  await go(responder, "users?name=pat");
  await submit(responder, "Lock", { Reason: "INC-4", Duration: "1h" });
  await sees(responder, "Locked: user pat. The lock expires at");
  await go(responder, "locks");
  assert.deepEqual(await buttons(responder), ["Add lock"]);
  for (const view of ["locks", "servers?name=shop", "users?name=pat"]) {
    await go(approver, view);
    assert.doesNotMatch((await buttons(approver)).join(), /lock|expiry|remove/i, view);
  }
  await go(page, "locks");
  await submit(page, buttonAt(page, "user pat", "Change expiry"), { Duration: "forever" });
  await sees(page, "Expiry changed. The lock lasts until it is removed.");
  await sees(page, "2 locks are active");
  await audit(page);
  await remove("tool list_charges");
  await go(page, "audit-log?view=changes");
  await sees(page, "Placed lock on user pat");
});

test("a policy's automatic locks and budget are shown, and outlast a new rule", async () => {
  const auto_lock = [{ tools: ["close_account"], lock: "grant", for: "1h" }];
  const policy = { ...JSON.parse(POLICY), auto_lock, audit: { denied_bytes_per_day: 5_000_000 } };
  await fixture.command(`policy apply refunds ${fixture.file("new.json", JSON.stringify(policy))}`);
  await go(page, "policies?name=refunds&view=edit");
  await submit(page, "Add rule", { Tool: "send_receipt" });
  await submit(page, "Review and apply");
  await sees(page, "Revision 3 is active");
  await page.getByText("Other fields, as JSON").click();
  const shown = JSON.parse(await page.innerText("details[open] pre"));
  assert.deepEqual(shown, { auto_lock, audit: policy.audit });
});

test("under two-person approval, a lock stays until its removal is approved", async () => {
  await fixture.command("two-person everything");
  await go(page, "locks");
  await submit(page, "Remove");
  await sees(page, "needs two-person approval");
  assert.ok(!(await passes()));
  await go(approver, "approvals");
  await approver.getByRole("link", { name: /^remove lock/ }).click();
  await submit(approver, "Approve");
  await sees(approver, "Request approved");
  assert.ok(await passes());
  await press(page, "Done");
  await sees(page, "No lock is active");
});
