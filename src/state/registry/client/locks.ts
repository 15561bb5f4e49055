import type { Observable } from 'rxjs/internal/Observable';
import { defer } from 'rxjs/internal/observable/defer';
import { distinctUntilChanged } from 'rxjs/internal/operators/distinctUntilChanged';
import { map } from 'rxjs/internal/operators/map';
import { onAbort, unlessAborted } from '../../../base/abort-listener.ts';
import { after } from '../../../base/clock.ts';
import { ClusterError, errorText, withoutCode } from '../../../base/errors.ts';
import { endsInTime } from '../../../base/time/waiting.ts';
import type { RegistryEntry } from '../api/registry-backend.ts';
import type { Leader, RegistryLock, RegistrySession } from '../api.ts';
import type { ClientContext } from './client-context.ts';
import { HeldLock } from './held-lock.ts';
import { QueuePlace } from './queue-place.ts';
import { retryUntilAborted, retryMs } from './retry-until-aborted.ts';
import { nameToPath } from '../api/registry-checks.ts';
import { applyEvent, watchPath } from './watch-path.ts';
import type { Resolved } from '../../../config/field.ts';
import type { lockOptions } from '../method-options.ts';

interface LockRequest {
  readonly name: string;
  readonly queuePath: string;
  readonly value: string;
  readonly mayWait: boolean;
  readonly signal: AbortSignal;
}

/**
 * Fair locks on top of registry keys, for `RegistryClient`. Each contender writes an ephemeral key, its *place*, below
 * the lock's path (the *queue*), and the oldest key holds the lock. An election is a lock whose holder publishes a
 * value.
 */
export class Locks {
  readonly #context: ClientContext;
  readonly #session: () => Promise<RegistrySession>;
  /** Aborted when the node begins to drain, which is the first step of its shutdown. */
  readonly #drained: AbortSignal | undefined;
  #serial = 0;

  constructor(context: ClientContext, session: () => Promise<RegistrySession>, drained?: AbortSignal) {
    this.#context = context;
    this.#session = session;
    this.#drained = drained;
  }

  /**
   * Waits for the lock `name` below `root`, which is `/locks` or `/elections`. `value` is stored in the contender's
   * key.
   */
  async acquire(
    root: string,
    name: string,
    value: string,
    options: Resolved<typeof lockOptions>,
  ): Promise<RegistryLock> {
    const { clock, stopped } = this.#context;
    const { signal, waitMs = Infinity } = options;
    const waitController = new AbortController();
    const request = {
      name,
      queuePath: nameToPath(root, name),
      value,
      mayWait: waitMs > 0,
      signal: waitController.signal,
    };
    const end = (reason: ClusterError): void => waitController.abort(reason);
    const cancel = (cause: unknown): void =>
      end(new ClusterError('cancelled', `the wait for lock ${name} was cancelled`, { cause, ran: false }));
    // Refuse the lock on a draining node. Its session is about to end, which releases the lock, so the next holder
    // would start while the work here is still running.
    const refuse = (): void =>
      end(new ClusterError('stopped', `lock ${name} was not granted, because this node stops`, { ran: false }));
    const listeners = [
      signal && onAbort(signal, cancel),
      onAbort(stopped, end),
      this.#drained && onAbort(this.#drained, refuse),
    ];
    let lastRegistryError: unknown;
    if (waitMs > 0 && waitMs < Infinity) {
      listeners.push(
        clock.setTimer(after(clock.now(), waitMs), () => end(notGranted(name, waitMs, lastRegistryError))),
      );
    }
    try {
      const attempt = (): Promise<RegistryLock> =>
        this.#attempt(request, () => (lastRegistryError = undefined)).catch((error: unknown) => {
          lastRegistryError = error;
          throw error;
        });
      return await (request.mayWait ? retryUntilAborted(clock, waitController.signal, attempt) : attempt());
    } finally {
      for (const unlisten of listeners) unlisten?.();
    }
  }

  holder$(root: string, name: string): Observable<Leader | undefined> {
    return defer(() => {
      const queue = new Map<string, RegistryEntry>();
      return watchPath(this.#context, nameToPath(root, name)).pipe(
        map((event) => {
          applyEvent(queue, event);
          return findHolder(queue.values());
        }),
        distinctUntilChanged((left, right) => left?.token === right?.token),
      );
    });
  }

  /**
   * Joins the queue once and waits for the lock. `onQueued` is called when the key is written, which shows that the
   * registry works.
   */
  async #attempt(
    { name, queuePath, value, mayWait, signal }: LockRequest,
    onQueued: () => void,
  ): Promise<RegistryLock> {
    const session = await unlessAborted(this.#session(), signal);
    this.#serial += 1;
    const place = new QueuePlace(this.#context, queuePath, session, this.#serial);
    try {
      let listing = await unlessAborted(place.enter(value), signal);
      onQueued();
      for (;;) {
        const { ownKey, predecessor } = place.locate(listing);
        if (predecessor === undefined) return new HeldLock(this.#context, place, name, ownKey.created);
        if (!mayWait) throw notGranted(name, 0);
        listing = await place.waitBehind(predecessor.path, listing.revision, signal);
      }
    } catch (error) {
      // Leave the queue first, so that the place is normally gone when the caller continues. The wait is bounded, so
      // that an unresponsive registry does not delay the caller.
      await endsInTime(this.#context.clock, retryMs, place.leave());
      throw signal.aborted ? signal.reason : error;
    }
  }
}

/** Returns the holder: the oldest key with a session. Keys without one are not contenders. */
function findHolder(queue: Iterable<RegistryEntry>): Leader | undefined {
  let holder: Leader | undefined;
  for (const { value, created, session } of queue) {
    if (session !== undefined && created < (holder?.token ?? Infinity)) holder = { value, token: created };
  }
  return holder;
}

/**
 * The error for a wait that timed out. `cause` is set if the reason was a failure of the registry, and not another
 * holder.
 */
function notGranted(name: string, waitMs: number, cause?: unknown): ClusterError {
  const message = `lock ${name} was not granted within ${waitMs} ms`;
  return cause === undefined
    ? new ClusterError('deadline-exceeded', message, { ran: false })
    : new ClusterError('deadline-exceeded', `${message}: ${withoutCode(errorText(cause))}`, { ran: false, cause });
}
