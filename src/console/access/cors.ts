import { textResponse } from '../error-response.ts';
import { type ConsoleRequest, type PlainResponse, readHeader } from '../http-message.ts';

/** How long a browser may cache a preflight response. Every request is still checked. */
const preflightSeconds = 600;

/**
 * Returns the origin of an API request if it is listed in `corsOrigins`. CORS never applies to the console's web page.
 */
export function findCorsOrigin(request: ConsoleRequest, corsOrigins: readonly string[] = []): string | undefined {
  const origin = readHeader(request, 'origin');
  // A framework does not strip the console's mount path from an upgrade request.
  const isApi = request.path.startsWith('/api/') || request.path.endsWith('/api/socket');
  return isApi && origin !== undefined && corsOrigins.includes(origin) ? origin : undefined;
}

/**
 * Returns the CORS headers for every response to a listed origin, including errors. API responses are never cached, so
 * none can reach another origin.
 */
export function originToHeaders(origin: string): Readonly<Record<string, string>> {
  return { 'access-control-allow-origin': origin, 'access-control-allow-credentials': 'true', vary: 'origin' };
}

/** Returns the response to a CORS preflight request, which needs no login, or `undefined` for any other request. */
export function handlePreflight(request: ConsoleRequest): PlainResponse | undefined {
  const isPreflight = request.method === 'OPTIONS' && 'access-control-request-method' in request.headers;
  if (!isPreflight) return undefined;
  const headers = {
    'access-control-allow-methods': 'GET, POST',
    // All requested headers are allowed, because the application's `authenticate` hook can read any header.
    'access-control-allow-headers': readHeader(request, 'access-control-request-headers') ?? '',
    'access-control-max-age': String(preflightSeconds),
  };
  return { ...textResponse('ok'), headers };
}
