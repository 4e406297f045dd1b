// Tests the types of the console's API client. tests/lint/console-types checks this file, and
// nothing runs it.

import { api, centralApi, myApi, path, request } from "../../node/manage/admin/console/api.js";
import { address } from "../../node/manage/admin/console/dom.js";

/** @type {(name: string, values: Record<string, string>) => Promise<void>} */
export async function wrongCallsAreRejected(name, values) {
  const grant = path("grants", name);
  (await api(grant)).name.trim();
  (await api(grant, { method: "PATCH", body: { policy: name } })).name.trim();
  (await api("locks", { body: { reason: name } })).target.trim();
  await api(address("usage", { find: name }));

  // @ts-expect-error The route does not exist.
  await api("grant");
  // @ts-expect-error A parameter covers only one segment.
  await api(path("grants", name, "unknown"));
  // @ts-expect-error A name must be encoded by `path`.
  await api(`grants/${name}`);
  // @ts-expect-error The query parameter does not exist.
  await api(address("usage", { find: name, unknown: name }));
  // @ts-expect-error The route has no GET.
  await request("audit/calls");
  // @ts-expect-error The route has no PUT.
  await api(grant, { method: "PUT", body: { policy: name } });
  // @ts-expect-error My access does not have the admin routes.
  await myApi("servers");

  // @ts-expect-error The body is missing.
  await api(grant, { method: "PATCH" });
  // @ts-expect-error A required field is missing.
  await api("locks", { body: { all: true } });
  // @ts-expect-error The field has another type.
  await api("locks", { body: { reason: 1 } });
  const lock = { reason: name, unknown: name };
  // @ts-expect-error A variable has an unknown field.
  await api("locks", { body: lock });
  const server = { name, headers: [{ name, from: name, unknown: name }] };
  // @ts-expect-error A nested object has an unknown field.
  await api("servers", { body: server });
  // @ts-expect-error The names of a form's values cannot be checked.
  await api("cluster/transfer", { body: values });
  // @ts-expect-error Neither can a body of type `any`.
  await api("locks", { body: JSON.parse(name) });

  // @ts-expect-error The response has no such field.
  (await api(grant)).unknown;
  // @ts-expect-error In a team, the result is the second argument.
  (await centralApi("status", undefined)).origin;
}
