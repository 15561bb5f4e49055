import { unlessAborted } from '../../../base/abort-listener.js';
import { ClusterError, errorText, readField } from '../../../base/errors.js';
import { sleep } from '../../../base/time/waiting.js';
import type { NodeCommandRuntime } from '../../../host/commands/command.js';
import { holdProcess, NodeClock } from '../../../io/nodejs/node-clock.js';
import type { LockState, LockHandle } from '../client/user-locks.js';
import { TimedSession } from '../client/timed-session.js';
import type { CommandLock, LockSource } from './run-locked.js';

/** Interval at which a waiting command polls whether it has acquired the lock. */
const pollIntervalMs = 250;

/** A real clock rather than an injected one, because the console measures sessions in real time. */
const clock = new NodeClock();

/**
 * Acquires locks through the console's HTTP API, for a command that uses a login. The command tracks the session
 * timeout itself, so the lock stays safe if the console becomes unreachable.
 */
export function lockAtConsole(work: NodeCommandRuntime, sessionMs: number): LockSource {
  return { lock: (name, { waitMs }) => acquire(work, name, sessionMs, waitMs) };
}

async function acquire(
  work: NodeCommandRuntime,
  name: string,
  requestedSessionMs: number,
  waitMs: number,
): Promise<CommandLock> {
  const { signal } = work.terminal;
  const sentAt = clock.now();
  const { session: id, sessionMs } = await work.requestConsole<LockHandle & { readonly sessionMs: number }>(
    'registry/lock',
    { name, sessionMs: requestedSessionMs },
  );
  const lockRef = { name, session: id };
  const session = new TimedSession(clock, { id, sessionMs }, sentAt);
  const release = (): Promise<void> => leave(work, lockRef, session);
  try {
    for (;;) {
      // Each renewal also reports whether the lock is granted, which `token` shows.
      const { token } = await renew(work, lockRef, session);
      if (token !== undefined && session.isValid) {
        void keepRenewing(work, lockRef, session);
        return {
          token,
          lost: session.lost,
          release,
          get isHeld() {
            return session.isValid;
          },
        };
      }
      session.lost.throwIfAborted();
      if (clock.now() - sentAt >= waitMs) {
        throw new ClusterError('deadline-exceeded', `lock ${name} was not free within ${waitMs} ms`, { ran: false });
      }
      // `holdProcess` makes the timer keep the process alive during the wait.
      await unlessAborted(sleep(holdProcess(clock), Math.min(pollIntervalMs, sessionMs / 5)), signal);
    }
  } catch (error) {
    await release();
    throw error;
  }
}

async function keepRenewing(work: NodeCommandRuntime, lockRef: LockHandle, session: TimedSession): Promise<void> {
  for (;;) {
    await sleep(clock, session.sessionMs / 5);
    if (!session.isValid) return;
    await renew(work, lockRef, session);
  }
}

/**
 * Renews the session, and never rejects. If the console refuses the renewal, the session ends immediately. After any
 * other error it is left to time out.
 */
async function renew(work: NodeCommandRuntime, lockRef: LockHandle, session: TimedSession): Promise<LockState> {
  const sentAt = clock.now();
  try {
    const state = await work.requestConsole<LockState>('registry/lock/renew', lockRef, { outlastsInterrupt: true });
    session.renewed(sentAt);
    return state;
  } catch (error) {
    const code = readField(error, 'code');
    if (code === 'not-found' || code === 'unauthorized') session.end(error);
    else if (session.isValid) work.terminal.note(`lock ${lockRef.name} was not renewed: ${errorText(error)}`);
    return {};
  }
}

async function leave(work: NodeCommandRuntime, lockRef: LockHandle, session: TimedSession): Promise<void> {
  session.end();
  await work
    .requestConsole('registry/unlock', lockRef, { outlastsInterrupt: true })
    .catch((error: unknown) => work.terminal.note(`lock ${lockRef.name} ends with its session: ${errorText(error)}`));
}
