import { Pending } from '../../../base/pending.ts';
import type { RuleMessage } from '../api.ts';
import type { StepPlan } from '../flow/flow-plan.ts';

/** Steps copy a message with all its properties, so these two reach every step. */
const runKey = Symbol('action run');
const itemKey = Symbol('forEach item');

type TrackedMessage = RuleMessage & { readonly [runKey]?: ActionRun; readonly [itemKey]?: string };

/** The failure that has ended a top-level action. */
export interface ActionFailure {
  /** The name of the failed step, or else its path. */
  readonly step: string;
  readonly reason: string;
  readonly isCommand: boolean;
  readonly isCancelled: boolean;
}

/** What an earlier run has left to the replay of its dead letter. */
export interface Replay {
  readonly done: readonly string[];
  /** True if another step may read the result of the step with this name. */
  isResultUsed(name: string): boolean;
}

/**
 * One execution of a top-level action of a rule, with all steps inside it, for one message. It records which steps are
 * done and which one has failed, so that a dead letter can resume the action.
 */
export class ActionRun {
  /** The first failure that needs a dead letter. */
  failure: ActionFailure | undefined;
  /** True once the run has begun to wait for a retry outside the concurrency limit of its rule. */
  isDetached = false;
  /** Gives the rule its concurrency slot back. Set while the rule waits for the run. */
  releaseSlot: (() => void) | undefined;
  readonly #replay: Replay | undefined;
  #done: Set<string> | undefined;
  #ended: Pending | undefined;

  constructor(replay?: Replay) {
    this.#replay = replay;
    this.#done = replay && new Set(replay.done);
  }

  static find(message: TrackedMessage): ActionRun | undefined {
    return message[runKey];
  }

  get isReplay(): boolean {
    return this.#replay !== undefined;
  }

  /** The completed steps, each as its `mark` and the indexes of its `forEach` items. */
  get done(): readonly string[] {
    return [...(this.#done ?? [])];
  }

  /** Returns a copy of the message that carries this run, and has `id` unless that is undefined. */
  attach(message: RuleMessage, id: string | undefined): TrackedMessage {
    return id === undefined ? { ...message, [runKey]: this } : { ...message, id, [runKey]: this };
  }

  complete({ mark }: StepPlan, message: TrackedMessage): void {
    if (mark !== undefined) (this.#done ??= new Set()).add(mark + (message[itemKey] ?? ''));
  }

  /**
   * True if a replay skips this step, because an earlier run has completed it. Results are not stored, because they can
   * hold secrets such as an access token, so a step whose result is needed runs again.
   */
  skips({ mark, name }: StepPlan, message: TrackedMessage): boolean {
    if (this.#replay === undefined || mark === undefined) return false;
    const isDone = this.#done?.has(mark + (message[itemKey] ?? '')) === true;
    return isDone && (name === undefined || !this.#replay.isResultUsed(name));
  }

  /** Lets the rule go on with other messages. */
  detach(): void {
    this.isDetached = true;
    this.releaseSlot?.();
  }

  /** Resolves when the run has ended, and the write of its dead letter has begun. Only its steps may call it. */
  whenEnded(): Promise<void> {
    return (this.#ended ??= new Pending()).promise;
  }

  end(): void {
    this.#ended?.resolve();
  }
}

/** Returns a copy of the message for the `forEach` item at `index`. */
export function withItemIndex(message: TrackedMessage, index: number): TrackedMessage {
  const item = `${message[itemKey] ?? ''}/${index}`;
  const { id } = message;
  return id === undefined ? { ...message, [itemKey]: item } : { ...message, id: `${id}/${index}`, [itemKey]: item };
}
