/**
 * The HTTP endpoints with which the console's web page logs a user in and out, by password, by the console's link or
 * through an OIDC provider, and finds out who is logged in and what that user may do.
 */
import { packageVersion } from '../../base/version.ts';
import type { AdminArea } from '../../cluster/access/api.ts';
import type { ConsoleNode } from '../console-node.ts';
import { errorToResponse, jsonResponse, refusal } from '../error-response.ts';
import type { ConsoleRequest, PlainResponse } from '../http-message.ts';
import { required } from '../../host/operations/inputs.ts';
import { readBody } from '../read-input.ts';
import { beginOidc, endOidc } from './oidc-handlers.ts';
import type { GuardParts, RequestGuard } from './request-guard.ts';

/** The response of `GET /api/session`, which the page requests first. An unauthenticated client gets `null`. */
export interface SessionInfo {
  readonly user: string;
  readonly node: string;
  readonly version: string;
  /** The areas that the user may view. An area is a part of the console, such as `devices`. */
  readonly view: readonly AdminArea[];
  /** The areas in which the user may make changes. */
  readonly manage: readonly AdminArea[];
  readonly maySubscribe: boolean;
  readonly mayPublish: boolean;
  /** The user may read the records of at least one stream. */
  readonly mayFollow: boolean;
  /** The user is an account that can change its password. */
  readonly isAccount: boolean;
  /** The user has no permissions until it has replaced its password. */
  readonly mustChangePassword?: true;
  /** The tenant of the account. Such a user can only use operations that isolate tenants. */
  readonly tenant?: string;
  /** The user is not restricted to some devices, either by the `devices` permission or by a tenant. */
  readonly hasAllDevices: boolean;
  /** The built-in services that run on any node, without the prefix `scalebus.`. */
  readonly modules: readonly string[];
}

interface SessionParts extends GuardParts {
  readonly node: ConsoleNode;
  readonly guard: RequestGuard;
}

type SessionHandler = (parts: SessionParts, request: ConsoleRequest) => Promise<PlainResponse>;

/** Handlers of the requests that need no login, by method and path. */
export const sessionHandlers: ReadonlyMap<string, SessionHandler> = new Map([
  ['GET /api/session', describe],
  ['POST /api/login', logIn],
  ['POST /api/logout', logOut],
  ['GET /api/link', async ({ consoleToken }) => jsonResponse(consoleToken.isValid)],
  ['POST /api/link', logInByLink],
  ['GET /api/oidc', async ({ oidc }) => jsonResponse(oidc !== undefined)],
  ['GET /api/oidc-login', beginOidc],
  ['GET /api/oidc-callback', endOidc],
]);

async function describe({ node, guard }: SessionParts, request: ConsoleRequest): Promise<PlainResponse> {
  const caller = await guard.findCaller(request);
  if (caller === undefined) return jsonResponse(undefined);
  const services = new Set(node.rpc.instances().map(({ service }) => service.name));
  return jsonResponse({
    user: caller.name,
    node: node.name,
    version: packageVersion,
    view: caller.areas('view'),
    manage: caller.areas('manage'),
    maySubscribe: caller.principal.hasAny('subscribe'),
    mayPublish: caller.principal.hasAny('publish'),
    mayFollow: caller.principal.hasAny('follow'),
    isAccount: caller.account === caller.name && caller.principal.hasAny('view'),
    ...(caller.mustChangePassword && { mustChangePassword: true }),
    ...(caller.tenant !== undefined && { tenant: caller.tenant }),
    hasAllDevices: caller.tenant === undefined && caller.deviceScope === undefined,
    modules: [...services].flatMap((name) => /^scalebus\.(.*)/.exec(name)?.[1] ?? []),
  } satisfies SessionInfo);
}

async function logIn({ guard, cookies, audit, logins }: SessionParts, request: ConsoleRequest): Promise<PlainResponse> {
  const { name, password } = readBody({ name: required('the user'), password: required('the password') }, request);
  const known = await guard.checkPassword(name, password, request.from);
  if (known === undefined) return refusal(403, 'wrong user or password');
  const refused = guard.checkTenant(known.user.account);
  if (refused !== undefined) return refused;
  audit.record({ user: known.user.name, from: request.from, action: 'login', subject: '', result: 'done' });
  return {
    ...jsonResponse(undefined),
    headers: { 'set-cookie': cookies.open(request, (token) => logins.toSession(known, token)) },
  };
}

/** Responds with whether the token has opened a session. The page forgets a token that has not. */
async function logInByLink(parts: SessionParts, request: ConsoleRequest): Promise<PlainResponse> {
  const { guard, cookies, audit, consoleToken } = parts;
  const { token } = readBody({ token: required('the token of the console') }, request);
  const caller = await guard.checkToken(consoleToken, token, request);
  if (caller === undefined) return jsonResponse(false);
  audit.record({ user: caller.name, from: request.from, action: 'login', subject: '', result: 'done' });
  return {
    ...jsonResponse(true),
    headers: { 'set-cookie': cookies.open(request, (sessionToken) => consoleToken.toSession(sessionToken)) },
  };
}

async function logOut({ cookies, audit }: SessionParts, request: ConsoleRequest): Promise<PlainResponse> {
  const { header, user, failure } = await cookies.end(request);
  if (user !== undefined) {
    audit.record({ user, from: request.from, action: 'logout', subject: '', result: failure?.code ?? 'done' });
  }
  // The cookie is cleared even if the logout has failed, because the user may walk away.
  const response = failure === undefined ? jsonResponse(undefined) : errorToResponse(failure);
  return { ...response, headers: { 'set-cookie': header } };
}
