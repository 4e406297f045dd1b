// The types of the API client in api.js. docs/internals/console.md says what they check.

import type { paths } from "./openapi";

type Method = "GET" | "POST" | "PUT" | "PATCH" | "DELETE";

export type Options = {
  method?: Method;
  body?: unknown;
  revision?: number | null;
  signal?: AbortSignal;
  inBackground?: boolean;
};
export type ReadOptions = Pick<Options, "signal" | "inBackground">;

/** One method of a route. `Query` has the names of its query parameters. */
type Operation<Result, Body = NoBody, Query = never> = { result: Result; body: Body; query: Query };
/** An empty object only makes the request a POST. */
type NoBody = Record<string, never> | undefined;

/** The property `Key` of each member of the union `T` that has it. */
type Property<T, Key> = T extends unknown ? (Key extends keyof T ? T[Key] : never) : never;
type Keys<T> = T extends object ? keyof T : never;
/** The fields of all members of a union, each one optional. */
export type Merged<T> = { [K in Keys<T>]?: Property<T, K> };

type Json<Message> = Message extends { content: { "application/json": infer T } } ? T : unknown;
/** A free-form document, such as a policy, can be sent as text. */
type OrText<Body> = string extends keyof Body ? Body | string : Body;
type BodyOf<Request> = Request extends undefined ? NoBody : OrText<Json<Request>>;
/** `request` throws a `PendingChange`, so that is never a result. */
type ResultOf<Responses> =
  | Json<Property<Responses, 200 | 201 | 206>>
  | Exclude<Json<Property<Responses, 202>>, Api["PendingChange"]>;

type Operations<Item> = {
  [M in Method as Item extends Record<Lowercase<M>, object> ? M : never]: Operation<
    ResultOf<Property<Property<Item, Lowercase<M>>, "responses">>,
    BodyOf<Property<Property<Item, Lowercase<M>>, "requestBody">>,
    Keys<Property<Property<Property<Item, Lowercase<M>>, "parameters">, "query">>
  >;
};

/** Turns `grants/{name}` into `grants/{}`. */
type Unnamed<Path> = Path extends `${infer Before}{${string}}${infer After}`
  ? `${Before}{}${Unnamed<After>}`
  : Path;

export type AdminRoutes = {
  [P in keyof paths as P extends `/api/v1/${infer Rest}` ? Unnamed<Rest> : never]: Operations<
    paths[P]
  >;
};

export type Choice = "once" | "remember" | "reject";
export type OneDecision = { call: string; choice: Choice; code?: string };
export type BatchDecision = {
  calls: { id: string; call: string }[];
  choice: Choice;
  code?: string;
};
export type Reauthentication = { authenticate_at: string; state: string };

/** openapi.json does not have these routes. They follow ../src/grants/my_access.rs. */
export type MyAccessRoutes = {
  session: { POST: Operation<unknown, Api["SessionNew"]>; DELETE: Operation<unknown> };
  grants: { GET: Operation<Api["OwnGrant"][]> };
  "grants/{}": { DELETE: Operation<unknown> };
  "grants/{}/token": { POST: Operation<Api["GrantRotated"]> };
  "grants/{}/keys/{}": { PUT: Operation<unknown, Api["CredentialValue"]> };
  confirmations: {
    GET: Operation<Api["AskedCall"][]>;
    POST: Operation<
      { decided: Api["AskedCall"][]; failed: string[][] } | Reauthentication,
      BatchDecision
    >;
  };
  "confirmations/{}": {
    GET: Operation<Api["AskedCallInFull"]>;
    POST: Operation<Api["AskedCall"] | Reauthentication, OneDecision>;
  };
  "confirmations/{}/sources": { GET: Operation<Api["LabelledSources"]> };
  requests: {
    GET: Operation<AccessOffer[]>;
    POST: Operation<unknown, Record<"server" | "policy" | "reason" | "duration", string>>;
  };
  sets: { GET: Operation<Api["KnownSet"][]> };
  "sets/{}/values/{}": { DELETE: Operation<unknown> };
};

