// Clients of npm that are given an address and no token. Each signs in, lists, calls, and prints.
//   node signing_client.mjs legacy|modern|dpop URL CALLBACK then again after a refresh
//   node signing_client.mjs stdio COMMAND...                a bridge does the signing in
import { execFile } from "node:child_process";
import { promisify } from "node:util";

const [kind, ...rest] = process.argv.slice(2);
const old = (part) => import(`@modelcontextprotocol/sdk/client/${part}.js`);
const sdk = ["modern", "dpop"].includes(kind)
  ? await import("@modelcontextprotocol/client")
  : Object.assign({}, ...(await Promise.all(["index", "stdio", "streamableHttp"].map(old))));

async function call(transport) {
  const client = new sdk.Client({ name: kind, version: "1" }, { versionNegotiation: { mode: "auto" } });
  await client.connect(transport);
  for (const { name } of (await client.listTools()).tools) {
    if (!name.endsWith("test_simple_text")) continue;
    console.log(`${name}: ${(await client.callTool({ name, arguments: {} })).content[0].text}`);
  }
  await client.close();
}

async function signIn(url, redirectUrl) {
  const kept = {};
  const authProvider = {
    redirectUrl,
    clientMetadata: { client_name: `TypeScript SDK, ${kind}`, redirect_uris: [redirectUrl] },
    redirectToAuthorization: (address) => { kept.address = address.href; },
  };
  for (const name of ["clientInformation", "tokens", "codeVerifier", "discoveryState"]) {
    authProvider[name] = () => kept[name];
    authProvider[`save${name[0].toUpperCase()}${name.slice(1)}`] = (value) => { kept[name] = value; };
  }
  if (kind === "dpop") {
    const session = sdk.DpopSession.create({ alg: "PS256" });
    authProvider.dpop = () => session;
  }
  const transport = () => new sdk.StreamableHTTPClientTransport(new URL(url), { authProvider });
  const first = transport();
  await call(first).catch((error) => { if (!kept.address) throw error; });
  const browser = await promisify(execFile)(process.env.BROWSER, [kept.address]);
  const back = new URL(browser.stdout).searchParams;
  await first.finishAuth(kind === "legacy" ? back.get("code") : back);
  await call(transport());
  kept.tokens.access_token = "lost";
  await call(transport());
}

if (kind === "stdio") {
  const [command, ...args] = rest;
  await call(new sdk.StdioClientTransport({ command, args, env: process.env }));
} else {
  await signIn(...rest);
}
process.exit(0);
