// A server with what the conformance suite calls, on npm's @modelcontextprotocol/server: each tool,
// resource and prompt does what its scenario asks for.
//   node conformance_server.mjs PORT      over HTTP, at /mcp
//   node conformance_server.mjs stdio     as a program
import { randomUUID } from "node:crypto";
import {
  acceptedContent, classifyInboundRequest, CLIENT_CAPABILITIES_META_KEY, createMcpHandler,
  createRequestStateCodec, fromJsonSchema, inputRequired, isInitializeRequest, McpServer, ResourceTemplate,
} from "@modelcontextprotocol/server";
import { serveStdio } from "@modelcontextprotocol/server/stdio";

const PIXEL =
  "iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAADUlEQVR42mP8z8DwHwAFBQIAX8jx0gAAAABJRU5ErkJggg==";
const SILENCE = "UklGRiYAAABXQVZFZm10IBAAAAABAAEAQB8AAAB9AAACABAAZGF0YQIAAAA=";
const text = (text) => ({ type: "text", text });
const image = { type: "image", data: PIXEL, mimeType: "image/png" };
const resource = (uri, mimeType, text) => ({ type: "resource", resource: { uri, mimeType, text } });
const said = (...content) => ({ content });
const pause = (ms) => new Promise((done) => setTimeout(done, ms));
const object = (properties, required = []) => ({ type: "object", properties, required });
const form = (message, properties, required = Object.keys(properties)) =>
  inputRequired.elicit({ message, requestedSchema: object(properties, required) });
const prompt = (question) =>
  inputRequired.createMessage({ messages: [{ role: "user", content: text(question) }], maxTokens: 50 });

const state = createRequestStateCodec({ key: crypto.getRandomValues(new Uint8Array(32)) });
/** How a session's stream is closed in the middle of a call; only over HTTP. */
const streams = new Map();

const PLAIN = {
  test_simple_text: [text("This is a simple text response for testing.")],
  test_image_content: [image],
  test_audio_content: [{ type: "audio", data: SILENCE, mimeType: "audio/wav" }],
  test_embedded_resource: [resource("test://embedded-resource", "text/plain", "An embedded resource.")],
  test_multiple_content_types: [
    text("Multiple content types test:"), image,
    resource("test://mixed-content-resource", "application/json", '{"test":"data","value":123}'),
  ],
  test_streaming_elicitation: [text("Nothing is asked here.")],
};

const DEFAULTS = {
  name: { type: "string", default: "John Doe" },
  age: { type: "integer", default: 30 },
  score: { type: "number", default: 95.5 },
  status: { type: "string", enum: ["active", "inactive", "pending"], default: "active" },
  verified: { type: "boolean", default: true },
};
const titled = (one, two, three) => [
  { const: "value1", title: one }, { const: "value2", title: two }, { const: "value3", title: three },
];
const ENUMS = {
  untitledSingle: { type: "string", enum: ["option1", "option2", "option3"] },
  titledSingle: { type: "string", oneOf: titled("First", "Second", "Third") },
  legacyEnum: { type: "string", enum: ["opt1", "opt2", "opt3"], enumNames: ["One", "Two", "Three"] },
  untitledMulti: { type: "array", minItems: 1, maxItems: 3,
    items: { type: "string", enum: ["option1", "option2", "option3"] } },
  titledMulti: { type: "array", minItems: 1, maxItems: 3, items: { anyOf: titled("A", "B", "C") } },
};
const SCHEMA = {
  $schema: "https://json-schema.org/draft/2020-12/schema",
  type: "object",
  $defs: { address: { $anchor: "addressDef", type: "object",
    properties: { street: { type: "string" }, city: { type: "string" } } } },
  properties: {
    name: { type: "string" }, address: { $ref: "#/$defs/address" },
    contactMethod: { type: "string", enum: ["phone", "email"] },
    phone: { type: "string" }, email: { type: "string" },
  },
  allOf: [{ anyOf: [{ required: ["phone"] }, { required: ["email"] }] }],
  if: { properties: { contactMethod: { const: "phone" } }, required: ["contactMethod"] },
  then: { required: ["phone"] },
  else: { required: ["email"] },
  additionalProperties: false,
};

/** Asks the client in the legacy way: by a request of the server's own. */
async function ask(context, method, params) {
  try {
    return await context.mcpReq.send({ method, params });
  } catch (error) {
    return { error: String(error) };
  }
}

const asks = (method, params) => async (args, context) =>
  said(text(`Answer: ${JSON.stringify(await ask(context, method, params(args)))}`));
const elicits = (properties) =>
  asks("elicitation/create", (args) => ({
    message: args.message ?? "Please fill this in", requestedSchema: object(properties),
  }));

