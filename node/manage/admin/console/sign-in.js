// The sign-in dialog. It opens over the current page, so unsaved input is preserved.

import { action, command, secretsDismissed } from "./actions.js";
import { api, isConsole } from "./api.js";
import { address, el, field, line, problem } from "./dom.js";

/** @type {(bytes: Uint8Array) => string} */
const base64url = (bytes) =>
  btoa(String.fromCharCode(...bytes))
    .replaceAll("+", "-")
    .replaceAll("/", "_")
    .replaceAll("=", "");

/** @type {(ssoUrl: string) => Promise<Child>} */
async function signInWithSso(ssoUrl) {
  const [state, verifier] = [16, 32].map((bytes) =>
    base64url(crypto.getRandomValues(new Uint8Array(bytes))),
  );
  sessionStorage.signIn = JSON.stringify({ state, verifier, hash: location.hash });
  const digest = await crypto.subtle.digest("SHA-256", new TextEncoder().encode(verifier));
  location.assign(
    address(`${ssoUrl}/authorize`, {
      response_type: "code",
      client_id: isConsole ? "console" : "my-access",
      redirect_uri: location.origin + location.pathname,
      code_challenge: base64url(new Uint8Array(digest)),
      code_challenge_method: "S256",
      state,
    }),
  );
  return null;
}

/** Resolves when a user has signed in.
 * @type {(why: string) => Promise<void>} */
export async function ask(why) {
  const { people: ssoUrl, has_provider } = await api("session");
  // Rotating one's own token ends the session, and the new token is needed to sign in again.
  await secretsDismissed();
  const byToken = action({
    label: "Sign in",
    fields: field("Your token", { name: "token", type: "password", required: true, size: 48 }),
    run: async ({ token }) => {
      const detail = await api("session", { body: { token } });
      // For another user the page is loaded again, and no waiting request is sent again.
      if (dispatchEvent(new CustomEvent("signed-in", { detail, cancelable: true })))
        dialog.close("done");
      return null;
    },
  });
  const dialog = el(
    "dialog",
    { ariaLabel: "Sign in" },
    el("h2", {}, "Sign in"),
    why && el("p", { role: "alert" }, problem(why)),
    !isSecureContext &&
      line(problem("Signing in requires HTTPS, except from the node's own machine.")),
    has_provider &&
      ssoUrl &&
      action({ label: "Sign in with SSO", run: () => signInWithSso(ssoUrl) }),
    isConsole
      ? [byToken, line("Or sign in from the command line: ", command("console"))]
      : line("An administrator can send you a link for a new grant."),
  );
  document.body.append(dialog);
  while (dialog.returnValue !== "done") {
    dialog.showModal();
    await new Promise((closed) => dialog.addEventListener("close", closed));
  }
  dialog.remove();
}
