import type { PublishOptions } from '../../cluster/bus/api.ts';
import type { CancelToken } from '../../base/cancel.ts';
import type { Clock } from '../../base/clock.ts';
import type { Live, LiveList } from '../../base/collections/live-list.ts';
import { ClusterError } from '../../base/errors.ts';
import { isTransient } from '../../base/failures.ts';
import type { RuleMessage } from '../../expression/api.ts';
import type { Sinks } from '../../state/sinks/api.ts';
import { isAtLimit } from '../../state/streams/api/engine.ts';
import { joinRetries, type RetrySlot, type StepTarget } from './step-retries.ts';

/**
 * The property of a message that holds its `OutputTracker`. Steps copy messages with all their properties, so it
 * reaches every step.
 */
const outputsKey = Symbol('kept outputs');

export interface OutputTrackerDeps {
  /**
   * Delivers published events to the sinks: the streams, bridges and rules that must store an event before it is
   * acknowledged.
   */
  readonly sinks: Pick<Sinks, 'keepOutput' | 'mayBeListed'>;
  readonly clock: Clock;
  readonly cancel: CancelToken;
  readonly tenant: string | undefined;
  /** Called with the error of an output that can never be stored. */
  readonly refused: (error: ClusterError) => void;
}

/** A `stream` or `bridge` step whose output has not been stored yet. */
export class OpenStep implements Live<OpenStep> {
  readonly target: StepTarget;
  /** Start time of the step, on the monotonic clock. */
  readonly sinceMs: number;
  /** True if the last attempt was rejected because the target is full. */
  isFull = false;
  /** The links and the membership flag of the intrusive `LiveList`. */
  liveNext: OpenStep | undefined = undefined;
  livePrevious: OpenStep | undefined = undefined;
  isLive = false;

  constructor(target: StepTarget, sinceMs: number) {
    this.target = target;
    this.sinceMs = sinceMs;
  }
}

/**
 * Tracks the outputs that the actions of a rule send to streams, bridges and other rules for one message, until those
 * have stored them. A report must not be acknowledged, nor a stored output deleted, while its results could still be
 * lost with this node. The code that runs the actions therefore attaches a tracker to the message, and awaits
 * `whenStored`.
 *
 * The steps of the rule do not wait for that themselves, so an unavailable stream does not delay an alarm.
 */
export class OutputTracker {
  readonly #deps: OutputTrackerDeps;
  readonly #openSteps: LiveList<OpenStep> | undefined;
  /**
   * The combined result of all outputs so far. It is not an array, because after one backlog V8 would allocate that
   * array literal in the old generation, which would promote all of its contents too.
   */
  #allStored: Promise<boolean> | undefined;

  /** Each step is listed in `openSteps` until its target has stored the output. */
  constructor(deps: OutputTrackerDeps, openSteps?: LiveList<OpenStep>) {
    this.#deps = deps;
    this.#openSteps = openSteps;
  }

  /** Returns the tracker of a message. Only messages whose outputs must survive a failure of this node have one. */
  static find(message: RuleMessage & { readonly [outputsKey]?: OutputTracker }): OutputTracker | undefined {
    return message[outputsKey];
  }

  /** Returns a copy of the message that carries this tracker, to be passed to the actions. */
  attach<Message extends RuleMessage>(message: Message): Message {
    return { ...message, [outputsKey]: this };
  }

  /** Publishes an output and tracks it. Throws like the `publish` of the bus. Returns the number of receivers. */
  publish(topic: string, value: unknown, options: PublishOptions & { readonly id: string }): number {
    const { reached, outcome } = this.#deps.sinks.keepOutput(topic, value, options);
    this.waitFor(
      outcome.then((result) => {
        if (result.kind === 'refused') this.#deps.refused(result.error);
        return result.kind !== 'retry';
      }),
    );
    return reached;
  }

  /** Tracks further work like an output. `stored` resolves with false if the work must be repeated. */
  waitFor(stored: Promise<boolean>): void {
    const before = this.#allStored;
    this.#allStored = before === undefined ? stored : Promise.all([before, stored]).then(areTrue);
  }

  /**
   * Sends an output to a stream or bridge by calling `attempt`. Returns the first attempt, whose failure the step
   * reports. Retries continue in the background while the target is full or unavailable.
   */
  send<Result>(target: StepTarget, attempt: () => Promise<Result>): Promise<Result> {
    const first = attempt();
    this.waitFor(this.#retry(target, first, attempt));
    return first;
  }

  /**
   * Resolves with true when every output is stored or permanently rejected, and with false if the rule or its node
   * stops first. That includes outputs that are added while it waits, as by an action that was retried.
   */
  async whenStored(): Promise<boolean> {
    for (let awaited; awaited !== this.#allStored;) {
      awaited = this.#allStored;
      if ((await awaited) === false) return false;
    }
    return true;
  }

  async #retry(target: StepTarget, first: Promise<unknown>, attempt: () => Promise<unknown>): Promise<boolean> {
    const { clock, cancel } = this.#deps;
    const openSteps = this.#openSteps;
    const step = new OpenStep(target, clock.now());
    openSteps?.add(step);
    let retrySlot: RetrySlot | undefined;
    try {
      for (let running = first; ; running = attempt()) {
        const [result] = await Promise.allSettled([running]);
        if (result.status === 'fulfilled') return true;
        const error = ClusterError.from(result.reason, 'internal');
        // A permanent rejection also settles the output.
        if (!this.isRetryable(target, error)) return true;
        step.isFull = error.code === 'disk-full';
        // Outputs for the same target wait for their retries in a shared queue.
        if (!cancel.cancelled) await (retrySlot ??= joinRetries(this.#deps, target)).wait(isAtLimit(error));
        if (cancel.cancelled) return false;
      }
    } finally {
      openSteps?.delete(step);
      retrySlot?.leave();
    }
  }

  /** True if `send` tries again after this error. */
  isRetryable({ kind, name }: StepTarget, { code }: ClusterError): boolean {
    // A bridge also gives `not-found` while all its nodes are down, so retry as long as the target may still exist.
    if (code === 'not-found') return this.#deps.sinks.mayBeListed(kind, name);
    // A bridge times out only after it has queued the message. A stream may not have the record, and deduplicates by
    // id, so a retry is safe.
    if (code === 'deadline-exceeded') return kind === 'stream';
    return isTransient({ code }) || code === 'stopped' || code === 'disk-full' || code === 'disk-failed';
  }
}

function areTrue(results: readonly boolean[]): boolean {
  return results.every(Boolean);
}
