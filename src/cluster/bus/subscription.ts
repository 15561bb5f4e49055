import { onAbort } from '../../base/abort-listener.ts';
import { after, type Clock } from '../../base/clock.ts';
import { ClusterError } from '../../base/errors.ts';
import { Pending } from '../../base/pending.ts';
import type { BusSubscription, OnlyValues, ReadyOptions, SubscriptionStats } from './api.ts';
import { readyOptions } from './method-fields.ts';

/**
 * The bus operations behind a handle. `Part` is the `Subscriber` or `Responder` that the handle stands for. All handles
 * of one kind share this object, because there may be a million of them.
 */
export interface SubscriptionOwner<Part> {
  readonly clock: Clock;
  /** Calls `done` once every peer knows the current subscriptions of this node. The returned function stops waiting. */
  whenKnown(done: () => void): () => void;
  /** Calls `run` with the reason when the bus stops. The returned function stops listening. */
  whenStopped(run: (reason: string) => void): () => void;
  update(part: Part, patterns: string | readonly string[], only: OnlyValues | undefined): void;
  stop(part: Part): void;
}

/** What a handle needs of its `Subscriber` or `Responder`. */
interface HandledPart extends SubscriptionStats {
  readonly id: string;
  readonly revision: number;
  readonly stopped: boolean;
  /** Calls `run` once when the handlers of the stopped part have finished. */
  whenFinished(run: () => void): void;
}

/** How long `await using` waits for running handlers. */
const disposeMsMax = 30_000;

/** The handle that `subscribe` and `respond` return. It gives no access to the internals of the bus. */
export class SubscriptionHandle<Part extends HandledPart> implements BusSubscription {
  readonly #part: Part;
  readonly #owner: SubscriptionOwner<Part>;

  constructor(part: Part, owner: SubscriptionOwner<Part>) {
    this.#part = part;
    this.#owner = owner;
  }

  /** The subscriber or responder behind a handle. */
  static partOf(handle: BusSubscription): unknown {
    return #part in handle ? handle.#part : undefined;
  }

  get id(): string {
    return this.#part.id;
  }

  get stats(): SubscriptionStats {
    const { received, handled, dropped, failed, queued, timing } = this.#part;
    const counts = { received, handled, dropped, failed, queued };
    return timing === undefined ? counts : { ...counts, timing };
  }

  get revision(): number {
    return this.#part.revision;
  }

  async ready(options?: ReadyOptions): Promise<void> {
    const { scope, timeoutMs, signal } = readyOptions.read('ready', options);
    if (scope === 'local') return;
    const message = `some peers did not learn of subscription ${this.id} within ${timeoutMs} ms`;
    await this.#wait(timeoutMs, message, (end) => [
      this.#owner.whenStopped((reason) => end(new ClusterError('stopped', reason))),
      signal && onAbort(signal, end),
      this.#owner.whenKnown(() => end()),
    ]);
  }

  update(patterns: string | readonly string[], only?: OnlyValues): void {
    if (this.#part.stopped) throw new ClusterError('stopped', `subscription ${this.id} is stopped`);
    this.#owner.update(this.#part, patterns, only);
  }

  stop(): void {
    this.#owner.stop(this.#part);
  }

  [Symbol.asyncDispose](): Promise<void> {
    this.stop();
    const message = `subscription ${this.id} has stopped, but a handler is still running after ${disposeMsMax} ms`;
    return this.#wait(disposeMsMax, message, (end) => {
      this.#part.whenFinished(() => end());
      // A node that stops has already given its handlers their time.
      return [this.#owner.whenStopped(() => end())];
    });
  }

  /** Waits until a listener of `listen` calls `end`. `listen` returns the functions that remove its listeners. */
  async #wait(
    timeoutMs: number,
    timeoutMessage: string,
    listen: (end: (error?: ClusterError) => void) => readonly ((() => void) | undefined)[],
  ): Promise<void> {
    const { clock } = this.#owner;
    const outcome = new Pending<ClusterError | undefined>();
    const end = (error?: ClusterError): void => outcome.resolve(error);
    const onDeadline = (): void => end(new ClusterError('deadline-exceeded', timeoutMessage));
    const cleanups = [clock.setTimer(after(clock.now(), timeoutMs), onDeadline), ...listen(end)];
    const error = await outcome.promise;
    for (const cleanup of cleanups) cleanup?.();
    if (error !== undefined) throw error;
  }
}
