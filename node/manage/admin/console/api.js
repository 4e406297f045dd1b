// The API client. A request whose session has expired waits for a sign-in and is then retried.

export const isConsole = !location.pathname.endsWith("/me/");
/** "My access" has an API of its own, at the SSO listener, whose address may have a path. */
export const BASE = isConsole ? "/api/v1/" : location.pathname;

const NAME_TAKEN = { code: "TB-ADMIN-NAME", detail: "this name exists already; choose another" };
const CHANGED = {
  detail: "someone has changed this since the page was loaded; copy what you typed, and reload it",
};

/** @import * as Routes from "./routes" */

export class Refusal extends Error {
  /** @param {Api["Problem"]} problem */
  constructor(problem) {
    super(`${problem.detail[0].toUpperCase()}${problem.detail.slice(1)}.`);
    this.problem = problem;
  }
}

/** The change waits for two-person approval. A new token or link is shown only now. */
export class Pending extends Error {
  /** Whether the change only prepares the one that the user asked for. */
  isPreparation = false;

  /** @param {Api["PendingChange"]} change */
  constructor(change) {
    super(`${change.detail[0].toUpperCase()}${change.detail.slice(1)}.`);
    this.change = change;
  }
}

/** @type {Promise<void> | undefined} */
let signingIn;

/** Shows the form over the page, once for all requests that wait.
 * @type {(why: string) => Promise<void>} */
export function signIn(why) {
  signingIn ??= import("./sign-in.js")
    .then(({ ask }) => ask(why))
    .finally(() => {
      signingIn = undefined;
    });
  return signingIn;
}

/** Set while a form runs whose user has accepted rules that name no listed tool or argument. */
export const unlisted = { isAccepted: false };

/** The node refuses this page's requests once another tab has signed in as someone else.
 * @type {{name?: string}} */
export const pageUser = {};

/** A body that is a string is sent as it is.
 * @type {(path: string, options?: Routes.Options) => Promise<Response>} */
async function send(path, options = {}) {
  const { body, method = body === undefined ? "GET" : "POST", revision, signal } = options;
  const headers = new Headers({ "Content-Type": "application/json" });
  if (typeof revision === "number") headers.set("If-Match", `"${revision}"`);
  if (sessionStorage.team && isConsole) headers.set("Tollbook-Team", sessionStorage.team);
  if (pageUser.name !== undefined && path !== "session")
    headers.set("Tollbook-User", encodeURIComponent(pageUser.name));
  if (unlisted.isAccepted) headers.set("Tollbook-Unlisted", "true");
  if (options.inBackground) headers.set("Tollbook-Background", "1");
  const sent = {
    method,
    headers,
    signal,
    body: typeof body === "string" ? body : JSON.stringify(body),
  };
  const response = await fetch(BASE + path, sent).catch(() => {
    throw new Error(
      `The node is not responding.${method === "GET" ? "" : " The action may have succeeded, so check before you try again."}`,
    );
  });
  if (response.headers.has("Tollbook-Pending")) throw new Pending(await response.json());
  if (response.ok) return response;
  const said = await response.json().catch(() => ({}));
  const refusal = new Refusal({
    detail: `the request failed with status ${response.status}; try again`,
    ...said,
    ...(response.status === 412 && (revision === 0 && path !== "sign-in" ? NAME_TAKEN : CHANGED)),
  });
  if (response.status !== 401 || path === "session") throw refusal;
  await signIn(said.code === "TB-ADMIN-SESSION" && isConsole ? refusal.message : "");
  return send(path, options);
}

/** The clients below give the result its type.
 * @type {(path: string, options?: Routes.Options) => Promise<never>} */
const sendAndParse = async (path, options) =>
  /** @type {never} */ ((await send(path, options)).json());

/** @type {Routes.Client<Routes.AdminRoutes>} */
export const api = sendAndParse;
/** @type {Routes.RawClient<Routes.AdminRoutes>} */
export const request = send;
/** @type {Routes.Client<Routes.MyAccessRoutes>} */
export const myApi = sendAndParse;
/** @type {Routes.RawClient<Routes.MyAccessRoutes>} */
export const myRequest = send;

/** The revision in a response's `ETag`. A proxy may have marked that as weak.
 * @type {(response: {headers: Headers}) => number} */
export const revisionOf = ({ headers }) => Number(headers.get("ETag")?.match(/\d+/)?.[0]);

/** Reads several routes with the same options.
 * @type {(options: Routes.ReadOptions) => Routes.Reader} */
export const readerWith = (options) => (path) => sendAndParse(path, options);

/** Reads a route that covers the whole cluster. In a team, the result is `otherwise`.
 * @type {Routes.CentralReader} */
export const centralApi = async (path, otherwise, options) =>
  sessionStorage.team ? otherwise : sendAndParse(path, options);

/** A path whose names cannot leave their place.
 * @type {<Names extends (string | number)[]>(...names: Names) => Routes.Joined<Names>} */
export const path = (...names) => /** @type {never} */ (names.map(encodeURIComponent).join("/"));

/** @type {(me: Viewer, permission: Permission) => boolean} */
export const may = (me, permission) => me.permissions.includes(permission);

/** For `catch`: an object that does not exist is no error.
 * @type {(error: unknown) => undefined} */
export function ifMissing(error) {
  if (!(error instanceof Refusal && error.problem.status === 404)) throw error;
}

/** The lines of a response, as they arrive. With `silenceMs`, a longer pause ends them.
 * @type {(response: Response, silenceMs?: number) => AsyncGenerator<string>} */
export async function* linesOf(response, silenceMs) {
  const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
  const end = () => reader?.cancel().catch(() => {});
  try {
    for (let rest = ""; reader;) {
      const silence = silenceMs && setTimeout(end, silenceMs);
      const { done, value } = await reader.read().finally(() => clearTimeout(silence));
      if (done) return;
      const lines = (rest + value).split("\n");
      rest = lines.pop() ?? "";
      yield* lines.filter(Boolean);
    }
  } finally {
    end();
  }
}

/** A code from a link or from SSO. It is removed from the URL here.
 * @type {() => {code?: string, verifier?: string, error?: string,
 *   decision?: import("./confirm.js").Decision}} */
export function takeCode() {
  const answer = new URLSearchParams(location.search || location.hash.slice(1));
  if (!answer.has("code") && !answer.has("error")) return {};
  const begun = location.search ? JSON.parse(sessionStorage.signIn ?? "{}") : { state: null };
  history.replaceState(null, "", location.pathname + (begun.hash ?? ""));
  if (answer.get("state") !== begun.state)
    return { error: "This sign-in was started in another tab." };
  const error = begun.state && answer.get("error_description");
  return {
    code: answer.get("code") ?? undefined,
    verifier: begun.verifier,
    decision: begun.decision,
    error,
  };
}
