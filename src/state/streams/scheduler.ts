import { ByteReader, ByteWriter, emptyBytes } from '../../base/bytes.ts';
import { after, type CancelTimer, type Clock } from '../../base/clock.ts';
import { ClusterError } from '../../base/errors.ts';
import type { Logger } from '../../base/logger.ts';
import { TimerQueue } from '../../base/time/timer-queue.ts';
import { dueNowMs } from '../../base/time/cautious-time.ts';
import { readRecordHead, writeRecordHead } from './machine/record-head.ts';
import { RetryingTable } from './retrying-table.ts';
import { storedOrUnknown } from './stored-or-unknown.ts';
import type { Codec } from '../../io/codec/api.ts';
import type { StateStore, StateTable } from '../../io/storage/state-store.ts';
import type { Sinks } from '../sinks/api.ts';

export interface SchedulerParts {
  readonly self: string;
  readonly store: StateStore;
  readonly sinks: Pick<Sinks, 'keepOutput'>;
  readonly codec: Codec;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Returns a random id. */
  readonly newId: () => string;
}

/** An event that is scheduled for a later time. */
export interface ScheduledEvent {
  readonly topic: string;
  readonly value: unknown;
  readonly headers: Readonly<Record<string, string>>;
}

/** Maximum number of scheduled events on one node. */
export const scheduledMax = 100_000;
/** Longest delay of one timer. The wall clock may change, so it is read again at least this often. */
export const timerDelayMaxMs = 60_000;

/**
 * Implements `publishAt` with one replica: publishes events at a later time, by the wall clock. The events are
 * stored on this node, so they survive a restart. Those that became due while the node was down are published when it
 * is back. One timer serves all events. An event is deleted only when its _sinks_ (the streams, rules and bridges that
 * select its topic) have accepted it.
 */
export class Scheduler {
  readonly #parts: SchedulerParts;
  readonly #table: StateTable;
  /** A view of `#table` that retries failed deletions, so that a full disk does not keep a published event for ever. */
  readonly #retryingTable: RetryingTable;
  /** The keys of the table, by due time. A key consists of the due time, a counter and `#instanceId`. */
  readonly #keysByDueTime = new TimerQueue<string>();
  /** The highest counter in any key. */
  #lastNumber = 0;
  /** Makes a key unique, although the counter begins again after a restart with an empty table. */
  #instanceId: string | undefined;
  #isStopped = false;
  #cancelTimer: CancelTimer = () => undefined;

  constructor(parts: SchedulerParts) {
    this.#parts = parts;
    this.#table = parts.store.table('scheduled');
    this.#retryingTable = new RetryingTable(this.#table, parts.clock);
    const keys = sortKeys(Array.from(this.#table.entries(), ([key]) => key));
    for (const key of keys) {
      this.#keysByDueTime.add(Number(key.split(' ')[0]), key);
      this.#lastNumber = numberOf(key);
    }
    this.#setTimer();
  }

  /** Resolves when the event is stored. */
  async schedule(event: ScheduledEvent, atMs: number): Promise<void> {
    if (this.#isStopped) throw new ClusterError('stopped', `node ${this.#parts.self} is stopped`, { ran: false });
    if (this.#table.size >= scheduledMax) {
      throw new ClusterError('overloaded', `${scheduledMax} events wait for their time at this node`);
    }
    const key = `${atMs} ${(this.#lastNumber += 1)} ${(this.#instanceId ??= this.#parts.newId().slice(0, 16))}`;
    this.#table.put(key, scheduledEventToBytes(event, this.#parts));
    this.#keysByDueTime.add(atMs, key);
    this.#setTimer();
    await storedOrUnknown(this.#parts.store.stored());
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancelTimer();
    this.#retryingTable.stop();
  }

  #setTimer(): void {
    this.#cancelTimer();
    if (this.#isStopped || this.#keysByDueTime.size === 0) return;
    const { clock } = this.#parts;
    // Announce the due time to a simulated clock, so that it does not skip it. A real clock has no such method.
    clock.expect?.(this.#keysByDueTime.nextMs, timerDelayMaxMs);
    const waitMs = Math.min(timerDelayMaxMs, Math.max(0, this.#keysByDueTime.nextMs - dueNowMs(clock)));
    this.#cancelTimer = clock.setTimer(after(clock.now(), waitMs), () => this.#publishDue());
  }

  #publishDue(): void {
    const nowMs = dueNowMs(this.#parts.clock);
    for (let key = this.#keysByDueTime.take(nowMs); key !== undefined; key = this.#keysByDueTime.take(nowMs)) {
      void this.#publish(key);
    }
    this.#setTimer();
  }

  /**
   * Publishes an event, and then deletes it. A crash in between repeats the event after the restart; the other order
   * would lose it.
   */
  async #publish(key: string): Promise<void> {
    // A key that 0.4.0 has stored has no `#instanceId`, so another node can have the same one.
    const id = `${key} ${this.#parts.self}`;
    const isDone = await publishScheduledEvent(this.#table.get(key) ?? emptyBytes, id, this.#parts);
    if (isDone && !this.#isStopped) this.#retryingTable.delete(key);
  }
}

/**
 * Publishes a stored event and waits for its sinks, which accept an `id` only once. Resolves with false if this node
 * stops first, so that the event must stay stored.
 */
export async function publishScheduledEvent(
  bytes: Uint8Array,
  id: string,
  { sinks, codec, logger }: Pick<SchedulerParts, 'sinks' | 'codec' | 'logger'>,
): Promise<boolean> {
  const { topic, encoded, headers } = readScheduledEvent(bytes);
  try {
    const outcome = await sinks.keepOutput(topic, codec.decode(encoded), { headers, id }).outcome;
    if (outcome.kind === 'refused') throw outcome.error;
    return outcome.kind === 'kept';
  } catch (error) {
    logger.error('an event could not be published at its time', { topic, error });
    return true;
  }
}

/** Encodes a scheduled event for storage. Throws `invalid-value`. */
export function scheduledEventToBytes(
  event: ScheduledEvent,
  { self, codec }: Pick<SchedulerParts, 'self' | 'codec'>,
): Uint8Array {
  const writer = new ByteWriter();
  writer.text(event.topic);
  const start = writer.beginBlock();
  // Reuse the metadata (head) format of stream records to store the headers.
  const head = { source: self, headers: event.headers, id: undefined, key: undefined, edge: undefined };
  writeRecordHead(writer, { ...head, missed: undefined });
  writer.endBlock(start);
  writer.bytes(codec.encode(event.value));
  return writer.view();
}

/** Reads what `scheduledEventToBytes` wrote, and leaves the value encoded. */
function readScheduledEvent(bytes: Uint8Array): Omit<ScheduledEvent, 'value'> & { readonly encoded: Uint8Array } {
  const reader = new ByteReader(bytes);
  const topic = reader.text(4096);
  const headBytes = reader.block(65_536);
  const head = readRecordHead(headBytes, 0, headBytes.length);
  return { topic, headers: head?.headers ?? {}, encoded: reader.rest() };
}

/** Sorts the keys of events into the order in which they were scheduled. */
export function sortKeys(keys: readonly string[]): readonly string[] {
  return keys.toSorted((a, b) => numberOf(a) - numberOf(b));
}

function numberOf(key: string): number {
  return Number(key.split(' ')[1]);
}
