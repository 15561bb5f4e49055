import type { Socket } from 'node:net';
import type { TurnBudget } from '../../base/time/turn-budget.js';

/**
 * Makes the next answer on this socket wait for its turn. Node.js alone parses all answers in the turn in which it finds them, and a server that comes
 * back gives hundreds at once. The socket is not read meanwhile, so a reset behind the answer cannot overtake it.
 */
export function throttleAnswer(socket: Socket, budget: TurnBudget): void {
  const inherited: Socket = Object.getPrototypeOf(socket);
  const push = (chunk: unknown): boolean => inherited.push.call(socket, chunk);
  const held: unknown[] = [];
  socket.push = (chunk: unknown): boolean => {
    if (held.length === 0 && budget.take(1)) {
      socket.push = push;
      return push(chunk);
    }
    if (held.push(chunk) > 1) return false;
    void budget.runLater(1, () => {
      socket.push = push;
      if (!socket.destroyed) for (const one of held) push(one);
    });
    return false;
  };
}
