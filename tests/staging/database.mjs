// A server of the official TypeScript SDK whose sessions have state: the selected database. It
// appends the ID of each call to JOURNAL.
//
//   node database.mjs JOURNAL          over stdio
//   node database.mjs JOURNAL PORT     over HTTPS, with `services.crt` in the working directory
//
// While the working directory has the file `database.status`, each request gets that HTTP status.

import { randomUUID } from "node:crypto";
import { appendFileSync, readFileSync } from "node:fs";
import https from "node:https";
import { McpServer } from "@modelcontextprotocol/sdk/server/mcp.js";
import { StdioServerTransport } from "@modelcontextprotocol/sdk/server/stdio.js";
import { StreamableHTTPServerTransport } from "@modelcontextprotocol/sdk/server/streamableHttp.js";
import { z } from "zod";

const [journal, port] = process.argv.slice(2);
const sessions = new Map();

function createSession() {
  const server = new McpServer({ name: "database", version: "1" });
  const annotations = { readOnlyHint: true, openWorldHint: false };
  let selected = "production";
  const respond = (request) => {
    appendFileSync(journal, `${request._meta.callId}\n`);
    return { content: [{ type: "text", text: `database ${selected}` }] };
  };
  const inputSchema = { name: z.string() };
  server.registerTool("select_database", { inputSchema, annotations }, ({ name }, request) => {
    selected = name;
    return respond(request);
  });
  server.registerTool("count_rows", { annotations }, respond);
  return server;
}

function plannedStatus() {
  try {
    return Number(readFileSync("database.status", "utf8"));
  } catch {
    return null;
  }
}

async function handle(request, response) {
  const status = plannedStatus();
  if (status) return response.writeHead(status).end();
  const id = request.headers["mcp-session-id"];
  if (id && !sessions.has(id)) return response.writeHead(404).end();
  if (id) return sessions.get(id).handleRequest(request, response);
  const transport = new StreamableHTTPServerTransport({
    sessionIdGenerator: randomUUID,
    onsessioninitialized: (created) => sessions.set(created, transport),
    onsessionclosed: (closed) => sessions.delete(closed),
  });
  await createSession().connect(transport);
  return transport.handleRequest(request, response);
}

if (port) {
  const keys = { cert: readFileSync("services.crt"), key: readFileSync("services.key") };
  https.createServer(keys, handle).listen(Number(port), () => console.log("listening"));
} else {
  await createSession().connect(new StdioServerTransport());
}
