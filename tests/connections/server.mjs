// A minimal MCP server on Node's own HTTP server. It prints the invoice of each call.

import { createServer } from "node:http";
import { text } from "node:stream/consumers";

const RESULTS = {
  initialize: { protocolVersion: "2025-11-25", capabilities: { tools: {} } },
  "tools/list": { tools: [{ name: "pay", inputSchema: { type: "object" } }] },
  "tools/call": { content: [{ type: "text", text: "paid" }] },
};

createServer(async (request, response) => {
  const { id, method, params } = JSON.parse((await text(request)) || "{}");
  if (method === "tools/call") {
    console.log(`paid ${params.arguments.invoice}`);
  }
  if (id === undefined) {
    response.writeHead(202).end();
    return;
  }
  response.setHeader("content-type", "application/json");
  response.end(JSON.stringify({ jsonrpc: "2.0", id, result: RESULTS[method] ?? {} }));
}).listen(Number(process.argv[2]), "127.0.0.1");
