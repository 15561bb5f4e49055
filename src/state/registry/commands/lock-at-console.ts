import { unlessAborted } from '../../../base/abort-listener.ts';
import { ClusterError, errorText, readField } from '../../../base/errors.ts';
import { sleep } from '../../../base/time/waiting.ts';
import type { NodeCommandRuntime } from '../../../host/commands/command.ts';
import { withProcessKeptAlive, NodeClock } from '../../../io/nodejs/node-clock.ts';
import type { LockState, LockHandle } from '../client/user-locks.ts';
import { TimedSession } from '../client/timed-session.ts';
import type { CommandLock, LockSource } from './run-locked.ts';

/** Interval at which a waiting command polls whether it has acquired the lock. */
const pollIntervalMs = 250;

/** A real clock rather than an injected one, because the console measures sessions in real time. */
const clock = new NodeClock();

/**
 * Acquires locks through the console's HTTP API, for a command that uses a login. The command tracks the session
 * timeout itself, so the lock stays safe if the console becomes unreachable.
 */
export function lockAtConsole(runtime: NodeCommandRuntime, sessionMs: number): LockSource {
  return { lock: (name, { waitMs }) => acquire(runtime, name, sessionMs, waitMs) };
}

async function acquire(
  runtime: NodeCommandRuntime,
  name: string,
  requestedSessionMs: number,
  waitMs: number,
): Promise<CommandLock> {
  const { signal } = runtime.terminal;
  const sentAt = clock.now();
  const { session: id, sessionMs } = await runtime.requestConsole<LockHandle & { readonly sessionMs: number }>(
    'registry/lock',
    { name, sessionMs: requestedSessionMs },
  );
  const lockRef = { name, session: id };
  const session = new TimedSession(clock, { id, sessionMs }, sentAt);
  const release = (): Promise<void> => leave(runtime, lockRef, session);
  try {
    for (;;) {
      // Each renewal also reports whether the lock is granted, which `token` shows.
      const { token } = await renew(runtime, lockRef, session);
      if (token !== undefined && session.isValid) {
        void keepRenewing(runtime, lockRef, session);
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
      // `withProcessKeptAlive` makes the timer keep the process alive during the wait.
      await unlessAborted(sleep(withProcessKeptAlive(clock), Math.min(pollIntervalMs, sessionMs / 5)), signal);
    }
  } catch (error) {
    await release();
    throw error;
  }
}

async function keepRenewing(runtime: NodeCommandRuntime, lockRef: LockHandle, session: TimedSession): Promise<void> {
  for (;;) {
    await sleep(clock, session.sessionMs / 5);
    if (!session.isValid) return;
    await renew(runtime, lockRef, session);
  }
}

/**
 * Renews the session, and never rejects. If the console refuses the renewal, the session ends immediately. After any
 * other error it is left to time out.
 */
async function renew(runtime: NodeCommandRuntime, lockRef: LockHandle, session: TimedSession): Promise<LockState> {
  const sentAt = clock.now();
  try {
    const state = await runtime.requestConsole<LockState>('registry/lock/renew', lockRef, { outlastsInterrupt: true });
    session.renewed(sentAt);
    return state;
  } catch (error) {
    const code = readField(error, 'code');
    if (code === 'not-found' || code === 'unauthorized') session.end(error);
    else if (session.isValid) runtime.terminal.note(`lock ${lockRef.name} was not renewed: ${errorText(error)}`);
    return {};
  }
}

async function leave(runtime: NodeCommandRuntime, lockRef: LockHandle, session: TimedSession): Promise<void> {
  session.end();
  await runtime
    .requestConsole('registry/unlock', lockRef, { outlastsInterrupt: true })
    .catch((error: unknown) =>
      runtime.terminal.note(`lock ${lockRef.name} ends with its session: ${errorText(error)}`),
    );
}
