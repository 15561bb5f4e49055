import { ClusterError } from '../../../base/errors.ts';
import { endsInTime } from '../../../base/time/waiting.ts';
import type { RuleReplay } from '../cluster/rule-results.ts';
import type { RuleParts } from '../rule-parts.ts';
import type { CompiledRule } from '../rule-reader.ts';
import type { DeadLetterStore } from './dead-letter.ts';
import { DeadLetterWriter } from './dead-letter-writer.ts';
import { DefaultRetries } from './default-retries.ts';
import { LetterReplay } from './letter-replay.ts';
import { RunningFlow } from './running-flow.ts';

/** How long a request waits for the end of its replay. It then gets the progress, and the replay continues. */
const replayWaitMs = 3000;

/**
 * Handles the failed actions of one rule on a node, through all versions of the rule. It retries what is safe to
 * repeat, stores what fails for good as a dead letter, and replays those letters.
 */
export class FailedActions {
  readonly #rule: string;
  readonly #parts: RuleParts;
  readonly #store: DeadLetterStore;
  readonly #retries: DefaultRetries;
  readonly #writer: DeadLetterWriter;
  #isReplaying = false;

  constructor(rule: string, parts: RuleParts, store: DeadLetterStore) {
    [this.#rule, this.#parts, this.#store] = [rule, parts, store];
    this.#retries = new DefaultRetries(rule, parts);
    this.#writer = new DeadLetterWriter(rule, parts, store);
  }

  createFlow(rule: CompiledRule): RunningFlow {
    return new RunningFlow({ rule, parts: this.#parts, retries: this.#retries, writer: this.#writer });
  }

  /** Describes the problem while a step keeps failing and is retried. */
  findError(): string | undefined {
    return this.#retries.findError();
  }

  /** Replays the letters that are stored now. Rejects with `conflict` during another replay. */
  async replay(sendsCommands: boolean, isPaused: () => boolean): Promise<RuleReplay> {
    if (this.#isReplaying) throw new ClusterError('conflict', `rule ${this.#rule} replays its dead letters already`);
    const parts = this.#parts;
    this.#isReplaying = true;
    const opening = this.#store
      .open()
      .then((stored) => new LetterReplay({ parts, writer: this.#writer, sendsCommands, isPaused }, stored));
    const running = opening.then((replay) => replay.run()).finally(() => (this.#isReplaying = false));
    if (!(await endsInTime(parts.deps.clock, replayWaitMs, running))) {
      running.catch((error: unknown) => {
        parts.deps.logger.warn('the replay of a rule has ended early: replay again', { rule: this.#rule, error });
      });
    }
    return (await opening).progress;
  }

  /** Waits until the actions that the rule's cancellation has ended are stored as dead letters. */
  async stop(): Promise<void> {
    const { deps, options } = this.#parts;
    const stored = this.#retries.whenIdle().then(() => this.#writer.whenIdle());
    await endsInTime(deps.clock, options.drainMs, stored);
  }
}
