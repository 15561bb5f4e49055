/** Helpers for the connectors of bridges, which speak to external systems, often through their client libraries. */
import { ClusterError } from '../../../base/errors.ts';
import type { BridgeContext, BridgeMessage, BridgePlan, BridgeServer, BridgeSettings } from '../api/bridge.ts';

/** Returns a Buffer view of the bytes, without copying. */
export function toBuffer(bytes: Uint8Array): Buffer {
  return Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
}

export function firstHost({ hosts: [first] }: BridgeServer, defaultPort: number): { host: string; port: number } {
  if (first === undefined) throw new ClusterError('internal', 'a server has no host');
  return { host: first.host, port: first.port ?? defaultPort };
}

/** `host:port`, with brackets around an IPv6 address. */
export function hostToString({ host, port }: { host: string; port: number }): string {
  return host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`;
}

/** Rejects addresses with several hosts, for clients that support only one. */
export function requireOneHost({ urls, settings }: BridgePlan): void {
  if (urls.some((url) => /:\/\/[^/?]*,/.test(url.split('?', 1).join()))) {
    throw settings.fault('server', 'give one host, and the others in backupServer');
  }
}

/** Rejects subscriptions, for connectors that only send. */
export function requireNoSubscriptions({ subscriptions, settings, type }: BridgePlan): void {
  if (subscriptions.length > 0) {
    throw settings.fault('subscription', `remove it: a bridge of the type ${type} only sends`);
  }
}

/** Reads a required, non-empty string field. `todo` is the advice in the error if it is missing. */
export function requireString(settings: BridgeSettings, name: string, todo: string): string {
  const text = settings.text(name);
  if (text === undefined || text === '') throw settings.fault(name, todo);
  return text;
}

/** The settings of the item in `forwards` that a message belongs to. */
export function forwardOf<Route>(routes: readonly Route[], { route }: BridgeMessage): Route {
  const found = routes[route];
  if (found === undefined) throw new ClusterError('internal', `the bridge has no forward ${route}`);
  return found;
}

/** The header with the id of a message. */
export const idHeader = 'scalebus-id';

/** The header with the queue of a message and its position there. */
export const positionHeader = 'scalebus-position';

/**
 * Returns the start of the `positionHeader` value, which precedes the sequence number. It identifies the queue by the
 * id of the bridge (`origin`) and the index of the queue (`part`).
 */
export function positionPrefixOf({ origin = '', part }: BridgeContext): string {
  return `${origin}/${part}:`;
}

/** The headers of a message, with its id and position. */
export function headersOf({ headers, id, sequence }: BridgeMessage, context: BridgeContext): Map<string, string> {
  return new Map(Object.entries(headers))
    .set(idHeader, id)
    .set(positionHeader, `${positionPrefixOf(context)}${sequence}`);
}
