import type { Logger } from '../../../base/logger.js';
import { bytesToText, textToBytes } from '../../../base/text.js';
import type { Log } from '../../../io/storage/log.js';
import type { StateStore } from '../../../io/storage/state-store.js';

/** The records that one opening of a log has appended. They end where the next life begins. */
export interface Life {
  /** Random, so that two copies of one disk go on with different ones. The records of an earlier release have the id of the log. */
  readonly id: string;
  readonly first: number;
}

/** What is stored of the lives of a stream. */
interface StoredLives {
  readonly log: string;
  readonly lives: readonly Life[];
}

type LivesState = Pick<StateStore, 'table' | 'stored'>;

interface LivesParts {
  /** Makes ids of 32 random hexadecimal digits. */
  readonly newId: () => string;
  readonly logger: Logger;
}

/** No consumer has this name. */
const livesKey = '$lives';
/** The oldest life that is kept takes the records of those before it. A stream that is further behind gets some of them twice. */
const livesMax = 1000;

/**
 * The lives of a stream's log. A restored or copied disk gives a sequence to a second record, so streams that collect this one know a record by its
 * life and its sequence. The life of this opening is stored with its first record, so that a stream opens on a full disk too.
 */
export class LogLives {
  readonly #stream: string;
  readonly #log: Log;
  readonly #state: LivesState;
  readonly #parts: LivesParts;
  /** The first sequence of this opening. */
  readonly first: number;
  #id: string | undefined;
  #stage: 'new' | 'written' | 'stored' = 'new';

  /** Make it before anything is appended to the log. */
  constructor(stream: string, log: Log, state: LivesState, parts: LivesParts) {
    this.#stream = stream;
    this.#log = log;
    this.#state = state;
    this.#parts = parts;
    this.first = log.next;
  }

  /** The id of this opening. */
  get id(): string {
    return (this.#id ??= this.#parts.newId());
  }

  /** True while this life has begun, and a power failure could take that back. */
  get isPending(): boolean {
    return this.#stage === 'written';
  }

  /** Comes before each record. Throws like `StateTable.put`. */
  begin(): void {
    if (this.#stage !== 'new') return;
    const stored: StoredLives = { log: this.#log.id, lives: this.list() };
    this.#state.table(this.#table).put(livesKey, textToBytes(JSON.stringify(stored)));
    this.#stage = 'written';
  }

  /** Resolves when what `begin` has written survives a power failure. No record of this life may be confirmed or passed on before. */
  async stored(): Promise<void> {
    if (!this.isPending) return;
    await this.#state.stored();
    this.#repeat();
  }

  /** All lives, oldest first. The last is that of this opening. Others without a record are left out: they had none, or the log has lost them. */
  list(): readonly Life[] {
    const earlier = this.#read().filter(({ first }) => first < this.first);
    return [...earlier, { id: this.id, first: this.first }].slice(-livesMax);
  }

  get #table(): string {
    return `positions/${this.#stream}`;
  }

  /** Writes the row into a later batch of the state too. If damage took it, other streams would collect the records again. */
  #repeat(): void {
    if (!this.isPending) return;
    this.#stage = 'stored';
    const table = this.#state.table(this.#table);
    const bytes = table.get(livesKey);
    try {
      if (bytes !== undefined) table.put(livesKey, Uint8Array.from(bytes));
    } catch (error) {
      this.#parts.logger.debug('the lives of a stream are stored only once', { stream: this.#stream, error });
    }
  }

  #read(): readonly Life[] {
    const bytes = this.#state.table(this.#table).get(livesKey);
    const stored: unknown = bytes === undefined ? undefined : JSON.parse(bytesToText(bytes));
    return isStoredLives(stored) && stored.log === this.#log.id ? stored.lives : oneLife(this.#log.id);
  }
}

/** The lives of a log that keeps none, as those of an earlier release. */
export function oneLife(log: string): readonly Life[] {
  return [{ id: log, first: 1 }];
}

/** The first sequence at which two disks of one log may have different records. */
export function findLifeFork(left: readonly Life[], right: readonly Life[]): number {
  const ends = new Map(right.map(({ id }, index) => [id, right[index + 1]?.first ?? Infinity]));
  return left.reduce((fork, { id }, index) => {
    return Math.max(fork, Math.min(ends.get(id) ?? 1, left[index + 1]?.first ?? Infinity));
  }, 1);
}

function isStoredLives(value: unknown): value is StoredLives {
  return typeof value === 'object' && value !== null && 'log' in value && 'lives' in value;
}
