import type { RequestRoute } from '../../api/device.js';
import type { ComponentSettings } from './component-context.js';
import type { Credentials } from './request-clients.js';

/** Adds the token or user that the protocol has found in the path to the credentials of a request. */
export function withRouteLogin(
  credentials: Credentials,
  { token, user }: RequestRoute,
  { authenticate }: ComponentSettings,
): Credentials {
  // Without authentication the token cannot be resolved, so it serves as the user name.
  if (authenticate === undefined) return token === undefined ? credentials : { ...credentials, user: token };
  if (token !== undefined) return { ...credentials, user: undefined, password: token, isToken: true };
  return credentials.password === undefined ? credentials : { ...credentials, user: credentials.user ?? user };
}
