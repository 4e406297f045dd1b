// A user confirms their agent's calls on My access, with npm's oidc-provider as the provider.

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
import { Fixture } from "./fixture.mjs";

const [browser, fixture] = await Promise.all([launch(), new Fixture().setUp()]);
after(() => Promise.all([browser.close(), fixture.remove()]));
afterEach(() => assert.deepEqual(faults.splice(0), []));

/** @type {(path: string, set: string) => object} */
const asksUnlessKnown = (path, set) => ({
  conditions: [{ path, op: "not_known", value: [set] }],
  ask: "1h",
  approvers: "owner",
});
const policy = {
  version: "1",
  sets: { contacts: { kind: "email", expires: "90d" }, sites: { kind: "host", expires: "30d" } },
  tools: {
    list_charges: { labels: ["untrusted"] },
    send_receipt: {
      deny_if: [asksUnlessKnown("args.to", "contacts"), asksUnlessKnown("args.url", "sites")],
    },
  },
};
await fixture.command(`policy apply refunds ${fixture.file("known.json", JSON.stringify(policy))}`);
await fixture.addProvider();
await fixture.call("list_charges", {});

/** Makes a call that asks, and returns the ID of its request.
 * @type {(values: object) => Promise<string>} */
async function ask(values) {
  assert.match(await fixture.call("send_receipt", values), /APPROVAL NEEDED/);
  return JSON.parse(await fixture.command("approval list --output json")).at(-1).id;
}

/** @type {(id: string) => string} */
const linkTo = (id) => `${fixture.urls.sso}/me/#/confirm/${id}`;

/** @returns {Promise<void>} */
async function authenticate() {
  for (const field of ["login", "password"]) await page.fill(`[name=${field}]`, "pat");
  await press(page, "Sign-in");
}

const first = {
  to: ["bob@example.com", "b\u043eb@example.com\u200b", "<img src=x>"],
  url: "https://docs.example.com/receipts/7",
  subject: "Your receipt",
};
const page = await open(browser, linkTo(await ask(first)));

test("the link survives the sign-in, and shows new values as text with their sources", async () => {
  await press(page, "Sign in with SSO");
  await press(page, "Continue");
  await authenticate();
  await press(page, "Continue");
  await sees(page, "Confirm send_receipt on shop?");
  await sees(page, "list_charges");
  await sees(page, "every URL on this host, in the set sites for 30d");
  assert.deepEqual(await page.locator("dd mark").allInnerTexts(), [
    '"bob@example.com"',
    '"b⟨U+043E⟩b@example.com⟨U+200B⟩"',
    '"<img src=x>"',
    `"${first.url}"`,
  ]);
  assert.equal(await page.locator("img").count(), 0);
  await audit(page);
});

test("a signed-in user authenticates again to confirm and remember", async () => {
  await press(page, "Confirm and remember");
  await authenticate();
  await sees(page, "Values remembered: 2.");
  await sees(page, "was not remembered: it is malformed");
  assert.match(await fixture.call("send_receipt", first), /Done/);
  assert.match(await fixture.call("send_receipt", { url: "docs.example.com/other" }), /Done/);
});

test("the provider's session alone confirms nothing, and rejecting needs no more", async () => {
  await ask({ to: "eve@example.org" });
  await follow(page, "Back to My access");
  await follow(page, "send_receipt on shop");
  const [sent] = await Promise.all([page.waitForRequest(/max_age=0/), press(page, "Confirm once")]);
  await page.locator("[name=password]").waitFor();
  await page.goto(sent.url().replace("max_age=0", "max_age=9999").replace("&prompt=login", ""));
  await sees(page, /not confirmed: .*(ignored max_age=0|already used)/);
  await press(page, "Reject");
  await sees(page, "Call rejected");
  assert.doesNotMatch(await fixture.call("send_receipt", { to: "eve@example.org" }), /Done/);
});

test("five calls take one authentication, and a later one is not covered", async () => {
  const calls = [1, 2, 3, 4, 5].map((number) => ({
    notes: "x".repeat(3000),
    to: `${number}@a.org`,
  }));
  for (const values of calls) await ask(values);
  await follow(page, "Back to My access");
  await follow(page, "Review all 5 pending calls");
  await sees(page, "5 calls wait for you");
  await press(page, "Confirm once");
  await sees(page, "Select at least one call");
  await page.getByLabel("Select all").check();
  await audit(page);
  await ask({ to: "late@example.org" });
  await press(page, "Confirm once");
  await authenticate();
  await sees(page, "5 calls confirmed");
  for (const values of calls) assert.match(await fixture.call("send_receipt", values), /Done/);
  assert.match(await fixture.call("send_receipt", { to: "late@example.org" }), /APPROVAL NEEDED/);
});

test("a link with a code in it decides nothing", async () => {
  const id = await ask({ to: "mal@example.org" });
  await page.goto(linkTo(id).replace("#", "?code=x&state=y#"));
  await sees(page, "started in another tab");
  assert.match(await fixture.command(`approval show ${id}`), /waiting/);
});

test("a user removes a known value, and an approver remembers it again", async () => {
  await page.goto(`${fixture.urls.sso}/me`);
  await sees(page, "Known values: contacts");
  await audit(page);
  await submit(page, buttonAt(page, "bob@example.com", "Remove"));
  await sees(page, "This set is empty.");
  const id = await ask({ to: "bob@example.com" });
  const approver = await open(browser, fixture.urls.admin);
  await approver
    .getByLabel("Your token")
    .fill(await fixture.command("role add ben --role approver"));
  await press(approver, "Sign in");
  await sees(approver, "Needs attention");
  await go(approver, "approvals");
  await approver.locator("tr", { hasText: /to: "bob@example.com".*0 of 1/s }).waitFor();
  await audit(approver);
  await go(approver, `approvals?id=${id}`);
  await sees(approver, "Yes, after authenticating again");
  await audit(approver);
  await submit(approver, "Approve and remember");
  await sees(approver, "Request approved. Values remembered: 1.");
  await follow(approver, "History");
  await approver.locator("tr", { hasText: "ben approved" }).waitFor();
  await audit(approver);
});
