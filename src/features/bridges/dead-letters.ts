import { withoutUndefined } from '../../base/option-checks.ts';
import { readField } from '../../base/errors.ts';
import { textToBytes } from '../../base/text.ts';
import { routeHeader, viaHeader, withoutHeaders } from './machine/marks.ts';
import type { Progress } from './machine/progress.ts';
import type { StreamDefinition, StreamEvent } from '../../state/streams/api.ts';
import type { RunningBridgeDeps } from './bridge-parts.ts';
import { QueueWriter } from './queue-writer.ts';

const reasonHeader = 'dead-letter-reason';
const truncatedHeadersBytesMax = 32 * 1024;
/**
 * Share of the stream's size that may wait for a replay while messages without a receiver are still added. One wide
 * subscription can bring any number of them, which would otherwise evict the letters of failed messages.
 */
const unheardShareMax = 0.25;

/**
 * Stores the dead letters of one queue of a bridge. A dead letter is a message that the bridge has stopped trying to
 * send or publish. It is kept with the reason in the stream `<queue>.dead`, from which `scalebus bridge replay` retries
 * it. The stream is created when the first letter is added.
 */
export class DeadLetters {
  readonly name: string;
  readonly #deps: RunningBridgeDeps;
  readonly #definition: StreamDefinition;
  readonly #writer: QueueWriter;
  /** Returns the id of the stream, and the first of its records that has not been replayed. */
  readonly #findReplayPosition: () => Progress['replay'];
  #defining: Promise<void> | undefined;
  /** The running check of `hasRoomForUnheard`, which the messages of a batch share. */
  #checkingRoom: Promise<boolean> | undefined;

  constructor(
    queue: string,
    { copies, strict }: StreamDefinition,
    deps: RunningBridgeDeps,
    findReplayPosition: () => Progress['replay'],
  ) {
    this.name = `${queue}.dead`;
    this.#deps = deps;
    this.#findReplayPosition = findReplayPosition;
    // The stream is replicated like the queue, because it takes over messages that the queue has acknowledged.
    this.#definition = { ...withoutUndefined({ copies, strict }), retention: { bytes: 1024 ** 3 } };
    // The writer gets throwaway counters, because dead letters are counted elsewhere.
    this.#writer = new QueueWriter(this.name, { ...deps, intake: { arriving: 0, filtered: 0, looped: 0, missed: 0 } });
  }

  /** Resolves when the letter is stored. */
  async add(
    letter: Pick<StreamEvent, 'topic' | 'value' | 'headers' | 'source' | 'id' | 'key'>,
    reason: string,
  ): Promise<void> {
    const { queues, log, newId, name: bridge } = this.#deps;
    const { topic, source, key } = letter;
    if (this.#defining === undefined && !queues.has(this.name)) {
      this.#defining = queues.define(this.name, this.#definition).finally(() => (this.#defining = undefined));
    }
    await this.#defining;
    // Add a unique suffix, because a stream stores each id only once and a replayed message can fail again.
    const id = `${letter.id ?? newId()} ${newId()}`;
    const value = queues.encode(letter.value);
    const write = (headers: StreamEvent['headers']): Promise<unknown> =>
      // `edge` and `missed` only apply to the records of other streams.
      this.#writer.write({ topic, value, head: { source, id, key, headers, edge: undefined, missed: undefined } });
    try {
      await write({ ...letter.headers, [reasonHeader]: reason });
    } catch (error) {
      if (readField(error, 'code') !== 'too-large') throw error;
      await write({ ...truncateHeaders(letter.headers), [reasonHeader]: `${reason}; some headers are not kept` });
    }
    log.warn('a bridge has given up a message; it is in the dead letters', {
      bridge,
      topic,
      reason,
      stream: this.name,
    });
  }

  /** Resolves with false if so many letters wait for a replay that a message without a receiver must be dropped. */
  hasRoomForUnheard(): Promise<boolean> {
    return (this.#checkingRoom ??= this.#checkRoom().finally(() => (this.#checkingRoom = undefined)));
  }

  async #checkRoom(): Promise<boolean> {
    const { queues } = this.#deps;
    if (!queues.has(this.name)) return true;
    // The numbers are missing while the stream's leader is down. `add` then waits for it.
    const { id, first = 0, next = 0, bytes = 0, definition } = await (await queues.open(this.name)).info();
    const [replayedId, position] = this.#findReplayPosition();
    const waiting = next - (id === replayedId ? Math.max(first, position) : first);
    // Replayed letters stay in the stream, so the size of the others is estimated from their number.
    const waitingBytes = waiting > 0 ? (bytes * waiting) / (next - first) : 0;
    return waitingBytes < unheardShareMax * (definition.retention?.bytes ?? Infinity);
  }

  /**
   * Reads the letters that have not been replayed, up to the current end, in groups, with their original ids and
   * headers restored. `next` is the replay position after a group. A position in an earlier stream of this name is
   * ignored.
   */
  async *read(): AsyncGenerator<{
    readonly letters: readonly StreamEvent[];
    readonly next: Progress['replay'];
  }> {
    const { queues } = this.#deps;
    if (!queues.has(this.name)) return;
    const [streamId, position] = this.#findReplayPosition();
    const stream = await queues.open(this.name);
    const { id = '', next: end = 0 } = await stream.info();
    const letters: StreamEvent[] = [];
    for await (const letter of stream.read({
      from: id === streamId ? { sequence: position } : 'start',
      untilNow: true,
    })) {
      if (letter.sequence >= end) break;
      letters.push({
        ...letter,
        // Remove the suffix that `add` has appended.
        id: (letter.id ?? '').replace(/ \S+$/, ''),
        headers: withoutHeaders(letter.headers, [reasonHeader]),
      });
      if (letters.length === 256) yield { letters: letters.splice(0), next: [id, letter.sequence + 1] };
    }
    if (letters.length > 0) yield { letters, next: [id, end] };
  }

  stop(): void {
    this.#writer.stop();
  }
}

/**
 * Drops headers to make space for the reason. The headers that identify the message's forward and the bridges that it
 * has passed always stay, because a replay needs them.
 */
function truncateHeaders(headers: StreamEvent['headers']): StreamEvent['headers'] {
  let space = truncatedHeadersBytesMax;
  const remaining = Object.entries(headers).filter(([name, value]) => {
    if (name === routeHeader || name === viaHeader) return true;
    const size = textToBytes(name + value).length;
    if (size > space) return false;
    space -= size;
    return true;
  });
  return Object.fromEntries(remaining);
}
