/** What batches need from the event loop. */
export interface AcceptTurns {
  now(): number;
  /** Calls back after the loop has looked for connections again. */
  next(run: () => void): void;
}

/** The logins of one batch take far less than the 100 ms that a turn may have. */
const batchMax = 64;

/** On a busy node each turn is long, and a connection must not wait for many of them. */
const waitMsMax = 50;

/**
 * Node accepts one connection in a turn of its event loop. So when a fleet reconnects, each login would pay alone for what a turn does once, such
 * as a write to the disk, and the system's queue would overflow. This holds connections while each turn brings another one, and hands them on together.
 */
export function batchAccepts<Accepted>(turns: AcceptTurns, accept: (one: Accepted) => void): (one: Accepted) => void {
  const held: Accepted[] = [];
  const look = (seenCount: number, untilMs: number): void => {
    const { length } = held;
    if (length > seenCount && length < batchMax && turns.now() < untilMs) turns.next(() => look(length, untilMs));
    else for (const one of held.splice(0)) accept(one);
  };
  return (one) => {
    if (held.push(one) > 1) return;
    const untilMs = turns.now() + waitMsMax;
    turns.next(() => look(0, untilMs));
  };
}
