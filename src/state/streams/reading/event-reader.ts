import { ClusterError } from '../../../core/errors.js';
import { RecordCursor } from '../../../io/storage/machine/record-cursor.js';
import { type RecordHead, RecordHeadReader } from '../machine/record-head.js';
import type { LaneDecoder } from '../../../io/codec/api.js';
import type { LogBatch } from '../../../io/storage/log.js';
import type { StreamEvent, StreamGap } from '../api.js';

const noCaptures: Readonly<Record<string, string>> = Object.freeze({});
const undecodable = Symbol('undecodable');

/** Decodes the values of records. */
export type ValueDecoder = Pick<LaneDecoder, 'decode'>;

/** Makes events of records. One reader for each reading: it remembers what repeats. */
export class EventReader {
  readonly #decoder: ValueDecoder;
  readonly #ifUndecodable: 'throw' | 'gap';
  readonly #heads = new RecordHeadReader();
  readonly #cursor = new RecordCursor();

  constructor(decoder: ValueDecoder, ifUndecodable: 'throw' | 'gap' = 'throw') {
    this.#ifUndecodable = ifUndecodable;
    this.#decoder = decoder;
  }

  /** The stored size of the value of the event that is being passed on. */
  get valueBytes(): number {
    return this.#cursor.valueEnd - this.#cursor.valueStart;
  }

  /** Passes the events and the gaps of a batch on, in order. */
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
