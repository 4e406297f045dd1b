// The configuration of a grant for each known MCP client.

import { copyable } from "./actions.js";
import { box, choice, fill, line, prose } from "./dom.js";

/** @type {(clients: Api["ClientLines"][]) => Child} */
export function clientConfiguration(clients) {
  const lines = box("stack");
  /** @type {(chosen: Api["ClientLines"]) => unknown} */
  const show = (chosen) =>
    fill(
      lines,
      line(prose(chosen.place)),
      copyable(chosen.text, "configuration"),
      line(prose(chosen.token)),
    );
  show(clients[0]);
  const picker = choice(
    "Client",
    clients.map(({ client }) => client),
    {
      onchange: ({ target }) =>
        target instanceof HTMLSelectElement && show(clients[target.selectedIndex]),
    },
  );
  return [box("bar", picker), lines];
}
