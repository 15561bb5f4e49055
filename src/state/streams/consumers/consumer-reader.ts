import { versionHeader } from '../../../cluster/bus/event-conversion.ts';
import { RecordCursor } from '../../../io/storage/machine/record-cursor.ts';
import type { ConsumerMachine, ConsumerState } from '../machine/consumer-machine.ts';
import { RecordHeadReader } from '../machine/record-head.ts';
import type { GapBatch, Log, LogBatch, LogReader, RecordBatch } from '../../../io/storage/log.ts';
import { shortenKey } from '../../../io/nodejs/shorten-key.ts';
import type { EarlierTopics } from './earlier-topics.ts';
import type { TopicFilter } from '../topic-filter.ts';

/** Maximum bytes of one read from the log. */
const readBytes = 256 * 1024;

/**
 * Number of recent read buffers that open records may retain. Records from older reads are copied out, which frees
 * those buffers.
 */
const retainedReadsMax = 8;

/** The byte range in its batch of the record of an open (unfinished) event. */
export interface OpenRecord {
  readonly sequence: number;
  readonly batch: RecordBatch;
  readonly start: number;
  readonly end: number;
}

/** Returns the adjacent records from `first` to `last` of one batch as a batch of their own, without copying. */
export function recordsToBatch({ sequence: first, batch, start }: OpenRecord, last: OpenRecord): RecordBatch {
  const next = last.sequence + 1;
  const { life, timeMs } = batch;
  return {
    kind: 'records',
    first,
    next,
    count: next - first,
    life,
    timeMs,
    body: batch.body.subarray(start, last.end),
  };
}

/**
 * Reads a stream's log for one consumer on the leader, and offers the events that match its topics to the
 * `ConsumerMachine`, which assigns them to programs. It offers as many as the machine accepts. It retains the bytes of
 * open (read but unfinished) events for their deliveries, and beyond those at most a few read buffers.
 */
export class ConsumerReader {
  /** The record of each open event, the oldest first. */
  readonly records: Map<number, OpenRecord> = new Map();
  readonly #log: Pick<Log, 'read'>;
  readonly #filter: TopicFilter | undefined;
  /** The progress on topics that the consumer had before, if they have changed. */
  readonly #earlier: EarlierTopics | undefined;
  readonly #onGap: (gap: GapBatch) => void;
  readonly #heads = new RecordHeadReader();
  readonly #cursor = new RecordCursor();
  /** Events before this sequence are finished, except those in `#unreadOpenEvents`. */
  readonly #resumeAt: number;
  /**
   * Attempt counts, by sequence, of events that were open when the last leader stopped. An entry is removed when its
   * event is read again.
   */
  readonly #unreadOpenEvents: Map<number, number>;
  #reader: LogReader | undefined;
  readonly #firstReadSequence: number;
  /** Start sequences of the last `retainedReadsMax` reads. */
  readonly #readStarts: number[] = [];
  #bufferedBatches: LogBatch[] = [];
  #currentBatch: RecordBatch | undefined;

  constructor(
    log: Pick<Log, 'read'>,
    { filter, earlier }: { readonly filter: TopicFilter | undefined; readonly earlier: EarlierTopics | undefined },
    state: ConsumerState,
    onGap: (gap: GapBatch) => void,
  ) {
    this.#log = log;
    this.#filter = filter;
    this.#earlier = earlier;
    this.#onGap = onGap;
    this.#resumeAt = state.position;
    this.#unreadOpenEvents = new Map(state.open.map(({ sequence, attempt }) => [sequence, attempt]));
    this.#firstReadSequence = state.open[0]?.sequence ?? state.position;
  }

