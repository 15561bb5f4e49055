/**
 * The headers with which bridges mark messages. The via, from and back headers stop a message from circling between
 * bridges and servers forever. The route header records the route to which a stored message belongs. A route is an item
 * of the bridge file: a forward, which sends events, or a subscription, which receives them.
 */
import { hashText } from '../../../base/hash.ts';

/** Header with the id of a message. */
export const idHeader = 'scalebus-id';
/**
 * Header with one `loopMark` for each bridge that has forwarded the message, separated by commas. Their number is the
 * hop count.
 */
export const viaHeader = 'scalebus-via';
/**
 * Bus header with a hash of the name of the bridge that received the event, and of its topic. That bridge does not
 * forward it.
 */
export const fromHeader = 'scalebus-from';
/** Bus header with a hash of the server and the topic that the event came from. No bridge sends it back there. */
export const backHeader = 'scalebus-back';
/** Header of queue records and dead letters that holds a `RouteMark`. */
export const routeHeader = 'scalebus-route';

/**
 * Returns an entry for `viaHeader`. The hash includes the topic, because a reply on another topic often keeps the
 * headers of its request and is not a loop.
 */
export function loopMark(origin: string, topic: string): string {
  return hashText(topic, hashText(origin)).toString(36);
}

/**
 * Returns the value of `backHeader`. The hash includes the bus topic of the event. A program that replies on another
 * topic often copies the headers, and that reply must still reach the server.
 */
export function backMark(remoteId: string, remoteTopic: string, topic: string): string {
  return loopMark(`${remoteId} ${remoteTopic}`, topic);
}

/**
 * Derives the origin of a bridge from the id of its first queue. The origin distinguishes it from the bridges of other
 * clusters.
 */
export function toOrigin(queueId: string): string {
  return queueId.slice(0, 12);
}

/** Returns the entries of `viaHeader`. */
export function readHops(headers: Readonly<Record<string, string>>): readonly string[] {
  return headers[viaHeader]?.split(',') ?? noHops;
}

const noHops: readonly string[] = [];

/** Describes how a record entered the bridge, and which route it belongs to. */
export interface RouteMark {
  /** `event`: from the bus. `sent`: passed to the bridge directly. `received`: from the server, in a dead letter. */
  readonly kind: 'event' | 'sent' | 'received';
  /**
   * Index among the forwards that matched the topic when the record was queued. For `received`, the index of the
   * subscription.
   */
  readonly index: number;
  /** The node that waits for the delivery, or an empty string. */
  readonly waitingNode: string;
  /**
   * The comma-separated fingerprints of the routes that `index` refers to. A fingerprint is a hash of a route's fields,
   * by which the route is found again after the bridge file was edited.
   *
   * A `sent` message that matched no pattern uses a fallback forward. The value is then the index of that forward, a
   * colon, and the fingerprints of all forwards. A record that was queued before there were fingerprints has none.
   */
  readonly routeFingerprints: string | undefined;
}

const defaultMark: RouteMark = { kind: 'event', index: 0, waitingNode: '', routeFingerprints: undefined };

/** Encodes the value of `routeHeader`. */
export function routeMarkToString({
  kind,
  index,
  waitingNode: waiter,
  routeFingerprints: among = '',
}: RouteMark): string {
  return `${kind} ${index} ${waiter} ${among}`;
}

/** Decodes `routeHeader`. A stored record without one belongs to the first route. */
export function readRouteMark(headers: Readonly<Record<string, string>>): RouteMark {
  const text = headers[routeHeader];
  if (text === undefined) return defaultMark;
  const [kind, index, waiter = '', among] = text.split(' ');
  return {
    kind: kind === 'sent' || kind === 'received' ? kind : 'event',
    index: Number(index),
    waitingNode: waiter,
    routeFingerprints: among,
  };
}

/** Returns a copy of `headers` without the given names. */
export function withoutHeaders(
  headers: Readonly<Record<string, string>>,
  names: readonly string[],
): Record<string, string> {
  return Object.fromEntries(Object.entries(headers).filter(([name]) => !names.includes(name)));
}
