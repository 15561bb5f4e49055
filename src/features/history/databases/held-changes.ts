import { readField } from '../../../base/errors.ts';
import { toHeapBytes } from '../../../base/heap-bytes.ts';
import type { EventStream, StreamDefinition, StreamGap, StreamInfo } from '../../../state/streams/api.ts';
import type { NodeStreams } from '../../../state/streams/api/engine.ts';
import type { EventRows } from '../intake/history-intake.ts';
import { heldTopic, readHeld } from './queue-messages.ts';
import { setStream } from './set-stream.ts';

/** The rows of one queue message, which all belong to one device. */
export interface HeldChange {
  readonly device: string;
  readonly change: EventRows;
}

/** Heap size at which `read` ends a batch. */
const batchBytes = 1_048_576;

/**
 * The stream in which the new rows of a removed device wait (are held) until its old rows have been deleted from the
 * history's external database. Written earlier, they would be deleted too. Left in the queue of the history's bridge,
 * they could block other devices. The first append creates the stream, with the limits and replication of that queue.
 */
export class HeldChanges {
  readonly #streams: NodeStreams;
  readonly #name: string;
  #stream: EventStream | undefined;

  constructor(streams: NodeStreams, history: string) {
    this.#streams = streams;
    this.#name = `history.${history}.held`;
  }

  get exists(): boolean {
    return this.#streams.definitionOf(this.#name) !== undefined;
  }

  /** Resolves with the sequence number of each change. */
  async append(changes: readonly HeldChange[], queue: StreamDefinition): Promise<readonly number[]> {
    if (this.#stream === undefined || !this.exists) {
      const retention = { ...queue.retention, untilAcknowledged: true };
      await setStream(this.#streams, this.#name, { ...queue, retention });
      this.#stream = await this.#open();
    }
    const stream = this.#stream;
    const appends = changes.map(({ device, change }) => stream.append(change, { topic: heldTopic, key: device }));
    return (await Promise.all(appends)).map(({ sequence }) => sequence);
  }

  /**
   * Reads held changes in batches, up to the current end of the stream. `starts` maps each device to the sequence
   * number at which to begin. `endPositions` is an output: it gets the sequence number after the last change of each
   * device.
   */
  async *read(
    starts: ReadonlyMap<string, number>,
    endPositions: Map<string, number>,
    onGap: (gap: StreamGap) => void,
  ): AsyncGenerator<readonly EventRows[]> {
    if (starts.size === 0 || (await this.findInfo()) === undefined) return;
    const from = { sequence: Math.min(...starts.values()) };
    const batch: EventRows[] = [];
    let bytes = 0;
    for await (const { key = '', sequence, value } of (await this.#open()).read({ from, untilNow: true, onGap })) {
      if (sequence < (starts.get(key) ?? Infinity)) continue;
      endPositions.set(key, sequence + 1);
      batch.push(readHeld(value));
      bytes += toHeapBytes(value);
      if (bytes < batchBytes) continue;
      yield batch.splice(0);
      bytes = 0;
    }
    if (batch.length > 0) yield batch;
  }

  /** Resolves with `undefined` if the stream was removed. Rejects if it is only unavailable. */
  async findInfo(): Promise<StreamInfo | undefined> {
    try {
      return await (await this.#open()).info();
    } catch (error) {
      if (readField(error, 'code') === 'not-found') return undefined;
      throw error;
    }
  }

  /** Resolves with the sequence number that the next change will get. */
  async readNext(): Promise<number> {
    return (await (await this.#open()).info()).next ?? 1;
  }

  /** Lets the stream delete the changes before sequence number `needed`. */
  async trim(needed: number): Promise<void> {
    await (await this.#open()).consumer('database').acknowledge(needed - 1);
  }

  #open(): Promise<EventStream> {
    return this.#streams.open(this.#name);
  }
}
