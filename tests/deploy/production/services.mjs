// The HTTPS services of the production lab, told apart by host name: the identity provider (npm's
// oidc-provider), the MCP server's front, a stand-in for Slack, and the front of MinIO. Also a syslog
// receiver. `services.crt` and `services.key` are in the working directory.
//
//   node services.mjs MODULES_DIR SERVER_URL MINIO_URL

import { appendFileSync, readFileSync } from "node:fs";
import http from "node:http";
import https from "node:https";
import { pipeline } from "node:stream";
import tls from "node:tls";

const [modules, serverUrl, minioUrl] = process.argv.slice(2);
const { default: Provider } = await import(`${modules}/oidc-provider/lib/index.js`);

const GROUPS = {
  anna: ["platform"],
  ben: ["security"],
  cora: ["support"],
  carl: ["support"],
  dana: ["developers"],
};
const secret = (name) => readFileSync(`inputs/secrets/${name}`, "utf8").trim();

const provider = new Provider("https://login.example.com", {
  clients: [
    {
      client_id: "tollbook",
      client_secret: secret("sso.secret"),
      grant_types: ["authorization_code", "refresh_token"],
      redirect_uris: ["https://sso.example.com/signed-in"],
    },
  ],
  claims: { email: ["email", "email_verified", "groups"] },
  findAccount: (_, sub) => ({
    accountId: sub,
    claims: () => ({ sub, email: `${sub}@example.com`, email_verified: true, groups: GROUPS[sub] }),
  }),
});

function forward(request, response, url, headers) {
  const onward = http.request(url, { method: request.method, headers }, (answer) => {
    response.writeHead(answer.statusCode, answer.headers).flushHeaders();
    pipeline(answer, response, () => {});
  });
  request.pipe(onward).on("error", () => response.destroy());
}

const HOSTS = {
  "login.example.com": provider.callback(),
  "s3.example.com": (request, response) =>
    forward(request, response, minioUrl + request.url, request.headers),
  "payments.example.com": (request, response) => {
    const { authorization, host: _, ...headers } = request.headers;
    if (authorization !== `Bearer ${secret("payments.key")}`) return response.writeHead(401).end();
    forward(request, response, serverUrl, headers);
  },
  "slack.example.com": (request, response) => {
    request.on("data", (chunk) => appendFileSync("slack.received", chunk));
    request.on("end", () => response.end("ok"));
  },
};

const keys = { cert: readFileSync("services.crt"), key: readFileSync("services.key") };
const route = (request, response) =>
  (HOSTS[request.headers.host] ?? (() => response.writeHead(404).end()))(request, response);

/** Stores whole messages, one a line, so that those of two connections do not mix. */
function receiveSyslog(socket) {
  let unread = Buffer.alloc(0);
  socket.on("error", () => {});
  socket.on("data", (chunk) => {
    unread = Buffer.concat([unread, chunk]);
    // Each message follows its length and a space.
    for (let space = unread.indexOf(" "); space > 0; space = unread.indexOf(" ")) {
      const end = space + 1 + Number(unread.subarray(0, space).toString());
      if (unread.length < end) break;
      appendFileSync("syslog.received", `${unread.subarray(space + 1, end)}\n`);
      unread = unread.subarray(end);
    }
  });
}

tls.createServer(keys, receiveSyslog).listen(6514);
https.createServer(keys, route).listen(443, () => console.log("listening"));
