// Users of the official TypeScript client. Each line of stdin is a request of `sdk_kit.py`, and each
// line of stdout is the response to one.

import { createInterface } from "node:readline";
import { Client, StreamableHTTPClientTransport } from "@modelcontextprotocol/client";

const clients = new Map();
// The SDK's own messages must stay out of the responses.
globalThis.console = new console.Console(process.stderr);

/** Like an editor, it closes its former connection without ending the session. */
async function connect(url, token) {
  await clients.get(token)?.close();
  const client = new Client({ name: "typescript-sdk", version: "1" });
  const requestInit = { headers: { Authorization: `Bearer ${token}` } };
  clients.set(token, client);
  await client.connect(new StreamableHTTPClientTransport(new URL(url), { requestInit }));
  if (client.getServerCapabilities().prompts) await client.listPrompts();
  return client.listTools();
}

async function respond({ url, token, call }) {
  try {
    return { result: await (call ? clients.get(token).callTool(call) : connect(url, token)) };
  } catch (error) {
    return { error: { code: error.code, message: String(error), data: error.data } };
  }
}

for await (const line of createInterface({ input: process.stdin })) {
  const request = JSON.parse(line);
  respond(request).then((response) => {
    process.stdout.write(`${JSON.stringify({ id: request.id, ...response })}\n`);
  });
}
process.exit();
