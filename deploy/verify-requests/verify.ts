// Rejects every request that did not come through the Tollbook gateway. Needs `jose`.
import { createHash } from "node:crypto";
import { createRemoteJWKSet, type JWTPayload, jwtVerify } from "jose";

export interface Gateway {
  /** `issuer` and `jwks`, as `tollbook signing-key list` prints them. */
  issuer: string;
  jwks: string;
  /** This server's URL as the gateway has it, without a query. */
  audience: string;
}

/** Who called. `call` and `record` are set for requests that are in the audit log. */
export interface Caller extends JWTPayload {
  user?: string;
  grant?: string;
  call?: string;
  record?: number;
}

const CLOCK_TOLERANCE_SECONDS = 5;

/** Wraps a handler of web-standard requests, such as the one that `createMcpHandler` returns. */
export function requireGateway(
  gateway: Gateway,
  next: (request: Request, caller: Caller) => Promise<Response>,
): (request: Request) => Promise<Response> {
  const keys = createRemoteJWKSet(new URL(gateway.jwks));
  const now = () => Math.floor(Date.now() / 1000);
  // With several instances of the server, keep these IDs in a shared store.
  const seen = new Map<string, number>();
  const started = now();

  async function verify(request: Request): Promise<Caller> {
    const token = request.headers.get("tollbook-assertion");
    if (!token) throw new Error("the header Tollbook-Assertion is missing");
    const { payload } = await jwtVerify<Caller>(token, keys, {
      algorithms: ["ES256"],
      issuer: gateway.issuer,
      audience: gateway.audience,
      requiredClaims: ["exp", "iat", "jti"],
      clockTolerance: CLOCK_TOLERANCE_SECONDS,
    });
    const body = new Uint8Array(await request.clone().arrayBuffer());
    const digest = createHash("sha256").update(body).digest("hex");
    if (payload.body_sha256 !== digest || payload.htm !== request.method) {
      throw new Error("the request was changed after it was signed");
    }
    const { jti = "", iat = 0, exp = 0 } = payload;
    for (const [id, until] of seen) {
      if (until > now()) break;
      seen.delete(id);
    }
    // A slow body must not outlast the memory of its first copy.
    const until = exp + CLOCK_TOLERANCE_SECONDS;
    if (until <= now()) throw new Error("the assertion has expired");
    // What was signed before this process started may have been used before.
    if (seen.has(jti) || iat < started) throw new Error("the assertion was replayed");
    seen.set(jti, until);
    return payload;
  }

  return async (request) => {
    let caller: Caller;
    try {
      caller = await verify(request);
    } catch (error) {
      const reason = `rejected: ${error instanceof Error ? error.message : error}`;
      console.warn(reason);
      return new Response(reason, { status: 401 });
    }
    return next(request, caller);
  };
}