const TOOLS = {
  test_error_handling: [{}, async () => { throw new Error("This tool always fails"); }],
  test_logging_tool: [{}, async (_args, context) => {
    await context.mcpReq.log("info", "only where the request asked for it");
    return said(text("logged"));
  }],
  test_tool_with_logging: [{}, async (_args, context) => {
    for (const data of ["Tool execution started", "Tool processing data", "Tool execution completed"]) {
      await context.mcpReq.notify({ method: "notifications/message", params: { level: "info", data } });
      await pause(50);
    }
    return said(text("done"));
  }],
  test_tool_with_progress: [{}, async (_args, context) => {
    const progressToken = context.mcpReq._meta?.progressToken;
    for (const progress of progressToken === undefined ? [] : [0, 50, 100]) {
      const params = { progressToken, progress, total: 100 };
      await context.mcpReq.notify({ method: "notifications/progress", params });
      await pause(50);
    }
    return said(text(String(progressToken)));
  }],
  test_reconnection: [{}, async (_args, context) => {
    streams.get(context.sessionId)?.closeSSEStream(context.mcpReq.id);
    await pause(100);
    return said(text("Whoever reads this has asked for the rest."));
  }],
  test_sampling: [{ prompt: { type: "string" } }, asks("sampling/createMessage", ({ prompt }) => ({
    messages: [{ role: "user", content: text(prompt) }], maxTokens: 100 }))],
  test_elicitation: [{ message: { type: "string" } }, elicits({ response: { type: "string" } })],
  test_elicitation_sep1034_defaults: [{}, elicits(DEFAULTS)],
  test_elicitation_sep1330_enums: [{}, elicits(ENUMS)],
  test_x_mcp_header: [
    { region: { type: "string", "x-mcp-header": "Region" }, level: { type: "integer" } },
    async ({ region }) => said(text(`region=${region}`)),
  ],
};

/** Tools that want something of the client first, by round: what they ask, and when they have it. */
const ROUNDS = {
  test_missing_capability: [{ llm_answer: () => prompt("Say pong") }],
  test_input_required_result_elicitation: [{ user_name: () => form("Your name?", { name: { type: "string" } }) }],
  test_input_required_result_sampling: [{ capital_question: () => prompt("What is the capital of France?") }],
  test_input_required_result_list_roots: [{ client_roots: () => inputRequired.listRoots() }],
  test_input_required_result_request_state: [{ confirm: () => form("Sure?", { ok: { type: "boolean" } }) }],
  test_input_required_result_tampered_state: [{ confirm: () => form("Sure?", { ok: { type: "boolean" } }) }],
  test_input_required_result_multiple_inputs: [{
    user_name: () => form("Your name?", { name: { type: "string" } }),
    greeting: () => prompt("Generate a greeting"),
    client_roots: () => inputRequired.listRoots(),
  }],
  test_input_required_result_multi_round: [
    { step1: () => form("Your name?", { name: { type: "string" } }) },
    { step2: () => form("Your colour?", { color: { type: "string" } }) },
  ],
};

const FORMS = new Set(["user_name", "confirm", "step1", "step2"]);
const has = (responses, key) =>
  FORMS.has(key)
    ? Object.keys(acceptedContent(responses, key) ?? {}).length > 0
    : responses?.[key] !== undefined;

const rounds = (name) => async (_args, context) => {
  const { inputResponses } = context.mcpReq;
  const round = context.mcpReq.requestState()?.round ?? 0;
  const all = ROUNDS[name];
  const next = Object.keys(all[round]).every((key) => has(inputResponses, key)) ? round + 1 : round;
  if (next >= all.length) return said(text(`state-ok, integrity-ok: ${JSON.stringify(inputResponses)}`));
  const inputRequests = Object.fromEntries(Object.entries(all[next]).map(([key, make]) => [key, make()]));
  const keeps = /state|multi/.test(name);
  return inputRequired({
    inputRequests,
    ...(keeps && { requestState: await state.mint({ round: next, nonce: randomUUID() }) }),
  });
};

/** Asks only for what the client says that it can. */
async function able(_args, context) {
  if (context.mcpReq.inputResponses) return said(text("as able"));
  const declared = context.mcpReq.envelope?.[CLIENT_CAPABILITIES_META_KEY] ?? {};
  const inputRequests = {
    ...(declared.elicitation && { user_name: form("Your name?", { name: { type: "string" } }) }),
    ...(declared.sampling && { greeting: prompt("Generate a greeting") }),
    ...(declared.roots && { client_roots: inputRequired.listRoots() }),
  };
  return Object.keys(inputRequests).length ? inputRequired({ inputRequests }) : said(text("unable"));
}

const contents = (uri, mimeType, rest) => ({ contents: [{ uri: String(uri), mimeType, ...rest }] });
const message = (...all) => ({ messages: all.map((content) => ({ role: "user", content })) });

