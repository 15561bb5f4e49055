import { onAbort, unlessAborted } from '../../../base/abort-listener.ts';
import { ClusterError, mayHaveRun } from '../../../base/errors.ts';
import { sleep } from '../../../base/time/waiting.ts';
import type { RegistryEntry, RegistryListing, RegistryWrite } from '../api/registry-backend.ts';
import type { RegistrySession } from '../api.ts';
import type { ClientContext } from './client-context.ts';
import { retryUntilAborted, retryMs } from './retry-until-aborted.ts';

/**
 * One waiter's position in the queue of a lock, stored as an ephemeral key. The oldest key in the queue holds the lock,
 * and its revision is the fencing token.
 */
export class QueuePlace {
  readonly path: string;
  readonly session: RegistrySession;
  readonly #context: ClientContext;
  readonly #queue: string;
  /**
   * Path of the cancellation marker. If `enter` times out, its commit may still reach the registry after `leave`, and
   * would create a key that nobody deletes. So `leave` then writes this marker, and `enter` is conditional on the
   * marker not existing.
   */
  readonly #cancelPath: string;
  /** Whether `enter` created the key. It is `unknown` if the commit failed but may have been applied. */
  #entered: Promise<'yes' | 'no' | 'unknown'> = Promise.resolve('no');

  constructor(context: ClientContext, queue: string, session: RegistrySession, serial: number) {
    const id = `${encodeURIComponent(session.id)}-${serial}`;
    this.#context = context;
    this.#queue = queue;
    this.session = session;
    this.path = `${queue}/${id}`;
    this.#cancelPath = `/cancelled/${id}`;
  }

  /** Creates the key, and resolves with a listing of the queue. */
  async enter(value: string): Promise<RegistryListing> {
    const { backend } = this.#context;
    const conditions = [{ path: this.#cancelPath, revision: 0 }];
    const writes = [{ type: 'put', path: this.path, value, session: this.session.id }] as const;
    const committing = backend.commit({ conditions, writes }, this.#queue);
    this.#entered = committing.then(
      ({ committed }) => (committed ? 'yes' : 'no'),
      (error: unknown) => (mayHaveRun(ClusterError.from(error, 'internal')) ? 'unknown' : 'no'),
    );
    const result = await committing;
    if (!result.committed) throw placeLostError();
    return result.listing ?? backend.list(this.#queue, false);
  }

  /**
   * Finds this waiter's key and its predecessor in a listing of the queue. Throws if the key or the session is gone.
   */
  locate({ entries }: RegistryListing): {
    readonly ownKey: RegistryEntry;
    readonly predecessor: RegistryEntry | undefined;
  } {
    const ownKey = entries.find(({ path }) => path === this.path);
    if (ownKey === undefined || !this.session.isValid) throw placeLostError();
    let predecessor: RegistryEntry | undefined;
    for (const entry of entries) {
      const isEarlier = entry.session !== undefined && entry.created < ownKey.created;
      if (isEarlier && entry.created > (predecessor?.created ?? 0)) predecessor = entry;
    }
    return { ownKey, predecessor };
  }

  /**
   * Waits until the key at `path` changes, and resolves with a new listing of the queue. Each waiter watches only its
   * predecessor, so a release wakes one waiter.
   */
  async waitBehind(path: string, revision: number, signal: AbortSignal): Promise<RegistryListing> {
    const ended = new AbortController();
    const listeners = [signal, this.session.lost].map((source) => onAbort(source, (reason) => ended.abort(reason)));
    try {
      return await this.#listAfterChange(path, revision, ended.signal);
    } finally {
      for (const unlisten of listeners) unlisten();
    }
  }

  async #listAfterChange(path: string, revision: number, signal: AbortSignal): Promise<RegistryListing> {
    const { backend, clock } = this.#context;
    let unfollow: (() => void) | undefined;
    const changed = new Promise<void>((resolve) => {
      unfollow = backend.follow(path, revision, {
        changed: (_revision, changes) => (changes.length > 0 ? resolve() : undefined),
        failed: () => resolve(sleep(clock, retryMs)),
      });
    });
    await unlessAborted(changed, signal).finally(unfollow);
    return retryUntilAborted(clock, signal, () => unlessAborted(backend.list(this.#queue, false), signal));
  }

  /**
   * Deletes the key, and resolves after the first attempt. If that fails, it retries in the background until the
   * session ends.
   */
  async leave(): Promise<void> {
    const { backend, clock, logger } = this.#context;
    const { path, session } = this;
    const entered = await this.#entered;
    if (entered === 'no' || session.lost.aborted) return;
    const writes: RegistryWrite[] = [{ type: 'delete', path }];
    if (entered === 'unknown') writes.push({ type: 'put', path: this.#cancelPath, value: '', session: session.id });
    const remove = (): Promise<unknown> => backend.commit({ writes });
    await remove().catch(() => {
      retryUntilAborted(clock, session.lost, remove).catch((error: unknown) => {
        if (session.isValid) logger.warn('a lock stays taken until the session of this node ends', { path, error });
      });
    });
  }
}

function placeLostError(): ClusterError {
  return new ClusterError('unavailable', 'the place in the queue of the lock was lost; try again');
}
