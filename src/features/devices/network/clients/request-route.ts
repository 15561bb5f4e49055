import type { RequestRoute } from '../../api/device.js';
import type { ComponentSettings } from './component-context.js';
import type { Credentials } from './request-clients.js';

/** The credentials of a request, with what its protocol has found in the path. */
export function withRouteLogin(
  credentials: Credentials,
  { token, user }: RequestRoute,
  { authenticate }: ComponentSettings,
): Credentials {
  // Without logins nobody can look the token up, so it is the name.
  if (authenticate === undefined) return token === undefined ? credentials : { ...credentials, user: token };
  if (token !== undefined) return { ...credentials, user: undefined, password: token, isToken: true };
  return credentials.password === undefined ? credentials : { ...credentials, user: credentials.user ?? user };
}
