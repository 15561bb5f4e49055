import { readField } from '../../base/errors.js';
import type { FeatureHost } from '../../host/feature.js';
import type { AdaptedRequest } from '../edge/api/hub-files.js';
import { findFileUrl } from './file-url.js';
import { filesRef } from './files-ref.js';

/** The file to which a command from the hub refers. `ticket` is the token of its signed URL. */
interface FileReference {
  readonly ticket: string;
  readonly url: string | undefined;
  /**
   * Whether the command has the signed token in its own `ticket` field, so that the device can fetch the file without a
   * URL.
   */
  readonly hasTicket: boolean;
}

/**
 * Error codes with which the hub has not confirmed the token. The URL may then belong to another server, and stays
 * unchanged.
 */
const unconfirmedTokenCodes: ReadonlySet<unknown> = new Set(['not-found', 'unavailable']);

/**
 * On an edge, rewrites a command from the hub so that the device downloads the file from the edge. This applies if the
 * input is a signed URL, has one as `url`, or is a firmware order with only a `ticket`. Returns `undefined`
 * synchronously for all other requests. Rejects if the edge cannot cache the file.
 */
export function adaptOrder(host: FeatureHost, topic: string, value: unknown): Promise<AdaptedRequest> | undefined {
  const order = topic.startsWith('/device/') ? findFileReference(topic, value) : undefined;
  if (order === undefined) return undefined;
  // Without a download port on the edge, the device can only use the cache if it fetches the file by its token.
  const hasPort = findFileUrl(host.clusterParts.rpc, order.ticket, '') !== undefined;
  return hasPort || order.hasTicket ? adapt(host, order, value) : undefined;
}

function findFileReference(topic: string, value: unknown): FileReference | undefined {
  const url = typeof value === 'string' ? value : readField(value, 'url');
  const ticketField = topic.endsWith('/command/firmware') ? readField(value, 'ticket') : undefined;
  if (url === undefined) {
    return typeof ticketField === 'string' ? { ticket: ticketField, url, hasTicket: true } : undefined;
  }
  if (typeof url !== 'string' || url.length > 1000) return undefined;
  // A signed URL ends with a token of 32 characters and the base name of the file.
  const ticket = /^https?:\/\/.+\/([\w-]{32})\/\w[\w.+-]*$/.exec(url)?.[1];
  return ticket === undefined ? undefined : { ticket, url, hasTicket: ticketField === ticket };
}

async function adapt(host: FeatureHost, order: FileReference, value: unknown): Promise<AdaptedRequest> {
  let name: string;
  try {
    // Opening the token makes the edge verify it with the hub, and reserve space in its cache.
    ({ name } = await (await host.use(filesRef)).contents.open(order.ticket, 'hub'));
  } catch (error) {
    if (unconfirmedTokenCodes.has(readField(error, 'code'))) return { value, adaptResponse: (reply) => reply };
    throw error;
  }
  const url = findFileUrl(host.clusterParts.rpc, order.ticket, name);
  const otherFields = Object.entries(isObject(value) ? value : {}).filter(([field]) => field !== 'url');
  return {
    value: typeof value === 'string' ? (url ?? value) : { ...Object.fromEntries(otherFields), ...(url && { url }) },
    // Restore the original URL in the reply: Tasmota echoes it, and the hub compares it with its own.
    adaptResponse: (reply) => (url === undefined || order.url === undefined ? reply : replace(reply, url, order.url)),
  };
}

/** Replaces a string that is either the value itself or one of its fields. */
function replace(value: unknown, text: string, by: string): unknown {
  if (!isObject(value) || !Object.values(value).includes(text)) return value === text ? by : value;
  return Object.fromEntries(Object.entries(value).map(([field, one]) => [field, one === text ? by : one]));
}

function isObject(value: unknown): value is object {
  return typeof value === 'object' && value !== null && Object.getPrototypeOf(value) === Object.prototype;
}
