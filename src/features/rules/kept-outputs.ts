import type { PublishOptions } from '../../cluster/bus/api.js';
import type { CancelToken } from '../../base/cancel.js';
import type { Clock } from '../../base/clock.js';
import type { Live, LiveList } from '../../base/collections/live-list.js';
import { ClusterError } from '../../base/errors.js';
import { isTransient } from '../../base/failures.js';
import type { RuleMessage } from '../../expression/api.js';
import type { Sinks } from '../../state/sinks/api.js';
import { isAtLimit } from '../../state/streams/api/engine.js';
import { joinRetries, type RetryPlace, type StepTarget } from './step-retries.js';

/** Steps copy a message with all its fields, so this one reaches each of them. */
const outputsKey = Symbol('kept outputs');

/** What the outputs of a rule need. */
export interface KeptOutputsDeps {
  readonly sinks: Pick<Sinks, 'keepOutput' | 'mayBeListed'>;
  readonly clock: Clock;
  readonly cancel: CancelToken;
  readonly tenant: string | undefined;
  /** Gets an output that can never be stored. */
  readonly refused: (error: ClusterError) => void;
}

/** A step `stream` or `bridge` that has not ended. */
export class OpenStep implements Live<OpenStep> {
  readonly target: StepTarget;
  /** On the monotonic clock. */
  readonly sinceMs: number;
  /** Its target is full, and has refused the last attempt. */
  isFull = false;
  liveNext: OpenStep | undefined = undefined;
  livePrevious: OpenStep | undefined = undefined;
  isLive = false;

  constructor(target: StepTarget, sinceMs: number) {
    this.target = target;
    this.sinceMs = sinceMs;
  }
}

/** What the actions for one message send to streams, bridges and rules. No step waits for it, so a stream that is away delays no alarm. */
export class KeptOutputs {
  readonly #deps: KeptOutputsDeps;
  readonly #openSteps: LiveList<OpenStep> | undefined;
  /** The results so far. A list would be a literal, which V8 puts into the old heap after one backlog, and with it all that it holds. */
  #isKept: Promise<boolean> | undefined;

  /** `openSteps` has each step while its target lacks the output. */
  constructor(deps: KeptOutputsDeps, openSteps?: LiveList<OpenStep>) {
    this.#deps = deps;
    this.#openSteps = openSteps;
  }

  /** Only messages whose outputs must survive this node have them. */
  static find(message: RuleMessage & { readonly [outputsKey]?: KeptOutputs }): KeptOutputs | undefined {
    return message[outputsKey];
  }

  /** The message for the actions. */
  attach<Message extends RuleMessage>(message: Message): Message {
    return { ...message, [outputsKey]: this };
  }

  /** Throws like `publish`. Returns the number of receivers. */
  publish(topic: string, value: unknown, options: PublishOptions & { readonly id: string }): number {
    const { reached, outcome } = this.#deps.sinks.keepOutput(topic, value, options);
    this.waitFor(
      outcome.then((end) => {
        if (end.kind === 'refused') this.#deps.refused(end.error);
        return end.kind !== 'retry';
      }),
    );
    return reached;
  }

  /** Counts further work as an output. It resolves with false if it must run again. */
  waitFor(kept: Promise<boolean>): void {
    const before = this.#isKept;
    this.#isKept = before === undefined ? kept : Promise.all([before, kept]).then(areTrue);
  }

  /** Returns the first attempt, whose failure the step reports. Further ones follow while the stream or bridge is away. */
  send<Result>(target: StepTarget, attempt: () => Promise<Result>): Promise<Result> {
    const first = attempt();
    this.waitFor(this.#repeat(target, first, attempt));
    return first;
  }

  /** Resolves with true when all that was sent up to now is kept or refused, and with false if the rule or its node stops before. */
  kept(): Promise<boolean> {
    return this.#isKept ?? Promise.resolve(true);
  }

  async #repeat(target: StepTarget, first: Promise<unknown>, attempt: () => Promise<unknown>): Promise<boolean> {
    const { clock, cancel } = this.#deps;
    const openSteps = this.#openSteps;
    const step = new OpenStep(target, clock.now());
    openSteps?.add(step);
    let place: RetryPlace | undefined;
    try {
      for (let running = first; ; running = attempt()) {
        const [result] = await Promise.allSettled([running]);
        if (result.status === 'fulfilled') return true;
        const error = ClusterError.from(result.reason, 'internal');
        if (!this.#passes(target, error)) return true;
        step.isFull = error.code === 'disk-full';
        if (!cancel.cancelled) await (place ??= joinRetries(this.#deps, target)).wait(isAtLimit(error));
        if (cancel.cancelled) return false;
      }
    } finally {
      openSteps?.delete(step);
      place?.leave();
    }
  }

  #passes({ kind, name }: StepTarget, { code }: ClusterError): boolean {
    // A bridge is not found while all its nodes are away.
    if (code === 'not-found') return this.#deps.sinks.mayBeListed(kind, name);
    // A bridge misses its deadline only for a delivery from its queue. A stream may lack the record, and stores an id once.
    if (code === 'deadline-exceeded') return kind === 'stream';
    return isTransient({ code }) || code === 'stopped' || code === 'disk-full' || code === 'disk-failed';
  }
}

function areTrue(results: readonly boolean[]): boolean {
  return results.every(Boolean);
}