  /** Adds the open events that have not been read again yet to the machine's state. */
  withUnreadEvents({ position, open }: ConsumerState): ConsumerState {
    if (this.#unreadOpenEvents.size === 0) return { position, open };
    const unread = Array.from(this.#unreadOpenEvents, ([sequence, attempt]) => ({ sequence, attempt }));
    return { position, open: [...open, ...unread] };
  }

  /** Drops the open events before `sequence` that have not been read again yet. */
  skipTo(sequence: number): void {
    for (const one of this.#unreadOpenEvents.keys()) if (one < sequence) this.#unreadOpenEvents.delete(one);
  }

  /**
   * Offers the buffered events to the machine. Returns true if the machine needs more, so that `load` must be called.
   */
  offer(machine: ConsumerMachine): boolean {
    // `offerCapacity` is the number of further events that the machine accepts.
    while (machine.offerCapacity > 0) {
      if (this.#currentBatch === undefined && !this.#openBatch(machine)) return true;
      const batch = this.#currentBatch;
      if (batch === undefined) continue;
      const cursor = this.#cursor;
      if (cursor.move()) this.#offerOne(machine, batch);
      else {
        machine.skipTo(batch.next);
        this.#currentBatch = undefined;
      }
    }
    return false;
  }

  /** Reads the next batches, and waits for them at the end of the log. Returns false after `close`. */
  async load(): Promise<boolean> {
    this.#reader ??= this.#log.read(this.#firstReadSequence);
    if (this.#readStarts.push(this.#reader.position) > retainedReadsMax) this.#releaseRead();
    const batches = await this.#reader.next(readBytes);
    this.#bufferedBatches = [...batches];
    return batches.length > 0;
  }

  close(): void {
    this.#reader?.close();
  }

  /** Copies the open records out of the oldest read buffer, so that it can be garbage collected. */
  #releaseRead(): void {
    const from = this.#readStarts.shift() ?? 0;
    for (const [sequence, record] of this.records) {
      if (sequence >= (this.#readStarts[0] ?? 0)) return;
      if (sequence < from) continue;
      const part = recordsToBatch(record, record);
      const body = new Uint8Array(part.body);
      this.records.set(sequence, { sequence, batch: { ...part, body }, start: 0, end: body.length });
    }
  }

  /** Moves to the next buffered batch, or skips a gap. Returns false if the buffer is empty. */
  #openBatch(machine: ConsumerMachine): boolean {
    const batch = this.#bufferedBatches.shift();
    if (batch === undefined) return false;
    if (batch.kind === 'gap') {
      this.#onGap(batch);
      this.skipTo(batch.next);
      machine.skipTo(batch.next);
      return true;
    }
    this.#currentBatch = batch;
    this.#cursor.open(batch);
    return true;
  }

  #offerOne(machine: ConsumerMachine, batch: RecordBatch): void {
    const cursor = this.#cursor;
    const { sequence, valueEnd } = cursor;
    const attempt = this.#unreadOpenEvents.get(sequence);
    // Skip the events that are finished: those before the stored position, or before an acknowledged sequence, unless
    // they were open.
    if (sequence < this.#resumeAt && attempt === undefined) return;
    if (attempt !== undefined) this.#unreadOpenEvents.delete(sequence);
    if (sequence < machine.readPosition && attempt === undefined) return;
    if (this.#filter !== undefined && !this.#filter.matches(cursor.topic, sequence)) return;
    // `findAttempt` returns `undefined` for an event that was finished while the consumer had other topics.
    const attemptCount =
      attempt ?? (this.#earlier === undefined ? 0 : this.#earlier.findAttempt(cursor.topic, sequence));
    if (attemptCount === undefined) return;
    const head = this.#heads.read(cursor.bytes, cursor.headersStart, cursor.valueStart);
    // A record with `missed` is not an event. It marks a time in which the stream recorded nothing.
    if (head === undefined || head.missed !== undefined) return;
    this.records.set(sequence, { sequence, batch, start: cursor.recordStart, end: valueEnd });
    machine.offer(sequence, shortenKey(head.key ?? cursor.topic), attemptCount, head.headers[versionHeader]);
  }
}