function make() {
  const server = new McpServer(
    { name: "everything", version: "1" },
    {
      capabilities: {
        tools: { listChanged: true }, resources: { subscribe: true, listChanged: true },
        prompts: { listChanged: true }, logging: {}, completions: {},
      },
      requestState: { verify: state.verify },
    },
  );
  for (const [name, content] of Object.entries(PLAIN)) {
    server.registerTool(name, { description: name }, async () => said(...content));
  }
  for (const [name, [properties, run]] of Object.entries(TOOLS)) {
    const required = ["prompt", "message"].filter((key) => key in properties);
    const inputSchema = fromJsonSchema(object(properties, required));
    server.registerTool(name, { description: name, inputSchema }, run);
  }
  for (const name of Object.keys(ROUNDS)) {
    server.registerTool(name, { description: name, inputSchema: fromJsonSchema(object({})) }, rounds(name));
  }
  server.registerTool(
    "test_input_required_result_capabilities",
    { description: "asks as the client is able", inputSchema: fromJsonSchema(object({})) }, able,
  );
  server.registerTool(
    "json_schema_2020_12_tool", { description: "keeps its schema", inputSchema: fromJsonSchema(SCHEMA) },
    async (args) => said(text(JSON.stringify(args))),
  );

  const plain = { mimeType: "text/plain" };
  server.registerResource("static-text", "test://static-text", plain, async (uri) =>
    contents(uri, "text/plain", { text: "The text of a static resource." }));
  server.registerResource("static-binary", "test://static-binary", { mimeType: "image/png" }, async (uri) =>
    contents(uri, "image/png", { blob: PIXEL }));
  server.registerResource("watched-resource", "test://watched-resource", plain, async (uri) =>
    contents(uri, "text/plain", { text: "Watched" }));
  server.registerResource(
    "template", new ResourceTemplate("test://template/{id}/data", { list: undefined }),
    { mimeType: "application/json" },
    async (uri, { id }) => contents(uri, "application/json", { text: JSON.stringify({ id }) }),
  );

  const strings = (...names) =>
    fromJsonSchema(object(Object.fromEntries(names.map((name) => [name, { type: "string" }])), names));
  const register = (name, rest, run) => server.registerPrompt(name, { description: name, ...rest }, run);
  register("test_simple_prompt", {}, async () => message(text("A simple prompt.")));
  register("test_prompt_with_image", {}, async () => message(image, text("Look at it.")));
  register("test_prompt_with_arguments", { argsSchema: strings("arg1", "arg2") },
    async ({ arg1, arg2 }) => message(text(`arg1='${arg1}', arg2='${arg2}'`)));
  register("test_prompt_with_embedded_resource", { argsSchema: strings("resourceUri") },
    async ({ resourceUri }) => message(resource(resourceUri, "text/plain", "Embedded."), text("Read it.")));
  register("test_input_required_result_prompt", {}, async (context) => {
    const given = acceptedContent(context.mcpReq.inputResponses, "user_context")?.context;
    if (given) return message(text(`Context: ${given}`));
    return inputRequired({
      inputRequests: { user_context: form("Which context?", { context: { type: "string" } }) },
    });
  });

  for (const method of ["resources/subscribe", "resources/unsubscribe", "logging/setLevel"]) {
    server.server.setRequestHandler(method, async () => ({}));
  }
  server.server.setRequestHandler("completion/complete", async () => ({
    completion: { values: [], total: 0, hasMore: false },
  }));
  return server;
}

/** Events of legacy streams, so that they can be asked for again. */
function eventStore() {
  const events = [];
  return {
    async storeEvent(stream, message) {
      events.push({ id: `${stream}::${events.length}`, stream, message });
      return events.at(-1).id;
    },
    async replayEventsAfter(last, { send }) {
      const at = events.findIndex((event) => event.id === last);
      const { stream } = events[at];
      for (const event of events.slice(at + 1)) {
        const isMessage = Object.keys(event.message ?? {}).length > 0;
        if (event.stream === stream && isMessage) await send(event.id, event.message);
      }
      return stream;
    },
  };
}

async function serveHttp(port) {
  const { default: express } = await import("express");
  const { localhostHostValidation } = await import("@modelcontextprotocol/express");
  const { NodeStreamableHTTPServerTransport, toNodeHandler } = await import("@modelcontextprotocol/node");
  const modern = toNodeHandler(createMcpHandler(make));
  const app = express();
  app.use(express.json(), localhostHostValidation());
  app.all("/mcp", async (request, response) => {
    const { method, body, headers } = request;
    const inbound = classifyInboundRequest({
      httpMethod: method, body,
      protocolVersionHeader: headers["mcp-protocol-version"], mcpMethodHeader: headers["mcp-method"],
    });
    if (method === "POST" && inbound.kind !== "legacy") return modern(request, response, body);
    const session = headers["mcp-session-id"];
    let transport = streams.get(session);
    if (!transport && method === "POST" && !session && isInitializeRequest(body)) {
      transport = new NodeStreamableHTTPServerTransport({
        sessionIdGenerator: randomUUID, eventStore: eventStore(), retryInterval: 500,
        onsessioninitialized: (id) => streams.set(id, transport),
      });
      transport.onclose = () => streams.delete(transport.sessionId);
      await make().connect(transport);
    }
    if (transport) return transport.handleRequest(request, response, method === "POST" ? body : undefined);
    const [status, why] = session ? [404, "Session not found"] : [400, "Bad Request: Server not initialized"];
    response.status(status).json({ jsonrpc: "2.0", error: { code: -32000, message: why }, id: null });
  });
  app.listen(port, "127.0.0.1");
}

if (process.argv[2] === "stdio") serveStdio(make);
else await serveHttp(Number(process.argv[2]));
