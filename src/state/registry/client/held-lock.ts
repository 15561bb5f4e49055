import { Subscription } from 'rxjs/internal/Subscription';
import { onAbort } from '../../../base/abort-listener.ts';
import { after } from '../../../base/clock.ts';
import { ClusterError } from '../../../base/errors.ts';
import type { RegistryCondition } from '../api/registry-backend.ts';
import type { RegistryLock } from '../api.ts';
import type { ClientContext } from './client-context.ts';
import type { QueuePlace } from './queue-place.ts';
import { watchPath } from './watch-path.ts';

/** How long a lock is held before its key is watched. The watch detects that an operator has deleted the key. */
const unwatchedMs = 250;

/**
 * A granted registry lock, as `lock` and `elect` return it. Each contender has an ephemeral key in the lock's queue,
 * its *place*, and the oldest holds the lock. `token`, the fencing token, is the revision of that key. The lock ends
 * with `release`, with the session, or when the key is deleted.
 */
export class HeldLock implements RegistryLock {
  readonly name: string;
  readonly token: number;
  readonly condition: RegistryCondition;
  readonly #place: QueuePlace;
  /**
   * The listeners and timers of the lock. The subscription is closed when the lock ends, so `closed` doubles as that
   * state.
   */
  readonly #listeners = new Subscription();
  /** The controller of `lost`. Created on first use, because many holders never read it. */
  #lost: AbortController | undefined;
  #endReason: unknown;
  #releasing: Promise<void> | undefined;

  constructor(context: ClientContext, place: QueuePlace, name: string, token: number) {
    const { clock } = context;
    this.name = name;
    this.token = token;
    this.condition = { path: place.path, revision: token };
    this.#place = place;
    this.#listeners.add(onAbort(place.session.lost, (reason) => this.#end(reason)));
    this.#listeners.add(clock.setTimer(after(clock.now(), unwatchedMs), () => this.#watch(context)));
  }

  get isHeld(): boolean {
    return !this.#listeners.closed && this.#place.session.isValid;
  }

  get lost(): AbortSignal {
    this.#lost ??= new AbortController();
    if (this.#listeners.closed) this.#lost.abort(this.#endReason);
    return this.#lost.signal;
  }

  release(): Promise<void> {
    this.#releasing ??= this.#place.leave();
    this.#end(releasedError);
    return this.#releasing;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.release();
  }

  #watch(context: ClientContext): void {
    const lose = (reason: unknown): void => {
      this.#end(reason);
      void this.release();
    };
    const watching = watchPath(context, this.#place.path).subscribe({
      next: (event) => {
        // The first event is a snapshot that should show the key unchanged. Any other event means that the key was
        // deleted or overwritten.
        if (event.type === 'snapshot' && event.entries[0]?.revision === this.token) return;
        lose(new ClusterError('conflict', `the key of lock ${this.name} was deleted`));
      },
      error: lose,
    });
    this.#listeners.add(watching);
  }

  #end(reason: unknown): void {
    this.#listeners.unsubscribe();
    this.#endReason ??= reason;
    this.#lost?.abort(reason);
  }
}

const releasedError = new ClusterError('cancelled', 'the lock was released');
