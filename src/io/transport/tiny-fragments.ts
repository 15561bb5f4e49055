import type { Duplex } from 'node:stream';
import { readField } from '../../core/errors.js';

/** A message may have this many fragments of any size. Beyond them, they must have `bytesLeast` on average. */
const freeFragments = 64;
const bytesLeast = 64;

/**
 * Closes a WebSocket that sends a message in very many tiny fragments. The package `ws` keeps an object for each, which costs far more than the bytes
 * that limits count. Its option `maxFragments` cannot tell them from the many large fragments of an honest client, so this reads its receiver.
 */
export function refuseTinyFragments(socket: { terminate(): void }, below: Duplex): void {
  const receiver = readField(socket, '_receiver');
  below.on('data', () => {
    const count = Number(readField(readField(receiver, '_fragments'), 'length'));
    if (count > freeFragments && Number(readField(receiver, '_messageLength')) < count * bytesLeast) socket.terminate();
  });
}
