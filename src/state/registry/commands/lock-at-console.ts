import { unlessAborted } from '../../../base/abort-listener.js';
import { ClusterError, errorText, readField } from '../../../base/errors.js';
import { sleep } from '../../../base/time/waiting.js';
import type { NodeWork } from '../../../host/commands/command.js';
import { holdProcess, NodeClock } from '../../../io/nodejs/node-clock.js';
import type { LockState, LockTicket } from '../client/lent-locks.js';
import { TimedSession } from '../client/timed-session.js';
import type { CommandLock, LockSource } from './run-locked.js';

/** How often a command that waits asks whether it has the lock. */
const waitingPeriodMs = 250;

/** The console counts real time. */
const clock = new NodeClock();

/** Locks as a command with a login gets them. The command judges the time of its session itself, so it is safe also if the console goes away. */
export function lockAtConsole(work: NodeWork, sessionMs: number): LockSource {
  return { lock: (name, { waitMs }) => acquire(work, name, sessionMs, waitMs) };
}

async function acquire(work: NodeWork, name: string, wantedMs: number, waitMs: number): Promise<CommandLock> {
  const { signal } = work.terminal;
  const sentAt = clock.now();
  const { session: id, sessionMs } = await work.askConsole<LockTicket & { readonly sessionMs: number }>(
    'registry/lock',
    { name, sessionMs: wantedMs },
  );
  const ticket = { name, session: id };
  const session = new TimedSession(clock, { id, sessionMs }, sentAt);
  const release = (): Promise<void> => leave(work, ticket, session);
  try {
    for (;;) {
      const { token } = await renew(work, ticket, session);
      if (token !== undefined && session.isValid) {
        void keepRenewing(work, ticket, session);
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
      await unlessAborted(sleep(holdProcess(clock), Math.min(waitingPeriodMs, sessionMs / 5)), signal);
    }
  } catch (error) {
    await release();
    throw error;
  }
}

async function keepRenewing(work: NodeWork, ticket: LockTicket, session: TimedSession): Promise<void> {
  for (;;) {
    await sleep(clock, session.sessionMs / 5);
    if (!session.isValid) return;
    await renew(work, ticket, session);
  }
}

/** Never rejects: a session that is not renewed ends by its time, and one that is refused ends at once. */
async function renew(work: NodeWork, ticket: LockTicket, session: TimedSession): Promise<LockState> {
  const sentAt = clock.now();
  try {
    const state = await work.askConsole<LockState>('registry/lock/renew', ticket, { outlastsInterrupt: true });
    session.renewed(sentAt);
    return state;
  } catch (error) {
    const code = readField(error, 'code');
    if (code === 'not-found' || code === 'unauthorized') session.end(error);
    else if (session.isValid) work.terminal.note(`lock ${ticket.name} was not renewed: ${errorText(error)}`);
    return {};
  }
}

async function leave(work: NodeWork, ticket: LockTicket, session: TimedSession): Promise<void> {
  session.end();
  await work
    .askConsole('registry/unlock', ticket, { outlastsInterrupt: true })
    .catch((error: unknown) => work.terminal.note(`lock ${ticket.name} ends with its session: ${errorText(error)}`));
}
