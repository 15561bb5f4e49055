import { hashText } from '../../../base/hash.js';

/** The id of a message. */
export const idHeader = 'scalebus-id';
/** One mark for each bridge that a message has left through, separated by commas. Their number is the hop count. */
export const viaHeader = 'scalebus-via';
/** On the bus: the bridge that has received the event. That bridge does not forward it. */
export const fromHeader = 'scalebus-from';
/** On the bus: the server and the topic that the event came from. No bridge sends it back there. */
export const backHeader = 'scalebus-back';
/** In the queue and the dead letters: a `RouteMark`. */
export const routeHeader = 'scalebus-route';

/** The mark includes the topic, because an answer on another topic often keeps the headers of its request, and is no loop. */
export function loopMark(origin: string, topic: string): string {
  return hashText(topic, hashText(origin)).toString(36);
}

/** The value of `backHeader`. It has the local topic too, so it says nothing about an answer that has kept the headers. */
export function backMark(place: string, remoteTopic: string, topic: string): string {
  return loopMark(`${place} ${remoteTopic}`, topic);
}

/** What tells a bridge from those of other clusters, from the id of its first queue. */
export function toOrigin(queueId: string): string {
  return queueId.slice(0, 12);
}

/** The marks of a message. */
export function readHops(headers: Readonly<Record<string, string>>): readonly string[] {
  return headers[viaHeader]?.split(',') ?? noHops;
}

const noHops: readonly string[] = [];

/** How a record came to its bridge. */
export interface RouteMark {
  readonly kind: 'event' | 'sent' | 'received';
  /** Which of the forwards that matched its topic when it came. For `received`, the subscription. */
  readonly index: number;
  /** The node that waits for the delivery, or the empty text. */
  readonly waiter: string;
  /**
   * The traits of the routes among which `index` counts, with commas. If no pattern matched a sent message, the place of its forward, a colon,
   * and the traits of all forwards. Earlier releases neither write nor read it.
   */
  readonly among: string | undefined;
}

const usualMark: RouteMark = { kind: 'event', index: 0, waiter: '', among: undefined };

/** The value of `routeHeader`. */
export function routeMarkToText({ kind, index, waiter, among = '' }: RouteMark): string {
  return `${kind} ${index} ${waiter} ${among}`;
}

/** Most records of earlier releases have no such header. */
export function readRouteMark(headers: Readonly<Record<string, string>>): RouteMark {
  const text = headers[routeHeader];
  if (text === undefined) return usualMark;
  const [kind, index, waiter = '', among] = text.split(' ');
  return { kind: kind === 'sent' || kind === 'received' ? kind : 'event', index: Number(index), waiter, among };
}

/** A copy without some headers. */
export function withoutHeaders(
  headers: Readonly<Record<string, string>>,
  names: readonly string[],
): Record<string, string> {
  return Object.fromEntries(Object.entries(headers).filter(([name]) => !names.includes(name)));
}
