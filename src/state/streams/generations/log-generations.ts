import type { Logger } from '../../../base/logger.ts';
import { bytesToText, textToBytes } from '../../../base/text.ts';
import type { Log } from '../../../io/storage/log.ts';
import type { StateStore } from '../../../io/storage/state-store.ts';

/**
 * A generation of a log: the records that were appended during one opening. It ends where the next generation begins.
 */
export interface LogGeneration {
  /**
   * Random, so that two clones of one disk continue with different generations. Records from before the first stored
   * generation count as one generation with the id of the log.
   */
  readonly id: string;
  readonly first: number;
}

/** The stored row with the generations (`lives`) of a stream. */
interface StoredGenerations {
  readonly log: string;
  readonly lives: readonly LogGeneration[];
}

type GenerationsState = Pick<StateStore, 'table' | 'stored'>;

interface GenerationsParts {
  /** Returns 32 random hexadecimal digits. */
  readonly newId: () => string;
  readonly logger: Logger;
}

/** Key of the row with the generations. No consumer can have this name. */
const generationsKey = '$lives';
/**
 * Maximum number of stored generations. The records of dropped ones count as part of the oldest retained one. Another
 * stream that collects this one, and is still that far behind, then gets some of them twice.
 */
const generationsMax = 1000;

/**
 * The generations of a stream's log: each opening by a leader begins a new one with a random id. A restored or copied
 * disk reuses sequences for new records, so streams that collect this one as a source identify a record by its
 * generation and its sequence. The current generation is stored only with its first record, so that a stream can open
 * on a full disk.
 */
export class LogGenerations {
  readonly #stream: string;
  readonly #log: Log;
  readonly #state: GenerationsState;
  readonly #parts: GenerationsParts;
  /** The first sequence of this opening. */
  readonly first: number;
  #id: string | undefined;
  #stage: 'new' | 'written' | 'stored' = 'new';

  /** Create it before anything is appended to the log. */
  constructor(stream: string, log: Log, state: GenerationsState, parts: GenerationsParts) {
    this.#stream = stream;
    this.#log = log;
    this.#state = state;
    this.#parts = parts;
    this.first = log.next;
  }

  /** The id of the current generation. */
  get id(): string {
    return (this.#id ??= this.#parts.newId());
  }

  /** True while the current generation is written but not yet durable. */
  get isPending(): boolean {
    return this.#stage === 'written';
  }

  /**
   * Writes the current generation, if that has not been done. Call it before each append. Throws like `StateTable.put`.
   */
  begin(): void {
    if (this.#stage !== 'new') return;
    const stored: StoredGenerations = { log: this.#log.id, lives: this.list() };
    this.#state.table(this.#table).put(generationsKey, textToBytes(JSON.stringify(stored)));
    this.#stage = 'written';
  }

  /**
   * Resolves when the row that `begin` has written is durable. No record of this generation may be confirmed or
   * forwarded before.
   */
  async stored(): Promise<void> {
    if (!this.isPending) return;
    await this.#state.stored();
    this.#writeSecondCopy();
  }

  /**
   * All generations, oldest first, ending with the current one. Earlier ones that start at or after `first` are
   * omitted: they had no records, or the log has lost them.
   */
  list(): readonly LogGeneration[] {
    const earlier = this.#read().filter(({ first }) => first < this.first);
    return [...earlier, { id: this.id, first: this.first }].slice(-generationsMax);
  }

  get #table(): string {
    return `positions/${this.#stream}`;
  }

  /**
   * Writes the row a second time, into a later batch of the state store, so that it survives the corruption of one
   * batch. Without the row, other streams would collect the records again.
   */
  #writeSecondCopy(): void {
    if (!this.isPending) return;
    this.#stage = 'stored';
    const table = this.#state.table(this.#table);
    const bytes = table.get(generationsKey);
    try {
      if (bytes !== undefined) table.put(generationsKey, Uint8Array.from(bytes));
    } catch (error) {
      this.#parts.logger.debug('the lives of a stream are stored only once', { stream: this.#stream, error });
    }
  }

  #read(): readonly LogGeneration[] {
    const bytes = this.#state.table(this.#table).get(generationsKey);
    const stored: unknown = bytes === undefined ? undefined : JSON.parse(bytesToText(bytes));
    return isStoredGenerations(stored) && stored.log === this.#log.id ? stored.lives : singleGeneration(this.#log.id);
  }
}

/** The generations of a log that stores none. */
export function singleGeneration(log: string): readonly LogGeneration[] {
  return [{ id: log, first: 1 }];
}

/**
 * Returns the first sequence at which two copies of one log may have different records. That is the end of the last
 * generation that both have, in whichever copy it ends first. It is 1 if they share none.
 */
export function findGenerationFork(left: readonly LogGeneration[], right: readonly LogGeneration[]): number {
  const ends = new Map(right.map(({ id }, index) => [id, right[index + 1]?.first ?? Infinity]));
  return left.reduce((fork, { id }, index) => {
    return Math.max(fork, Math.min(ends.get(id) ?? 1, left[index + 1]?.first ?? Infinity));
  }, 1);
}

function isStoredGenerations(value: unknown): value is StoredGenerations {
  return typeof value === 'object' && value !== null && 'log' in value && 'lives' in value;
}
