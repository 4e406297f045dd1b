// Adds a grant's token to each request, because the conformance suite knows no tokens:
//   node token_proxy.mjs PORT URL TOKEN [PREFIX]
// The suite also has fixed names for tools and prompts. With PREFIX, names get it on their way to
// the gateway, and lose it on their way back. All else passes as it is.
import http from "node:http";
import { buffer } from "node:stream/consumers";

const [port, url, token, prefix] = process.argv.slice(2);
const { hostname, port: to, pathname: path } = new URL(url);

function addPrefix(body, headers) {
  const text = body.toString();
  if (!prefix || !/"(tools\/call|prompts\/get|ref\/prompt)"/.test(text)) return body;
  const message = JSON.parse(text);
  const named = message.params?.ref ?? message.params;
  if (typeof named?.name !== "string") return body;
  if (headers["mcp-name"] === named.name) headers["mcp-name"] = `${prefix}_${named.name}`;
  named.name = `${prefix}_${named.name}`;
  return Buffer.from(JSON.stringify(message));
}

http.createServer(async (request, response) => {
  const headers = { ...request.headers, authorization: `Bearer ${token}` };
  const body = addPrefix(await buffer(request), headers);
  if (headers["content-length"]) headers["content-length"] = body.length;
  const onward = http.request({ hostname, port: to, path, method: request.method, headers }, async (answer) => {
    answer.on("error", () => response.destroy());
    if (prefix && /"(tools|prompts)\/list"/.test(body)) {
      const list = (await buffer(answer)).toString().replaceAll(`"name":"${prefix}_`, '"name":"');
      delete answer.headers["content-length"];
      return response.writeHead(answer.statusCode, answer.headers).end(list);
    }
    response.writeHead(answer.statusCode, answer.headers);
    response.flushHeaders();
    answer.pipe(response);
  });
  onward.on("error", () => response.destroy());
  response.on("close", () => onward.destroy());
  onward.end(body);
}).listen(Number(port), "127.0.0.1");
