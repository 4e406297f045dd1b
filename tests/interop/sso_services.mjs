// What stands around three nodes in a company: its provider (npm's oidc-provider), a server that
// takes only that provider's tokens, and a balancer that changes the node at each request.
//   node sso_services.mjs '{"provider":PORT,"notes":PORT,"shop":PORT,"balancer":PORT,"nodes":[PORT]}'
// `cert.pem` and `key.pem` are in the working directory.
import { existsSync, readFileSync } from "node:fs";
import http from "node:http";
import https from "node:https";
import { pipeline } from "node:stream";
import Provider from "oidc-provider";

const ports = JSON.parse(process.argv[2]);
// Another site than the gate's, so that the browser's rules for cookies apply.
const issuer = `http://localhost:${ports.provider}`;
const resource = `http://127.0.0.1:${ports.notes}/mcp`;

// A test changes the user's groups by writing this file.
const groups = () => (existsSync("groups.json") ? JSON.parse(readFileSync("groups.json")) : ["support"]);

const provider = new Provider(issuer, {
  clients: [{
    client_id: "tollbook",
    client_secret: process.env.CLIENT_SECRET,
    grant_types: ["authorization_code", "refresh_token"],
    redirect_uris: [`https://127.0.0.1:${ports.balancer}/signed-in`],
  }],
  scopes: ["openid", "offline_access", "notes"],
  claims: { email: ["email", "email_verified", "groups"] },
  findAccount: (_, sub) => ({
    accountId: sub,
    claims: () => ({ sub, email: `${sub}@acme.example`, email_verified: true, groups: groups() }),
  }),
  features: {
    registration: { enabled: true },
    revocation: { enabled: true },
    resourceIndicators: { getResourceServerInfo: () => ({ scope: "notes", accessTokenTTL: 4 }) },
  },
});
provider.on("grant.success", ({ oidc }) => {
  console.log(oidc.client.clientId === "tollbook" ? "person" : "server", oidc.params.grant_type);
});
provider.on("grant.revoked", () => console.log("revoked"));

function pass(request, response, port) {
  const { method, url: path, headers } = request;
  const onward = http.request({ host: "127.0.0.1", port, method, path, headers }, (answer) => {
    response.writeHead(answer.statusCode, answer.headers).flushHeaders();
    pipeline(answer, response, () => {});
  });
  request.pipe(onward).on("error", () => response.destroy());
}

async function notes(request, response) {
  // The SDKs leave it to their users to take the browser's answer.
  if (request.url.startsWith("/callback")) return response.end("Signed in.");
  if (request.url === "/.well-known/oauth-protected-resource/mcp") {
    const about = { resource, authorization_servers: [issuer], scopes_supported: ["notes"] };
    return response.setHeader("content-type", "application/json").end(JSON.stringify(about));
  }
  const token = await provider.AccessToken.find(request.headers.authorization?.slice(7));
  if (token?.aud === resource && !token.isExpired) return pass(request, response, ports.shop);
  response.writeHead(401, { "www-authenticate": "Bearer" }).end();
}

let turn = 0;
const balance = (request, response) => pass(request, response, ports.nodes[turn++ % 3]);
const tls = { cert: readFileSync("cert.pem"), key: readFileSync("key.pem") };
provider.listen(ports.provider, "127.0.0.1");
http.createServer(notes).listen(ports.notes, "127.0.0.1");
https.createServer(tls, balance).listen(ports.balancer, "127.0.0.1", () => console.log("listening"));
