// The Approvals page: pending calls and changes. A request is always shown in full.

import { action, command, refresh } from "./actions.js";
import { api, path } from "./api.js";
import {
  box,
  counted,
  el,
  facts,
  field,
  foreign,
  heading,
  line,
  link,
  number,
  section,
  table,
  time,
} from "./dom.js";

/** @type {Page} */
export async function page({ query: { id }, me }) {
  if (!id) return list(await api("approvals"));
  /** @type {Api["AskedCallInFull"]} */
  const asked = await api(path("approvals", id));
  const { change, status, owner, approvers } = asked;
  const about = facts({
    Change: change,
    Digest: asked.digest,
    [change ? "Proposed by" : "Owner"]: foreign(owner),
    Grant: asked.grant,
    Server: asked.server,
    Tool: foreign(asked.tool),
    Rules: asked.rules.map((rule) => box("", rule)),
    "Labelled data received": Object.entries(asked.seen).map(([label, bytes]) =>
      box("", `${number(bytes)} bytes of ${label}`),
    ),
    Approvals: [`${approvers.length} of ${asked.people} `, foreign(approvers.join(", "))],
    Expires: time(asked.until),
  });
  const differences = (asked.differences ?? []).map(({ direction, tool, text }) => [
    el("strong", {}, direction),
    foreign(tool),
    text,
  ]);
  const sent = [asked.arguments, asked.other_params].map(
    (json) => json && el("pre", {}, withoutPadding(json)),
  );
  return [
    heading(
      `This ${change ? "change" : "call"} ${status === "waiting" ? "is pending approval" : `is ${status.replace("refused", "rejected")}`}`,
    ),
    section(
      "Request",
      about,
      sent,
      table(["Effect", "Tool", "Difference"], differences),
      asked.text && el("pre", {}, asked.text.replaceAll("\r", "")),
    ),
    status === "waiting" && section("Your decision", decision(asked, me)),
  ];
}

/** @type {(asked: Api["AskedCallInFull"], me: Api["Me"]) => Child} */
function decision({ id, change, owner, is_action }, me) {
  if (!me.is_person)
    return line(
      "A node's admin.token cannot approve or reject requests. Sign in with your own token.",
    );
  const isOwn = owner?.toLowerCase() === me.name.toLowerCase();
  const approves = is_action ? "Approve action once" : "Approve and apply change";
  const give = action({
    label: change ? approves : "Approve call once",
    fields: field("Comment (optional)", { name: "reason" }),
    words: ({ reason }) => ["approval", "approve", id, reason && `--reason=${reason}`],
    run: (body) =>
      api(path("approvals", id, "give"), { body }).then(() => done("Request approved.")),
  });
  const refuse = action({
    label: isOwn ? "Withdraw request" : "Reject request",
    fields: [
      field("Reason", { name: "reason", required: true }),
      !change && field("Message to the agent", { name: "message" }),
    ],
    words: ({ reason, message }) =>
      ["approval", "reject", id, `--reason=${reason}`].concat(
        message ? [`--message=${message}`] : [],
      ),
    run: (body) =>
      api(path("approvals", id, "refuse"), { body }).then(() =>
        done(isOwn ? "Request withdrawn." : "Request rejected."),
      ),
  });
  return isOwn ? [line("You cannot approve your own request."), change && refuse] : [give, refuse];
}

/** An approved call may have passed already, and then its request is gone.
 * @type {(notice: string) => undefined} */
function done(notice) {
  history.pushState(null, "", "#/approvals");
  return refresh(notice);
}

/** @type {(all: Api["AskedCall"][]) => Child[]} */
function list(all) {
  const waiting = all.filter(({ status }) => status === "waiting");
  const rows = waiting
    .slice(0, 500)
    .map(({ id, change, tool, owner, until }) => [
      link(id, "approvals", { id }),
      foreign(change ?? tool),
      foreign(owner),
      time(until),
    ]);
  return [
    heading(`${counted(waiting.length, "request is", "requests are")} pending approval`),
    table(["Request", "Tool or change", "User", "Expires"], rows),
    command("approval", "list"),
  ];
}

/** Counts long runs of white space in JSON, which could push the rest of a value out of sight.
 * @type {(json: string) => string} */
function withoutPadding(json) {
  return json.replace(/((?:\s|\\[nrt]){33,})|\\./g, (all, run) =>
    run ? `<${run.replaceAll("\\", "").length} blank characters>` : all,
  );
}
