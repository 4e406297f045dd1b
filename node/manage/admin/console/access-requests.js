// The part of My access where users request access to a server for a while.

import { dialogButton } from "./actions.js";
import { myApi } from "./api.js";
import { details, field, foreign, section, time } from "./dom.js";
import { badge } from "./layout.js";
import { dataTable } from "./table.js";

/** @type {(offers: AccessOffer[]) => Child} */
export const accessOffers = (offers) =>
  offers.length > 0 &&
  section(
    "Request access",
    dataTable(
      offers,
      [
        ["Server", ({ server }) => server],
        ["Policy", ({ policy }) => policy],
        ["Description", ({ description }) => description],
        [
          "Tools",
          ({ tools }) => tools.join(", "),
          ({ tools }) => details(`${tools.length}`, foreign(tools.join(", "))),
        ],
        ["Status", ({ status }) => status, statusOf],
        ["", () => null, (offer) => offer.status !== "waiting" && requestButton(offer)],
      ],
      null,
    ),
  );

/** @type {(offer: AccessOffer) => Child} */
const statusOf = ({ until, status }) => [
  until && badge("allow", ["Until ", time(until)]),
  status && (status === "waiting" ? badge("ask", "Pending approval") : badge("deny", "Rejected")),
];

/** @type {(offer: AccessOffer) => Child} */
const requestButton = ({ server, policy, max }) =>
  dialogButton("Request", "", () => ({
    title: `Request access to ${server}`,
    label: "Send request",
    fields: [
      field("Reason", { name: "reason", required: true, maxLength: 200 }),
      field(`Duration, at most ${max}`, { name: "duration", value: max, required: true }),
    ],
    run: ({ reason, duration }) =>
      myApi("requests", { body: { reason, duration, server, policy } }).then(
        () => "Request sent. The access begins when an approver of the server agrees.",
      ),
  }));
