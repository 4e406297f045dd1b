// Users of the official TypeScript client. Each line of stdin is a task of `day.py`, and each line
// of stdout is the result of one.

import { createInterface } from "node:readline";
import { Client, StreamableHTTPClientTransport } from "@modelcontextprotocol/client";

const url = new URL(process.argv[2]);
const clients = new Map();

/** Like an editor, it closes its former connection without ending the session. */
async function connect(token) {
  await clients.get(token)?.close();
  const client = new Client({ name: "working-day", version: "1" });
  const requestInit = { headers: { Authorization: `Bearer ${token}` } };
  await client.connect(new StreamableHTTPClientTransport(url, { requestInit }));
  clients.set(token, client);
  await client.listPrompts();
  return client.listTools();
}

for await (const line of createInterface({ input: process.stdin })) {
  const { token, call } = JSON.parse(line);
  const done = call ? clients.get(token).callTool(call) : connect(token);
  done
    .catch((error) => ({ isError: true, error: String(error) }))
    .then((result) => process.stdout.write(`${JSON.stringify({ token, result })}\n`));
}
process.exit();
