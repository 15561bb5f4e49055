import type { Socket } from 'node:net';
import type { Clock } from '../../base/clock.js';
import { readField } from '../../base/errors.js';
import { perClock } from '../../base/time/per-clock.js';
import { TurnBudget } from '../../base/time/turn-budget.js';

/** Closing a socket, with all that its listeners do, takes 50 to 200 µs. */
export const endsPerTurn = 128;

const findThrottle = perClock((clock) => createThrottle(new TurnBudget(clock, endsPerTurn)));
/** The sockets whose graceful close was read, and had to wait. */
const endedSockets = new WeakSet<Socket>();

/**
 * Makes an accepted socket wait for its turn when the other side ends or resets it. Node.js alone closes all such sockets in the turn in which it
 * finds them, and one client can end thousands at once. What this side does to the socket never waits. With TLS, give the TLS socket.
 */
export function throttleEnd(socket: Socket, clock: Clock): void {
  Object.assign(socket, findThrottle(clock));
}

/** Node.js calls these two methods for what it reads. All sockets of a node share them, so a connection needs no closure. */
function createThrottle(budget: TurnBudget): Pick<Socket, 'push' | 'destroy'> {
  return {
    push(this: Socket, chunk: unknown, encoding?: BufferEncoding): boolean {
      if (chunk !== null || budget.take(1)) return findInherited(this).push.call(this, chunk, encoding);
      endedSockets.add(this);
      waitForTurn(budget, this, undefined);
      return false;
    },
    destroy(this: Socket, ...given: [error?: Error]): Socket {
      const [error] = given;
      const syscall = readField(error, 'syscall');
      // The owner writes only because it does not know of the end yet. After an error it would drop the bytes that came before the end.
      if (syscall === 'write' && endedSockets.has(this)) return findInherited(this).destroy.call(this);
      if (syscall !== 'read' || budget.take(1)) return findInherited(this).destroy.apply(this, given);
      waitForTurn(budget, this, error);
      return this;
    },
  };
}

function waitForTurn(budget: TurnBudget, socket: Socket, error: Error | undefined): void {
  void budget.runLater(1, () => {
    if (socket.destroyed) return;
    if (error === undefined) {
      findInherited(socket).push.call(socket, null);
      // A stream that is not flowing reports its end only after a read.
      socket.read(0);
    } else findInherited(socket).destroy.call(socket, error);
  });
}

function findInherited(socket: Socket): Socket {
  return Object.getPrototypeOf(socket);
}
