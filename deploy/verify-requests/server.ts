// An MCP server on the official TypeScript SDK that accepts only the gateway's requests.
//   npm install @modelcontextprotocol/server @modelcontextprotocol/node jose
//   node server.ts PORT URL ISSUER JWKS_URL
import { createServer } from "node:http";
import { toNodeHandler } from "@modelcontextprotocol/node";
import { createMcpHandler, McpServer } from "@modelcontextprotocol/server";
import { requireGateway } from "./verify.ts";

const [port, audience, issuer, jwks] = process.argv.slice(2);

const mcp = createMcpHandler(({ authInfo }) => {
  const server = new McpServer({ name: "example", version: "1" });
  server.registerTool("whoami", { description: "Name the user who called." }, async () => ({
    content: [{ type: "text", text: String(authInfo?.extra?.user) }],
  }));
  return server;
});

const fetch = requireGateway({ audience, issuer, jwks }, (request, caller) => {
  const authInfo = { token: "", clientId: caller.sub ?? "", scopes: [], extra: caller };
  return mcp.fetch(request, { authInfo });
});
createServer(toNodeHandler({ fetch })).listen(Number(port), "127.0.0.1");
