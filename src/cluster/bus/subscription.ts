import { after, type Clock } from '../../base/clock.ts';
import { ClusterError } from '../../base/errors.ts';
import { waitMaxMs } from '../../base/limits.ts';
import { checkNumber, checkOptionNames, checkWord } from '../../base/option-checks.ts';
import type { BusSubscription, OnlyValues, SubscriptionStats } from './api.ts';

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

const readyNames: ReadonlySet<string> = new Set(['scope', 'timeoutMs']);
const scopes: ReadonlySet<string> = new Set(['local', 'cluster']);

/** The handle that `subscribe` and `respond` return. It gives no access to the internals of the bus. */
export class SubscriptionHandle<
  Part extends SubscriptionStats & { readonly id: string; readonly revision: number },
> implements BusSubscription {
  readonly #part: Part;
  readonly #owner: SubscriptionOwner<Part>;
  #stopped = false;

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

  async ready(options: Parameters<BusSubscription['ready']>[0] = {}): Promise<void> {
    checkOptionNames(options, readyNames, 'ready');
    const { scope = 'local', timeoutMs = 10_000 } = options;
    checkWord('scope', scope, scopes);
    checkNumber('timeoutMs', timeoutMs, 0, waitMaxMs);
    if (scope === 'cluster') await this.#waitUntilAnnounced(timeoutMs);
  }

  update(patterns: string | readonly string[], only?: OnlyValues): void {
    if (this.#stopped) throw new ClusterError('stopped', `subscription ${this.id} is stopped`);
    this.#owner.update(this.#part, patterns, only);
  }

  stop(): void {
    if (this.#stopped) return;
    this.#stopped = true;
    this.#owner.stop(this.#part);
  }

  #waitUntilAnnounced(timeoutMs: number): Promise<void> {
    const { clock } = this.#owner;
    return new Promise((resolve, reject) => {
      const cleanups: (() => void)[] = [];
      const end = (error?: ClusterError): void => {
        for (const cleanup of cleanups) cleanup();
        if (error === undefined) resolve();
        else reject(error);
      };
      const message = `some peers did not learn of subscription ${this.id} within ${timeoutMs} ms`;
      const onDeadline = (): void => end(new ClusterError('deadline-exceeded', message));
      const onStopped = (reason: string): void => end(new ClusterError('stopped', reason));
      cleanups.push(clock.setTimer(after(clock.now(), timeoutMs), onDeadline), this.#owner.whenStopped(onStopped));
      cleanups.push(this.#owner.whenKnown(() => end()));
    });
  }
}
