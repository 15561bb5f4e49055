/** The event loop operations that `batchAccepts` needs. */
export interface AcceptTurns {
  now(): number;
  /** Calls `run` after the event loop has polled for new connections again. */
  next(run: () => void): void;
}

/**
 * Maximum size of a batch. The logins of that many clients take far less than the 100 ms that an event loop turn may
 * last.
 */
const batchMax = 64;

/**
 * Time after which a batch stops growing. On a busy node each turn is long, and a connection must not wait for many of
 * them.
 */
const waitMsMax = 50;

/**
 * Batches accepted connections: holds them as long as each event loop turn brings another one, then passes them on
 * together.
 *
 * Node.js accepts only one connection per turn. Without batching, each login of a reconnecting fleet would bear the
 * whole per-turn cost, such as a disk write, and the listen backlog would overflow.
 */
export function batchAccepts<Accepted>(turns: AcceptTurns, accept: (one: Accepted) => void): (one: Accepted) => void {
  const held: Accepted[] = [];
  const check = (seenCount: number, untilMs: number): void => {
    const { length } = held;
    if (length > seenCount && length < batchMax && turns.now() < untilMs) turns.next(() => check(length, untilMs));
    else for (const one of held.splice(0)) accept(one);
  };
  return (one) => {
    if (held.push(one) > 1) return;
    const untilMs = turns.now() + waitMsMax;
    turns.next(() => check(0, untilMs));
  };
}
