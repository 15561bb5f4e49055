import { ClusterError } from '../../../base/errors.ts';
import { RecordCursor } from '../../../io/storage/machine/record-cursor.ts';
import { readMissedHead, type RecordHead, RecordHeadReader } from '../machine/record-head.ts';
import type { LaneDecoder } from '../../../io/codec/api.ts';
import type { LogBatch } from '../../../io/storage/log.ts';
import type { StreamEvent, StreamGap } from '../api.ts';

/** The `captures` of every stored event. Only bus subscriptions capture parts of a topic. */
const noCaptures: Readonly<Record<string, string>> = Object.freeze({});
const undecodable = Symbol('undecodable');

/** Decodes the values of records. */
export type ValueDecoder = Pick<LaneDecoder, 'decode'>;

/**
 * Decodes the stored records of a stream into the events and gaps that a program gets. Use one instance per reader or
 * consumer session, because it caches data that repeats between records.
 */
export class EventReader {
  readonly #decoder: ValueDecoder;
  readonly #ifUndecodable: 'throw' | 'gap';
  readonly #heads: Pick<RecordHeadReader, 'read'>;
  readonly #cursor = new RecordCursor();

  /**
   * `ifUndecodable` says whether a value that cannot be decoded throws or becomes a gap. If `readsHeads` is false, the
   * metadata (head) of records is not decoded, so the events have no source, headers, id, key or edge.
   */
  constructor(decoder: ValueDecoder, ifUndecodable: 'throw' | 'gap' = 'throw', readsHeads = true) {
    this.#heads = readsHeads ? new RecordHeadReader() : { read: readMissedHead };
    this.#ifUndecodable = ifUndecodable;
    this.#decoder = decoder;
  }

  /** The stored size of the current event's value, valid during `onEvent`. */
  get valueBytes(): number {
    return this.#cursor.valueEnd - this.#cursor.valueStart;
  }

  /** Passes the events and gaps of a batch to the callbacks, in order. */
  read(batch: LogBatch, onEvent: (event: StreamEvent) => void, onGap: (gap: StreamGap) => void): void {
    if (batch.kind === 'gap') {
      onGap({ from: batch.first, to: batch.next, reason: batch.reason });
      return;
    }
    const cursor = this.#cursor;
    cursor.open(batch);
    while (cursor.move()) {
      const { sequence } = cursor;
      const head = this.#heads.read(cursor.bytes, cursor.headersStart, cursor.valueStart);
      // An unreadable head or value is reported as a corrupt record. A head with `missed` is not an event: it marks a
      // period in which the stream recorded nothing.
      if (head === undefined) onGap({ from: sequence, to: sequence + 1, reason: 'damaged' });
      else if (head.missed === undefined) {
        const value = this.#decode();
        if (value === undecodable) onGap({ from: sequence, to: sequence + 1, reason: 'damaged' });
        else onEvent(this.#toEvent(head, value));
      } else onGap({ from: sequence, to: sequence, reason: 'not-recorded', ...head.missed });
    }
  }

  #toEvent(head: RecordHead, value: unknown): StreamEvent {
    const { topic, sequence, timeMs } = this.#cursor;
    const { source, headers, id, key, edge } = head;
    const event: { -readonly [Name in keyof StreamEvent]: StreamEvent[Name] } = {
      topic,
      value,
      headers,
      source,
      captures: noCaptures,
      sequence,
      timeMs,
    };
    if (id !== undefined) event.id = id;
    if (key !== undefined) event.key = key;
    if (edge !== undefined) event.edge = edge;
    return event;
  }

  #decode(): unknown {
    const { bytes, valueStart, valueEnd, sequence } = this.#cursor;
    try {
      return this.#decoder.decode(bytes, valueStart, valueEnd);
    } catch (cause) {
      if (this.#ifUndecodable === 'gap') return undecodable;
      throw new ClusterError('invalid-value', `record ${sequence} cannot be decoded`, { cause });
    }
  }
}
