import type { Clock } from '../../base/clock.ts';
import { ClusterError } from '../../base/errors.ts';
import { toJson } from '../../base/plain-json.ts';
import { textToBytes } from '../../base/text.ts';
import { SliceQueue } from '../../base/time/slices.ts';
import type { BusEvent } from '../../cluster/bus/api.ts';
import { type JsonAffixes, ValueJsonCache } from '../value-json-cache.ts';
import { ShortEventCache } from './short-event-cache.ts';

/** Length of JSON above which an event is long, so that each message with it gets its own turn of the event loop. */
export const longJsonLength = 262_144;
/** Total length of waiting JSON from which further long events are dropped. Their publishers cannot be slowed down. */
const waitingLengthMax = 16_777_216;

/** Returns the JSON of an event message before and after its value. */
export function toEventAffixes(id: number, { topic, headers, source, captures }: BusEvent): JsonAffixes {
  const before = `{"type":"event","id":${id},"value":{"topic":${toJson(topic)},"value":`;
  return [before, `,${toJson({ headers, source, captures }).slice(1)}}`];
}

/**
 * Shares the JSON of events among all WebSocket clients. Each subscription needs a copy of it, so those of a long event
 * are made one at a time, or an event for a thousand browsers would block the node.
 */
export class EventMessages {
  readonly jsonCache: ValueJsonCache = new ValueJsonCache();
  /** The complete message of the latest short event. */
  readonly shortEventCache: ShortEventCache = new ShortEventCache();
  readonly #queue: SliceQueue;
  /** For the JSON of each long event, the number of messages that still need it. */
  readonly #waitingCounts = new Map<string, number>();

  constructor(clock: Clock) {
    this.#queue = new SliceQueue(clock);
  }

  /**
   * Builds the message of a long event in a later turn. Rejects with `overloaded` if too many long events wait, or if
   * `hasCapacity` then reports that the client's send queue is too long.
   */
  async buildLater(json: string, [before, after]: JsonAffixes, hasCapacity: () => boolean): Promise<Uint8Array> {
    const counts = this.#waitingCounts;
    if (!counts.has(json) && counts.keys().reduce((sum, { length }) => sum + length, 0) >= waitingLengthMax) {
      throw new ClusterError('overloaded', 'too many long events wait for their clients');
    }
    counts.set(json, (counts.get(json) ?? 0) + 1);
    await this.#queue.awaitTurn();
    const left = (counts.get(json) ?? 1) - 1;
    if (left === 0) counts.delete(json);
    else counts.set(json, left);
    if (!hasCapacity()) throw new ClusterError('overloaded', 'too much waits for the client');
    return textToBytes(before + json + after);
  }
}
