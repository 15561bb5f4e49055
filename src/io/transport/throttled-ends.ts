import type { Socket } from 'node:net';
import type { Clock } from '../../base/clock.ts';
import { readField } from '../../base/errors.ts';
import { perClock } from '../../base/time/per-clock.ts';
import { TurnBudget } from '../../base/time/turn-budget.ts';

/**
 * Maximum number of remote closes handled per event loop turn. Closing a socket takes 50 to 200 µs, including its
 * listeners.
 */
export const endsPerTurn = 128;

const findThrottle = perClock((clock) => createThrottle(new TurnBudget(clock, endsPerTurn)));
/** Sockets whose graceful close (EOF) was read and then deferred. */
const endedSockets = new WeakSet<Socket>();

/**
 * Spreads the handling of remote closes and resets of accepted sockets over event loop turns. By default Node.js closes
 * all such sockets in the turn in which it detects them, and one client can close thousands simultaneously. Closes by
 * this side are never deferred. With TLS, pass the TLS socket.
 */
export function throttleEnd(socket: Socket, clock: Clock): void {
  Object.assign(socket, findThrottle(clock));
}

/**
 * Creates overrides for the two methods through which Node.js delivers an EOF (`push`) or a read error (`destroy`). All
 * sockets of a node share them, so a connection needs no closure.
 */
function createThrottle(budget: TurnBudget): Pick<Socket, 'push' | 'destroy'> {
  return {
    push(this: Socket, chunk: unknown, encoding?: BufferEncoding): boolean {
      // A `null` chunk is the EOF. It passes immediately only while this turn's budget lasts.
      if (chunk !== null || budget.take(1)) return prototypeOf(this).push.call(this, chunk, encoding);
      endedSockets.add(this);
      deferClose(budget, this, undefined);
      return false;
    },
    destroy(this: Socket, ...args: [error?: Error]): Socket {
      const [error] = args;
      const syscall = readField(error, 'syscall');
      // The peer has closed, but its EOF is still deferred, so the user of the socket kept writing and the write
      // failed. Destroy the socket without the error, which would make the user drop the bytes received before the EOF.
      if (syscall === 'write' && endedSockets.has(this)) return prototypeOf(this).destroy.call(this);
      if (syscall !== 'read' || budget.take(1)) return prototypeOf(this).destroy.apply(this, args);
      deferClose(budget, this, error);
      return this;
    },
  };
}

function deferClose(budget: TurnBudget, socket: Socket, error: Error | undefined): void {
  void budget.runLater(1, () => {
    if (socket.destroyed) return;
    if (error === undefined) {
      prototypeOf(socket).push.call(socket, null);
      // A stream that is not flowing reports its end only after a read.
      socket.read(0);
    } else prototypeOf(socket).destroy.call(socket, error);
  });
}

function prototypeOf(socket: Socket): Socket {
  return Object.getPrototypeOf(socket);
}
