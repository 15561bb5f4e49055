import { readField } from '../../base/errors.js';
import type { FeatureHost } from '../../host/feature.js';
import type { AdaptedRequest } from '../edge/api/hub-files.js';
import { findFileUrl } from './file-url.js';
import { filesRef } from './files-ref.js';

/** What a command of the hub names. */
interface Order {
  readonly ticket: string;
  readonly url: string | undefined;
  /** The device can fetch the file without an address. */
  readonly hasTicket: boolean;
}

/** With these errors the hub has not confirmed the ticket, so the address may be that of another server. */
const foreignCodes: ReadonlySet<unknown> = new Set(['not-found', 'unavailable']);

/**
 * At an edge: gives a command of the hub the address of the edge, if its input is a signed address or has one as `url`, or is an order with
 * only a ticket. Returns `undefined` at once for all other requests. Rejects if the edge cannot keep the file.
 */
export function adaptOrder(host: FeatureHost, topic: string, value: unknown): Promise<AdaptedRequest> | undefined {
  const order = topic.startsWith('/device/') ? findOrder(topic, value) : undefined;
  if (order === undefined) return undefined;
  const hasPort = findFileUrl(host.clusterParts.rpc, order.ticket, '') !== undefined;
  return hasPort || order.hasTicket ? adapt(host, order, value) : undefined;
}

function findOrder(topic: string, value: unknown): Order | undefined {
  const url = typeof value === 'string' ? value : readField(value, 'url');
  const own = topic.endsWith('/command/firmware') ? readField(value, 'ticket') : undefined;
  if (url === undefined) return typeof own === 'string' ? { ticket: own, url, hasTicket: true } : undefined;
  if (typeof url !== 'string' || url.length > 1000) return undefined;
  const ticket = /^https?:\/\/.+\/([\w-]{32})\/\w[\w.+-]*$/.exec(url)?.[1];
  return ticket === undefined ? undefined : { ticket, url, hasTicket: own === ticket };
}

async function adapt(host: FeatureHost, order: Order, value: unknown): Promise<AdaptedRequest> {
  let name: string;
  try {
    ({ name } = await (await host.use(filesRef)).contents.open(order.ticket, 'hub'));
  } catch (error) {
    if (foreignCodes.has(readField(error, 'code'))) return { value, adaptAnswer: (answer) => answer };
    throw error;
  }
  const url = findFileUrl(host.clusterParts.rpc, order.ticket, name);
  const rest = Object.entries(isObject(value) ? value : {}).filter(([field]) => field !== 'url');
  return {
    value: typeof value === 'string' ? (url ?? value) : { ...Object.fromEntries(rest), ...(url && { url }) },
    // Tasmota repeats the address, and the hub compares it with its own.
    adaptAnswer: (answer) => (url === undefined || order.url === undefined ? answer : replace(answer, url, order.url)),
  };
}

/** Replaces a text that is the value, or one of its fields. */
function replace(value: unknown, text: string, by: string): unknown {
  if (!isObject(value) || !Object.values(value).includes(text)) return value === text ? by : value;
  return Object.fromEntries(Object.entries(value).map(([field, one]) => [field, one === text ? by : one]));
}

function isObject(value: unknown): value is object {
  return typeof value === 'object' && value !== null && Object.getPrototypeOf(value) === Object.prototype;
}
