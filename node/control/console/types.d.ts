// Types for the JSDoc of the pages. `make console` makes ./openapi.d.ts from ../openapi.json.

type Api = import("./openapi").components["schemas"];
/** A string always becomes a text node. */
type Child = Node | string | false | null | undefined | Child[];
/** What a page is drawn from. `signal` ends when another one is shown. */
type View = { query: Record<string, string>; me: Api["Me"]; signal: AbortSignal };
type Page = (view: View) => Promise<Child[]>;
declare var trustedTypes:
  | {
      createPolicy(
        name: string,
        rules: { createScriptURL(): string },
      ): { createScriptURL(ignored: string): string };
    }
  | undefined;
