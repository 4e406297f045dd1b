// "Try a call": evaluates one call against a policy's text, and shows each step.

import { action } from "./actions.js";
import { api, path } from "./api.js";
import { box, el, field, foreign, line, section, span } from "./dom.js";
import { badge } from "./layout.js";

/** @type {Record<string, [Tone, string]>} */
const DECISIONS = {
  allow: ["neutral", "Allowed"],
  deny: ["deny", "Denied"],
  ask: ["ask", "Needs approval"],
};

/** @type {(trace: Api["CallTrace"]) => Child} */
const shown = ({ decision, rule, message, steps }) => [
  line(
    badge(...DECISIONS[decision]),
    message ? [" ", foreign(message)] : rule && [" by ", el("code", {}, foreign(rule))],
  ),
  el(
    "ol",
    { className: "timeline" },
    steps.map(({ step, guardrail, denies, decides, details }) =>
      el(
        "li",
        {},
        box(
          "",
          guardrail && `Guardrail ${guardrail}: `,
          el("code", {}, step),
          " ",
          denies
            ? span(decides ? "deny" : "faint", decides ? "stops the call" : "would also stop it")
            : span("faint", "passes"),
        ),
        details.map((text) => box("faint", foreign(text))),
      ),
    ),
  ),
];

/** @type {(name: string, text: () => string) => Child} */
export const tryCall = (name, text) =>
  section(
    "Try a call",
    box(
      "faint",
      "Nothing is sent or recorded. All counters are taken as zero, and all sets as empty.",
    ),
    action({
      label: "Evaluate",
      fields: [
        field("Tool name", { name: "tool", required: true }),
        field("Arguments as JSON", { name: "arguments", value: "{}", size: 36, required: true }),
      ],
      run: (values) =>
        api(path("policies", name, "trace"), {
          body: { tool: values.tool, arguments: values.arguments, policy: text() },
        }).then(shown),
    }),
  );
