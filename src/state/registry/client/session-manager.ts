import { unlessAborted } from '../../../base/abort-listener.ts';
import { after } from '../../../base/clock.ts';
import { ClusterError, markAsNotRun } from '../../../base/errors.ts';
import { atGrid, nextOnGrid } from '../../../base/time/grid.ts';
import { sleep } from '../../../base/time/waiting.ts';
import type { RegistrySession, RegistryState } from '../api.ts';
import type { ClientContext } from './client-context.ts';
import { TimedSession } from './timed-session.ts';
import { retryMs } from './retry-until-aborted.ts';

export interface SessionManagerOptions {
  readonly sessionMs: number;
  readonly heartbeatMs: number;
  /** Restores the ephemeral keys. It runs for each new session, before `session()` returns it to callers. */
  readonly restore: (session: RegistrySession) => Promise<void>;
  readonly onState: (state: RegistryState) => void;
  /** Called when an attempt to open a session fails. */
  readonly onNoSession?: ((error: ClusterError) => void) | undefined;
}

/**
 * Keeps this node's session with the registry alive by heartbeats, and opens the next one when it is lost. The node's
 * locks and ephemeral keys belong to the session, and end with it. `RegistryClient` has one manager.
 *
 * States: `connecting` until the first session, then `connected`. `suspended` means that a renewal is late or has
 * failed while the session is still valid, and `lost` that it has ended. Both lead to `reconnected`.
 */
export class SessionManager {
  readonly #context: ClientContext;
  readonly #options: SessionManagerOptions;
  #state: RegistryState = 'connecting';
  /** The latest session, even if it is no longer valid. It is cleared when the registry has confirmed its end. */
  #session: TimedSession | undefined;
  #opening: Promise<TimedSession> | undefined;

  constructor(context: ClientContext, options: SessionManagerOptions) {
    this.#context = context;
    this.#options = options;
    void this.#run();
  }

  /** Returns the current session, or opens one. Concurrent callers share one attempt, and all reject if it fails. */
  session(): Promise<TimedSession> {
    if (this.#opening === undefined && this.#session?.isValid === true) return Promise.resolve(this.#session);
    this.#opening ??= this.#open().finally(() => {
      this.#opening = undefined;
    });
    return this.#opening;
  }

  /** Ends the session, so that its locks are released immediately. Call it after `stopped` is aborted. */
  async close(): Promise<void> {
    const { backend, logger, stopped } = this.#context;
    const session = this.#session;
    if (session === undefined) return;
    session.end(stopped.reason);
    await backend.closeSession(session.id).catch((error: unknown) => {
      logger.info('the session with the registry could not be closed and ends by its time limit', { error });
    });
  }

  async #run(): Promise<void> {
    const { clock, logger, stopped } = this.#context;
    while (!stopped.aborted) {
      try {
        const { lost } = await this.session();
        // Wait until the session is lost. The promise never settles, so this ends by throwing the abort reason.
        await unlessAborted(new Promise(() => undefined), lost);
      } catch (error) {
        logger.debug('no session with the registry', { error });
      }
      await sleep(clock, retryMs);
    }
  }

  async #open(): Promise<TimedSession> {
    const { backend, clock, stopped } = this.#context;
    // Abort listeners of the old session may call `session()`. Yield first, so that they find `#opening` set.
    await Promise.resolve();
    try {
      await this.#closeOld();
      const sentAt = clock.now();
      const granted = await backend.openSession(this.#options.sessionMs);
      stopped.throwIfAborted();
      const session = new TimedSession(clock, granted, sentAt);
      this.#session = session;
      session.lost.addEventListener('abort', () => this.#transition(['connected', 'suspended', 'reconnected'], 'lost'));
      void this.#keepAlive(session, sentAt);
      await this.#options.restore(session);
      if (!session.isValid) throw new ClusterError('unavailable', 'the registry is too slow for the session time');
      this.#transition(['connecting'], 'connected');
      this.#transition(['lost'], 'reconnected');
      return session;
    } catch (error) {
      this.#session?.end();
      const failure = ClusterError.from(error, 'unavailable');
      if (!stopped.aborted) this.#options.onNoSession?.(failure);
      throw markAsNotRun(failure);
    }
  }

  /**
   * Closes the previous session, which may still exist in the registry. It first waits out the safety margin, so that
   * lock holders can stop before others acquire their locks.
   */
  async #closeOld(): Promise<void> {
    const { backend, clock, stopped } = this.#context;
    stopped.throwIfAborted();
    const old = this.#session;
    if (old === undefined) return;
    old.end();
    // A session counts as invalid here a fifth of its timeout before the registry may end it. That fifth is the safety
    // margin.
    const marginMs = Math.min(old.remainingMs, old.sessionMs / 5);
    if (marginMs > 0) await unlessAborted(sleep(clock, marginMs), stopped);
    await backend.closeSession(old.id);
    this.#session = undefined;
  }

  async #keepAlive(session: TimedSession, requestedAt: number): Promise<void> {
    const { backend, clock, logger } = this.#context;
    const heartbeatMs = Math.min(this.#options.heartbeatMs, session.sessionMs / 3);
    const transitionIfValid = (from: readonly RegistryState[], to: RegistryState): void => {
      if (session.isValid) this.#transition(from, to);
    };
    const suspend = (): void => transitionIfValid(['connected', 'reconnected'], 'suspended');
    // The session timeout counts from the open request, which may have waited for a leader.
    await sleep(clock, Math.max(0, requestedAt + heartbeatMs - clock.now()));
    while (session.isValid) {
      const sentAt = clock.now();
      // Renew at multiples of `heartbeatMs` on the wall clock (the *grid*), as all nodes do. The registry's leader can
      // then confirm the renewals that arrive together in one round trip to its followers.
      const nextAt = nextOnGrid(clock, heartbeatMs);
      const cancel = clock.setTimer(after(sentAt, heartbeatMs), suspend);
      try {
        if (await backend.renewSession(session.id).finally(cancel)) session.renewed(sentAt);
        else session.end();
        transitionIfValid(['suspended'], 'reconnected');
        // If the renewal took so long that the next one is already due, send that one immediately.
        await (clock.now() < nextAt
          ? new Promise<void>((resolve) => void atGrid(clock, heartbeatMs, resolve))
          : sleep(clock, 0));
      } catch (error) {
        logger.debug('the session with the registry was not renewed', { error });
        suspend();
        // The pause counts from the request, because after a timeout the session has no time to spare.
        await sleep(clock, Math.max(0, sentAt + Math.min(retryMs, heartbeatMs) - clock.now()));
      }
    }
  }

  #transition(from: readonly RegistryState[], to: RegistryState): void {
    if (!from.includes(this.#state) || this.#context.stopped.aborted) return;
    this.#state = to;
    this.#options.onState(to);
  }
}
