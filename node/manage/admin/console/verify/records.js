// Record syntax: FORMAT.md, 2. Each row is compiled to a pattern for the canonical encoding.

/** As in FORMAT.md; a test compares the two. */
const ROWS_TEXT = `
{common}   v:int k call? t:int node:u32
{newer}    gs:int? grant?
access     actor action query?
admin      actor action target name revision:int before? after? fields:text+text+text*24?2
approval   grant request person decision reason? call_digest policy_digest tool_definition?
baseline   object target name revision:int fields:text+text*24?
census     grants:text+int*192? grants_more:more? unused:*64?2
clock      stamp:int accepted:bool
config     epoch:u32 members:u32+text+text*32? members_more:more?
connection grant? label? owner? server server_name? host? port:u32? decision reason count:int
deny_auth  source reason grant? count:int issuer?2 subject?2
erase      actor grant day:int
genesis    origin log_key members:u32+text*32? members_more:more? software prior?
intent     gs:int grant label owner? client session? server server_name method tool?
           tool_definition? verdict:verdict policy:policy? grant_revision:int server_revision:int
           reservations:counter*24? reservations_more:more? argument_keys:*64?
           argument_keys_more:more? commitments:text+text*64? commitments_more:more? clear:text+text*8?
           clear_more:more? traceparent? rpc_id? from?2 resumes?2 sign_in?2 request?2
           payload:payload?2 payload_missing?2 shadow?2 shadow_rule?2 sender?2 certificate?2
           dpop_key?2 receipt_key?2 conversation?2 tool_call_id?2 task_of?2 reported?2
           stage?2 unreported:more?2 prompt?2 groups?2 local_time?2 claims_commitment?2 claims?2
           issuer?2 subject?2 policy_team?2 guardrails:text+text*12?2 shadow_of?2 mark_key?2
           marks:text+int*100?2 checks:text+text*16?2 check_reason_commitment?2 check_reason?2
key        epoch:u32 actor former log_key signatures?2
list       gs:int grant server offered:u32 shown:u32 offered_hash shown_hash policy:policy?
           issuer?2 subject?2
manifest   server server_name tools:u32 before? after tool?2 state?2 findings:*16?2
node       event:event
outcome    gs:int grant status cause? bytes:int duration_us:int refunds:counter*24?
           refunds_more:more? late:true? result_commitment? credentials:text+int*16?2
           credentials_more:more?2 inspected?2 finds:text+int*16?2 delivered_commitment?2
           seen:text+int*16?2 payload:payload?2 payload_missing?2 checks:text+text*16?2
           check_reason_commitment?2 check_reason?2
prune      actor before:int objects
refused    gs:int grant reason count:int tool?2 rule?2
seal       chain index:int frame:int term:int log_index:int config_epoch:u32 previous? beacon?
software   server server_name change reported_name? reported_version? ecosystem? package?
           package_version? sha256? previous? skipped:more?
state      digest
text       of digest part:u32 parts:u32 chunk
{counter}  counter window scope window_start:int amount:int
{payload}  file:int at:int bytes:u32 hash
{policy}   name revision:int digest
event=lead       term:int
event=recovered  boot epoch:u32
event=refused    boot software start:int
event=start      boot software start:int
event=           boot software
verdict=allow
verdict=deny     rule pointer? reason? message?
`;

/** @typedef {{name: string, type: string, most: number, optional: boolean, since: number}} Field */
/** @type {Map<string, Field[]>} */
const ROWS = new Map();
for (const [, row, rest] of ROWS_TEXT.matchAll(/^(\S+)(.*(?:\n .*)*)/gm)) {
  const fields = [...rest.matchAll(/(\w+):?([\w+]*)\*?(\d*)(\??)(2?)/g)];
  ROWS.set(
    row,
    fields.map(([, name, type, most, mark, since]) => ({
      name,
      type,
      most: +most,
      optional: !!mark,
      since: +since,
    })),
  );
}

const PLAIN = String.raw`[^"\\\0-\x1f\x7f-\x9f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069\ufeff]*`;
const ESCAPED = "00[0189][0-9a-f]|007f|061c|200[ef]|202[89a-e]|206[6-9]|feff";
const TEXT = String.raw`"${PLAIN}(?:\\(?:["\\]|u(?:${ESCAPED}))${PLAIN})*"`;
const INTEGER = `(?:${below(2n ** 53n)}|"(?!${below(2n ** 53n)}")${below(2n ** 64n)}")`;
/** @type {Record<string, string>} */
const TYPES = {
  int: INTEGER,
  more: `(?!0)${INTEGER}`,
  u32: below(2n ** 32n),
  bool: "(?:true|false)",
  true: "true",
};
const NUMBER = String.raw`-?\d{1,32}(?:\.\d{1,32})?(?:[eE][+-]?\d\d?)?(?!\d)`;
const TOKEN = new RegExp(`${TEXT}|${NUMBER}|true|false|null|[[\\]{}:,]`, "gy");
/** By version and kind.
 * @type {Map<string, RegExp>} */
