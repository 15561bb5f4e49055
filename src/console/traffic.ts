import type { Operation } from '../host/operations/operation.ts';

/**
 * The API requests that count as *traffic*, because they carry messages instead of administering the cluster. They are
 * listed by HTTP endpoint, or by service method if they have none.
 */
export const trafficOperations: ReadonlySet<string> = new Set([
  'POST /api/publish',
  'POST /api/request',
  'POST /api/request-all',
  'POST /api/services/{service}/{method}',
  'POST /api/objects/{type}/{method}',
  'POST /api/streams/{stream}/append',
  'POST /api/devices/command',
  'POST /api/devices/command-all',
  'POST /api/work/take',
  'GET /api/live',
  'GET /api/streams/{stream}/events',
  'scalebus.node/subscribe',
  'scalebus.node/tap',
]);

/** The name of an operation in `trafficOperations`. */
export function toTrafficName({ http, wire }: Operation): string {
  return http ?? `${wire?.service.name}/${wire?.name}`;
}

/**
 * True if the quotas for messages and connections can refuse an operation. The other operations are exempt, because an
 * administrator needs them most when the quotas are used up.
 */
export function isTraffic(operation: Operation): boolean {
  return trafficOperations.has(toTrafficName(operation));
}
