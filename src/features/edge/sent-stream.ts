import type { Log, LogHold } from '../../io/storage/log.ts';
import type { ChunkSource, HostedStream, LogGeneration, LocalStreams } from '../../state/streams/api/engine.ts';

/** Wall-clock time at which a record was appended. */
interface SentStreamTime {
  readonly sequence: number;
  readonly timeMs: number;
}

/**
 * A stream on an edge, as seen by `Upstream`, which sends it to the hub. It can read the records, measure how many
 * still wait, and protect those from retention.
 */
export class SentStream {
  /** Id of the stream's log. */
  readonly log: string;
  readonly #name: string;
  readonly #local: LocalStreams;
  readonly #stream: HostedStream;
  readonly #log: Log;
  /** Keeps retention from deleting the records that the hub has not stored. */
  #hold: LogHold | undefined;
  #cachedTime: SentStreamTime | undefined;

  constructor(name: string, stream: HostedStream, local: LocalStreams) {
    this.#name = name;
    this.#local = local;
    this.#stream = stream;
    this.#log = stream.leader.log;
    this.log = this.#log.id;
  }

  /** Sequence of the oldest retained record. */
  get first(): number {
    return this.#log.first;
  }

  /** The sequence that the next record gets. */
  get next(): number {
    return this.#log.next;
  }

  /**
   * Generations of the log, oldest first. A generation has the records that were appended during one opening of the
   * log.
   */
  generations(): readonly LogGeneration[] {
    return this.#stream.generations();
  }

  /** Approximate size of the records from a sequence on. */
  bytesFrom(sequence: number): number {
    return this.#log.bytesFrom(sequence);
  }

  /** Returns the wall-clock append time of the first record at or after a sequence, or `undefined` if there is none. */
  async timeOf(sequence: number): Promise<number | undefined> {
    if (this.#cachedTime?.sequence !== sequence) this.#cachedTime = await findFirstTime(this.#log, sequence);
    return this.#cachedTime?.timeMs;
  }

  /** Protects the records from this sequence on from retention. `undefined` releases them. */
  keepFrom(sequence: number | undefined): void {
    if (sequence === undefined) {
      this.#hold?.release();
      this.#hold = undefined;
    } else if (this.#hold === undefined) this.#hold = this.#log.hold(Math.max(sequence, this.#log.first));
    else this.#hold.move(sequence);
    // Trigger retention, which may now delete the records that are no longer protected.
    this.#local.onStoredAtHub(this.#name);
  }

  /** Reads from a sequence on, until the stream is closed. */
  read(from: number, topics: readonly string[] | undefined): ChunkSource {
    const start = { kind: 'sequence', sequence: from } as const;
    // `tellsProgress` also yields chunks without records, so that the position advances past filtered ones.
    const request = { stream: this.#name, from: start, patterns: topics, untilNow: false, tellsProgress: true };
    return this.#stream.readForHub(request);
  }
}

/** Finds the append time of the first record at or after a sequence. Returns `undefined` if none is readable yet. */
async function findFirstTime(log: Log, sequence: number): Promise<SentStreamTime | undefined> {
  const reader = log.read(Math.max(sequence, log.first));
  try {
    while (reader.position < log.end) {
      const batches = await reader.next(1);
      if (batches.length === 0) return undefined;
      for (const batch of batches) if (batch.kind === 'records') return { sequence, timeMs: batch.timeMs };
    }
    return undefined;
  } finally {
    reader.close();
  }
}
