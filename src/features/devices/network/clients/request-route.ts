import type { RequestRoute } from '../../api/device.ts';
import type { ComponentSettings } from './component-context.ts';
import type { Credentials } from './request-clients.ts';

/**
 * Adds the token or user that the device protocol has found in the path of an HTTP or CoAP request to its credentials.
 * ThingsBoard devices, for example, send their token as in `/api/v1/TOKEN/telemetry`.
 */
export function withRouteLogin(
  credentials: Credentials,
  { token, user }: RequestRoute,
  { authenticate }: ComponentSettings,
): Credentials {
  // Only the `authenticate` hook can map a token to a device. Without the hook, the token serves as the user name.
  if (authenticate === undefined) return token === undefined ? credentials : { ...credentials, user: token };
  if (token !== undefined) return { ...credentials, user: undefined, password: token, isToken: true };
  return credentials.password === undefined ? credentials : { ...credentials, user: credentials.user ?? user };
}
