import { ClusterError, errorText } from '../../../base/errors.ts';
import { isBadMessage } from '../../../base/failures.ts';
import { LimitedLog } from '../../../base/limited-log.ts';
import type { OutputTracker } from '../output-tracker.ts';
import type { RuleParts } from '../rule-parts.ts';
import type { DeadLetterStore, ExplainedLetter } from './dead-letter.ts';

/** Number of letters of plain events that can be on their way to the stream. Further ones are dropped and logged. */
const writesMax = 10_000;

/** Writes the dead letters of one rule. */
export class DeadLetterWriter {
  readonly #rule: string;
  readonly #parts: RuleParts;
  readonly #store: DeadLetterStore;
  /** The writes that no `OutputTracker` waits for. They never reject. */
  readonly #writes = new Set<Promise<void>>();
  readonly #keptLog: LimitedLog;
  readonly #droppedLog: LimitedLog;

  constructor(rule: string, parts: RuleParts, store: DeadLetterStore) {
    const { logger, clock } = parts.deps;
    [this.#rule, this.#parts, this.#store] = [rule, parts, store];
    [this.#keptLog, this.#droppedLog] = [new LimitedLog(logger, clock, 1), new LimitedLog(logger, clock, 1)];
  }

  /**
   * Stores a letter in the background. With a `tracker`, the write is repeated while the stream is full or unavailable,
   * and the event stays with the rule or its sender until then. Without one, there is no place where it could wait.
   *
   * `isCommand` says that the failed step is a command. That letter does not wait for space: commands for devices that
   * are offline fail every day, and must not stop the rule in the end.
   */
  keep(letter: ExplainedLetter, tracker: OutputTracker | undefined, isCommand = false): void {
    const id = this.#createId();
    const write = (): Promise<void> => this.#write(letter, id).then(() => this.#reportKept(letter));
    if (tracker !== undefined) {
      const target = { kind: 'stream', name: this.#store.name } as const;
      const attempt = (): Promise<void> =>
        write().catch((thrown: unknown) => {
          const error = ClusterError.from(thrown, 'internal');
          if (tracker.isRetryable(target, error) && !(isCommand && error.code === 'disk-full')) throw error;
          this.#reportDropped(letter, error);
        });
      // The tracker handles the rejection.
      void tracker.send(target, attempt);
    } else if (this.#writes.size >= writesMax) this.#reportDropped(letter, 'too many dead letters wait to be stored');
    else {
      const writing: Promise<void> = write()
        .catch((error: unknown) => this.#reportDropped(letter, error))
        .finally(() => this.#writes.delete(writing));
      this.#writes.add(writing);
    }
  }

  /** Stores a letter that a replay has not completed. Rejects if the stream does not take it. */
  keepAgain(letter: ExplainedLetter): Promise<void> {
    return this.#write({ ...letter, isReplayed: true }, this.#createId());
  }

  whenIdle(): Promise<unknown> {
    return Promise.all(this.#writes);
  }

  #createId(): string {
    return this.#parts.deps.services?.createId() ?? '';
  }

  async #write(explained: ExplainedLetter, id: string): Promise<void> {
    try {
      await this.#store.append(explained, id);
    } catch (error) {
      if (!isBadMessage(error)) throw error;
      const { action, failedMs } = explained.letter;
      const reason = `its event cannot be stored (${errorText(error)}): ${explained.reason}`;
      await this.#store.append({ ...explained, letter: { action, failedMs }, reason }, id);
    }
  }

  #reportKept({ step }: ExplainedLetter): void {
    const { counters } = this.#parts.monitor;
    counters.deadLettered = (counters.deadLettered ?? 0) + 1;
    const fields = { rule: this.#rule, step, stream: this.#store.name };
    this.#keptLog.warn('a rule has given up an action; it is in the dead letters: see scalebus rule replay', fields);
  }

  #reportDropped({ step }: ExplainedLetter, error: unknown): void {
    const { counters } = this.#parts.monitor;
    counters.abandoned = (counters.abandoned ?? 0) + 1;
    const fields = { rule: this.#rule, step, error: errorText(error) };
    this.#droppedLog.warn('a rule has given up an action, and cannot store its dead letter', fields);
  }
}
