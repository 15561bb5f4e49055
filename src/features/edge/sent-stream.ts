import type { Log, LogHold } from '../../io/storage/log.js';
import type { ChunkSource, HostedStream, Life, LocalStreams } from '../../state/streams/api/engine.js';

/** When a record was appended, by the wall clock. */
interface SentStreamTime {
  readonly sequence: number;
  readonly timeMs: number;
}

/** A stream of this edge, as the transfer to the hub reads it. */
export class SentStream {
  readonly log: string;
  readonly #name: string;
  readonly #local: LocalStreams;
  readonly #stream: HostedStream;
  readonly #log: Log;
  #hold: LogHold | undefined;
  #known: SentStreamTime | undefined;

  constructor(name: string, stream: HostedStream, local: LocalStreams) {
    this.#name = name;
    this.#local = local;
    this.#stream = stream;
    this.#log = stream.leader.log;
    this.log = this.#log.id;
  }

  /** The sequence of the oldest record that is still there. */
  get first(): number {
    return this.#log.first;
  }

  /** The sequence that the next record gets. */
  get next(): number {
    return this.#log.next;
  }

  /** The lives of the log, oldest first. */
  lives(): readonly Life[] {
    return this.#stream.lives();
  }

  /** About how many bytes the records from a sequence on take. */
  bytesFrom(sequence: number): number {
    return this.#log.bytesFrom(sequence);
  }

  /** When the first record from this sequence on was appended, by the wall clock; `undefined` when there is none. */
  async timeOf(sequence: number): Promise<number | undefined> {
    if (this.#known?.sequence !== sequence) this.#known = await findFirstTime(this.#log, sequence);
    return this.#known?.timeMs;
  }

  /** Keeps the records from this sequence on, whatever the retention says. `undefined`: as the retention says. */
  keepFrom(sequence: number | undefined): void {
    if (sequence === undefined) {
      this.#hold?.release();
      this.#hold = undefined;
    } else if (this.#hold === undefined) this.#hold = this.#log.hold(Math.max(sequence, this.#log.first));
    else this.#hold.move(sequence);
    this.#local.sent(this.#name);
  }

  /** Reads from a sequence on, until the stream is closed. */
  read(from: number, topics: readonly string[] | undefined): ChunkSource {
    const start = { kind: 'sequence', sequence: from } as const;
    const request = { stream: this.#name, from: start, patterns: topics, untilNow: false, tellsProgress: true };
    return this.#stream.readForHub(request);
  }
}

/** When the first record from a sequence on was appended; `undefined` when there is none yet that can be read. */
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