type Segment<Name> = Name extends string ? (string extends Name ? "{}" : Name) : "{}";
/** The result of `path`, with `{}` for each name that is not a literal. */
export type Joined<Names> = Names extends [infer First, ...infer Rest]
  ? Rest extends []
    ? Segment<First>
    : `${Segment<First>}/${Joined<Rest>}`
  : never;

/** The result of `address`: one member for each query parameter, so that each name is checked. */
export type WithQuery<Path extends string, Query> = Path | `${Path}?${Keys<Query> & string}`;

/** The paths that accept one of the methods `M`, alone and with each query parameter. */
type Target<Routes, M = Method> = {
  [P in keyof Routes & string]: [Property<Routes[P], M>] extends [never]
    ? never
    : P | `${P}?${Property<Property<Routes[P], M>, "query"> & string}`;
}[keyof Routes & string];

type RouteAt<Routes, P> = Property<Routes, P extends `${infer Path}?${string}` ? Path : P>;
type AnyPage = { items: unknown; after: unknown };
/** A list that has pages sends one if the request has `limit`, and otherwise an array. */
type PageOrWhole<Result, P> = [Extract<Result, AnyPage>] extends [never]
  ? Result
  : [Extract<P, `${string}?limit`>] extends [never]
    ? Exclude<Result, AnyPage>
    : Extract<Result, AnyPage>;
type ResultAt<Routes, P, M> = PageOrWhole<Property<Property<RouteAt<Routes, P>, M>, "result">, P>;
type MethodOf<O> = O extends { method: infer M }
  ? M
  : O extends { body: object | string }
    ? "POST"
    : "GET";

/** `Schema`, with the other fields of `Given` forbidden at every depth. TypeScript itself rejects
 * unknown fields only in a literal, so it would miss a renamed optional field in a variable. */
type Exact<Schema, Given> = Schema extends (infer Item)[]
  ? readonly Exact<Item, Property<Given, number>>[]
  : Schema extends object
    ? {
        [K in keyof Schema]: Exact<Schema[K], Property<Given, string extends K ? Keys<Given> : K>>;
      } & {
        [K in Exclude<Keys<Given>, keyof Schema>]?: never;
      }
    : Schema;

type BodyOption<Schema, Given> = unknown extends Given
  ? { body: never }
  : undefined extends Schema
    ? { body?: Exact<Schema, Given> }
    : { body: Exact<Schema, Given> };

/** What the options `O` must be for a route. */
type Expected<Route, O> = Omit<Options, "body"> & {
  [K in Exclude<keyof O, keyof Options>]?: never;
} & (MethodOf<O> extends keyof Route
    ? BodyOption<Property<Route[MethodOf<O>], "body">, Property<O, "body">>
    : { method: keyof Route; body?: unknown });
/** TypeScript infers `O` from the first branch, and explains a mismatch with the second. */
type Checked<Route, O> = O extends Expected<Route, O> ? O : NoInfer<Expected<Route, O>>;

export type Client<Routes> = {
  <P extends Target<Routes, "GET">>(path: P): Promise<ResultAt<Routes, P, "GET">>;
  <P extends Target<Routes>, const O extends Options>(
    path: P,
    options: Checked<RouteAt<Routes, P>, O>,
  ): Promise<ResultAt<Routes, P, MethodOf<O>>>;
};

/** A client that does not parse the response. */
export type RawClient<Routes> = {
  (path: Target<Routes, "GET">): Promise<Response>;
  <P extends Target<Routes>, const O extends Options>(
    path: P,
    options: Checked<RouteAt<Routes, P>, O>,
  ): Promise<Response>;
};

export type Readable = Target<AdminRoutes, "GET">;
export type Read<P> = ResultAt<AdminRoutes, P, "GET">;
export type Reader = <P extends Readable>(path: P) => Promise<Read<P>>;
export type CentralReader = <P extends Readable, Otherwise>(
  path: P,
  otherwise: Otherwise,
  options?: ReadOptions,
) => Promise<Read<P> | NoInfer<Otherwise>>;
