import type { BacklogStreams, SinkEvent, ServedStreams } from '../sinks/api.ts';
import { AppendQueue } from './append-queue.ts';
import type { NodeStreamParts } from './stream-context.ts';
import type { NewRecord } from './stream-host.ts';

/**
 * Appends device reports and other durable events to streams. The durable publisher (`Sinks`) does
 * not rely on the bus: it delivers each such event to the streams that select its topic, and acknowledges it only when
 * they have stored it. It also appends to _backlogs_, the streams in which events wait for a stuck rule or bridge.
 *
 * The events become the same records as events recorded from the bus, but with an id for deduplication. `isOnBeat` is
 * true if an event has already waited to be batched with others, which happens under load.
 */
export class SinkAppender {
  readonly #parts: NodeStreamParts;
  readonly #queues = new Map<string, AppendQueue>();

  constructor(parts: NodeStreamParts) {
    this.#parts = parts;
  }

  readonly append: ServedStreams['append'] = (stream, { event, encoded }, isOnBeat, callbacks) => {
    // `encoded` is a cache that all streams of this event share, so that its value is encoded only once.
    const bytes = encoded?.bytes ?? this.#parts.codec.encode(event.value);
    if (encoded !== undefined) encoded.bytes = bytes;
    this.#queueOf(stream).add(this.#toRecord(event, undefined, bytes), isOnBeat, callbacks);
  };

  readonly appendToBacklog: BacklogStreams['append'] = (stream, event, isOnBeat, key) => {
    const record = this.#toRecord(event, key, this.#parts.codec.encode(event.value));
    return new Promise<void>((resolve, reject) => this.#queueOf(stream).add(record, isOnBeat, { resolve, reject }));
  };

  #toRecord({ topic, headers, source, id }: SinkEvent, key: string | undefined, value: Uint8Array): NewRecord {
    return { topic, head: { source, headers, id, key, edge: this.#parts.edge, missed: undefined }, value };
  }

  #queueOf(stream: string): AppendQueue {
    let queue = this.#queues.get(stream);
    if (queue === undefined) {
      // The durable publisher resends failed records itself, in order.
      queue = new AppendQueue(stream, this.#parts, { writerRetries: true });
      this.#queues.set(stream, queue);
    }
    return queue;
  }
}