const patterns = new Map();

/** A pattern for the whole numbers below a limit.
 * @type {(limit: bigint) => string} */
function below(limit) {
  const digits = String(limit);
  const asLong = [...digits].flatMap((digit, at) =>
    digit === "0" ? [] : `${digits.slice(0, at)}[0-${+digit - 1}]\\d{${digits.length - at - 1}}`,
  );
  return `(?:0|(?!0)(?:\\d{1,${digits.length - 1}}|${asLong.join("|")}))`;
}

/** @type {(name: string) => Field[]} */
const rowOf = (name) => ROWS.get(name) ?? [];

/** Each member with a comma before it.
 * @type {(fields: Field[], version: number) => string} */
function membersPattern(fields, version) {
  const members = fields
    .filter(({ since }) => since <= version)
    .map(({ name, type, most, optional }) => {
      const one = valuePattern(type, version);
      const member = `,"${name}":${most ? `\\[${one}(?:,${one}){0,${most - 1}}\\]` : one}`;
      return optional ? `(?:${member})?` : member;
    });
  return members.join("");
}

/** @type {(type: string, version: number) => string} */
function valuePattern(type, version) {
  if (type.includes("+"))
    return `\\[${type.split("+").map((one) => valuePattern(one, version))}\\]`;
  if (ROWS.has(`{${type}}`)) return `\\{${membersPattern(rowOf(`{${type}}`), version).slice(1)}\\}`;
  const values = [...ROWS.keys()]
    .filter((row) => row.startsWith(`${type}=`))
    .map((row) => row.split("=")[1]);
  const other = `(?!"(?:${values.filter(Boolean).join("|")})")${TEXT}`;
  const each = values.map(
    (value) => (value ? `"${value}"` : other) + membersPattern(rowOf(`${type}=${value}`), version),
  );
  return each.length ? `(?:${each.join("|")})` : (TYPES[type] ?? TEXT);
}

/** The members or elements of a JSON object or list, each as its tokens.
 * @type {(tokens: string[]) => string[][]} */
function partsOf(tokens) {
  /** @type {string[][]} */
  const parts = [[]];
  let depth = 0;
  for (const token of tokens.slice(1, -1)) {
    depth += Number("[{".includes(token)) - Number("]}".includes(token));
    must(depth <= 32, "record");
    if (token === "," && !depth) parts.push([]);
    else parts[parts.length - 1].push(token);
  }
  return parts;
}

/** A value without the fields that a newer version has added.
 * @type {(tokens: string[], row: Field[], passed: {members: number}) => string} */
function withoutNewer(tokens, row, passed) {
  if (!row.length || tokens.length <= 2) return tokens.join("");
  if (tokens[0] === "[") return `[${partsOf(tokens).map((one) => withoutNewer(one, row, passed))}]`;
  const [fields, kept] = [[...row], /** @type {string[]} */ ([])];
  for (const [key, , ...value] of partsOf(tokens)) {
    const type = fields.find(({ name }) => key === `"${name}"`)?.type;
    if (type === undefined && kept.length) {
      passed.members += 1;
      continue;
    }
    fields.push(...(ROWS.get(`${type}=${value[0].slice(1, -1)}`) ?? rowOf(`${type}=`)));
    kept.push(`${key}:${withoutNewer(value, rowOf(`{${type}}`), passed)}`);
  }
  return `{${kept}}`;
}

/** The fields that FORMAT.md names; nothing if only a newer version can read the record.
 * @type {(bytes: Uint8Array, passed: {members: number, records: number}) => Fields | undefined} */
function readRecord(bytes, passed) {
  let text = decoded(bytes);
  const [, version, kind] = /^\{"v":([12]),"k":"(\w+)"/.exec(text) ?? [];
  const row = ROWS.has(kind) ? kind : "{newer}";
  if (row !== kind && version !== "2") {
    must(text.startsWith('{"v":'), "record");
    return;
  }
  const fields = () => [...rowOf("{common}"), ...rowOf(row)];
  const pattern =
    patterns.get(version + row) ??
    new RegExp(`^\\{${membersPattern(fields(), +version).slice(1)}\\}$`);
  patterns.set(version + row, pattern);
  if (!pattern.test(text)) {
    const tokens = text.match(TOKEN) ?? [];
    must(version === "2" && tokens.join("") === text, "record");
    try {
      JSON.parse(text);
    } catch {
      throw new Stop("record");
    }
    text = withoutNewer(tokens, fields(), passed);
    must(pattern.test(text), "record");
  }
  passed.records += Number(row !== kind);
  return JSON.parse(text);
}

/** An integer has one form: a number below 2^53, else a bigint.
 * @type {(value: number | string | bigint) => number | bigint} */
const integer = (value) => (Number(value) < 2 ** 53 ? Number(value) : BigInt(value));
