// Real clients of npm: the SDK of the legacy era, over HTTP or with `tollbook connect` as its server,
// and the client of 2026-07-28. Does what it is told and prints what it saw:
//   node client.mjs URL TOKEN '[{"list":true},{"call":"echo","arguments":{...}}]' [legacy|modern|stdio]
// `fill` beside `arguments` is how long one more of them is.
// `stdio` takes the program from TOLLBOOK, and a file that holds the token in the token's place.
const [url, token, steps, kind = "legacy"] = process.argv.slice(2);
const requestInit = { headers: token === "-" ? {} : { Authorization: `Bearer ${token}` } };
const info = { name: `peer-ts-${kind}`, version: "1" };

async function open() {
  if (kind === "modern") {
    const { Client, StreamableHTTPClientTransport } = await import("@modelcontextprotocol/client");
    const client = new Client(info, { versionNegotiation: { mode: "auto" } });
    return [client, new StreamableHTTPClientTransport(new URL(url), { requestInit })];
  }
  const { Client } = await import("@modelcontextprotocol/sdk/client/index.js");
  if (kind === "stdio") {
    const { StdioClientTransport } = await import("@modelcontextprotocol/sdk/client/stdio.js");
    const args = ["connect", url, "--token-file", token];
    return [new Client(info), new StdioClientTransport({ command: process.env.TOLLBOOK, args })];
  }
  const { StreamableHTTPClientTransport } = await import(
    "@modelcontextprotocol/sdk/client/streamableHttp.js"
  );
  return [new Client(info), new StreamableHTTPClientTransport(new URL(url), { requestInit })];
}

const seen = [];
try {
  const [client, transport] = await open();
  await client.connect(transport);
  for (const step of JSON.parse(steps)) {
    try {
      if (step.list) {
        seen.push((await client.listTools()).tools.map((tool) => tool.name).sort());
      } else {
        const fill = step.fill ? { text: "A".repeat(step.fill) } : {};
        seen.push(await client.callTool({ name: step.call, arguments: { ...step.arguments, ...fill } }));
      }
    } catch (error) {
      seen.push({ error: { code: error.code, message: error.message } });
    }
  }
  await transport.terminateSession?.();
  await client.close();
} catch (error) {
  seen.push({ failed: { code: error.code, message: error.message } });
}
console.log(JSON.stringify(seen));
process.exit(0);
