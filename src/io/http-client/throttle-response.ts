import type { Socket } from 'node:net';
import type { TurnBudget } from '../../base/time/turn-budget.ts';

/**
 * Delays the next response on this socket until `budget` allows it. The budget limits how many responses are read in
 * one turn (iteration) of the event loop. Node.js would parse all available responses in one turn, and a server that
 * recovers sends hundreds together. The socket is not read in the meantime, so a reset that follows the response cannot
 * overtake it.
 */
export function throttleResponse(socket: Socket, budget: TurnBudget): void {
  const inherited: Socket = Object.getPrototypeOf(socket);
  const push = (chunk: unknown): boolean => inherited.push.call(socket, chunk);
  const delayedChunks: unknown[] = [];
  socket.push = (chunk: unknown): boolean => {
    if (delayedChunks.length === 0 && budget.take(1)) {
      socket.push = push;
      return push(chunk);
    }
    // Only the first delayed chunk schedules the release. Returning false pauses the socket.
    if (delayedChunks.push(chunk) > 1) return false;
    void budget.runLater(1, () => {
      socket.push = push;
      if (!socket.destroyed) for (const one of delayedChunks) push(one);
    });
    return false;
  };
}
