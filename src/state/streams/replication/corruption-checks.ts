import { firstRetainedOf } from '../../../io/storage/hidden-records.ts';
import type { ReplicationParts } from './replication-context.ts';
import type { SequenceRange } from './corruption.ts';
import type { HeldStream } from './held-stream.ts';

/** Delay before the first check. A node that has just started has more urgent work for its disk. */
const firstCheckMs = 60_000;
/** Interval between two checks of a whole stream. */
const checkIntervalMs = 6 * 3_600_000;
/** Bytes checked per step. A node runs one step every 250 ms, so it reads at most 1 MiB per second. */
const stepBytes = 256 * 1024;

/**
 * Scrubs a stream: reads it slowly, so that corruption is repaired while another replica still has the records. `held`
 * is this node's storage of the stream, whose `repairs` fetch replacements and report what stays `damaged`.
 */
export class BackgroundCheck {
  readonly #held: HeldStream;
  readonly #parts: ReplicationParts;
  #dueMs: number;
  /** The range that the running check has not read yet. */
  #remaining: SequenceRange | undefined;
  #hasFoundCorruption = false;

  constructor(held: HeldStream, parts: ReplicationParts) {
    this.#held = held;
    this.#parts = parts;
    this.#dueMs = parts.clock.now() + firstCheckMs;
  }

  get isDue(): boolean {
    return this.#parts.clock.now() >= this.#dueMs;
  }

  /** Checks the next part. Never rejects. */
  async step(): Promise<void> {
    const { clock, logger } = this.#parts;
    try {
      const { log, repairs } = this.#held;
      const remaining = this.#remaining ?? { first: firstRetainedOf(log), next: log.end };
      const { next, damaged } = await repairs.check(remaining, stepBytes);
      this.#hasFoundCorruption ||= damaged.length > 0;
      this.#remaining = next < Math.min(remaining.next, log.end) ? { first: next, next: remaining.next } : undefined;
      if (this.#remaining !== undefined) return;
      await repairs.trim();
      // Check again soon if corruption remains, because an offline replica may return.
      this.#dueMs = clock.now() + (this.#hasFoundCorruption ? 10 * firstCheckMs : checkIntervalMs);
      this.#hasFoundCorruption = false;
    } catch (error) {
      logger.info('the check of a stream for corruption continues later', { stream: this.#held.row.stream, error });
      this.#dueMs = clock.now() + firstCheckMs;
    }
  }
}

/**
 * Verifies, before a former replica deletes its files, that the current replicas can read every record that it has. The
 * check makes them fetch from other nodes, including this one, what they cannot read.
 */
export class SuccessorCheck {
  readonly #held: HeldStream;
  readonly #parts: ReplicationParts;
  #term: string | undefined;
  /** For each replica, the sequence before which it is known to have every record. */
  readonly #checkedUpTo = new Map<string, number>();

  constructor(held: HeldStream, parts: ReplicationParts) {
    this.#held = held;
    this.#parts = parts;
  }

  /**
   * Checks the next part on each of `nodes`, the current replicas. `term` identifies the period with this leader and
   * these followers, and a new one restarts the check. Resolves with true when all of them have every record.
   */
  async step(term: string | undefined, nodes: readonly string[]): Promise<boolean> {
    if (term !== this.#term) this.#checkedUpTo.clear();
    this.#term = term;
    let isDone = true;
    for (const node of nodes) isDone = (await this.#checkNextPartOn(node)) && isDone;
    return isDone;
  }

  async #checkNextPartOn(node: string): Promise<boolean> {
    const { log, row } = this.#held;
    const first = this.#checkedUpTo.get(node) ?? firstRetainedOf(log);
    if (first >= log.end) return true;
    const request = { stream: row.stream, id: row.id, first, next: log.end };
    const { next, damaged } = await this.#parts.peer(node).check(request);
    // The replica could not repair these ranges. If this node has any of those records, it must keep its files.
    for (const range of damaged) if (await this.#hasRecords(range)) return false;
    this.#checkedUpTo.set(node, next);
    return next >= log.end;
  }

  /** Whether this node can read any record of the range. */
  async #hasRecords({ first, next }: SequenceRange): Promise<boolean> {
    for (let from: number | undefined = first; from !== undefined;) {
      const batches = await this.#held.repairs.readOwn({ first: from, next });
      if (batches.some(({ kind }) => kind === 'records')) return true;
      from = batches.at(-1)?.next;
    }
    return false;
  }
}
