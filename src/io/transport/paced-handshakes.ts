import type { EventEmitter } from 'node:events';
import { after, type CancelTimer, type Clock } from '../../core/clock.js';
import { readField } from '../../core/errors.js';

/** One step of a handshake takes up to some milliseconds. */
const readingMax = 8;
const rotationMs = 2;

/**
 * Lets only a few connections of a TLS server go on with their handshakes in one turn of the event loop. Node answers each hello while it reads, so
 * a thousand of them that come together would hold the loop for seconds. The connections take turns, so silent ones keep nobody out.
 */
export function paceHandshakes(server: EventEmitter, clock: Clock): void {
  const reading = new Set<unknown>();
  const waiting = new Set<unknown>();
  let cancel: CancelTimer | undefined;
  const fill = (): void => {
    for (const socket of waiting) {
      if (reading.size >= readingMax) break;
      waiting.delete(socket);
      reading.add(socket);
      setReading(socket, true);
    }
    if (waiting.size > 0) cancel ??= clock.setTimer(after(clock.now(), rotationMs), rotate);
  };
  const rotate = (): void => {
    cancel = undefined;
    for (const socket of [...reading].slice(0, waiting.size)) {
      reading.delete(socket);
      waiting.add(socket);
      setReading(socket, false);
    }
    fill();
  };
  const leave = (socket: unknown): void => {
    if (waiting.delete(socket)) setReading(socket, true);
    reading.delete(socket);
    fill();
  };
  server.on('connection', (socket: EventEmitter) => {
    socket.once('close', () => leave(socket));
    if (reading.size < readingMax) return void reading.add(socket);
    waiting.add(socket);
    setReading(socket, false);
    return fill();
  });
  server.prependListener('secureConnection', (secure) => leave(readField(secure, '_parent')));
}

/** TLS takes its bytes from the handle and not from the stream, so `pause` would not stop it. A closed socket has no handle. */
function setReading(socket: unknown, isReading: boolean): void {
  const handle = readField(socket, '_handle');
  const change = readField(handle, isReading ? 'readStart' : 'readStop');
  if (typeof change !== 'function') return;
  change.call(handle);
  // Node starts a handle that does not have this mark.
  Object.assign(Object(handle), { reading: true });
}
