import type { EventEmitter } from 'node:events';
import type { Socket } from 'node:net';
import { after, type CancelTimer, type Clock } from '../../base/clock.js';
import { readField } from '../../base/errors.js';
import { remoteToSource } from '../../base/ip-range.js';
import { throttleEnd } from './throttled-ends.js';
import { remoteOf } from './tcp-connections.js';

/** One step of a handshake takes up to some milliseconds. */
export const handshakesReadMax = 8;
/** After this time other connections are read. */
export const handshakeRotationMs = 2;

/**
 * Lets only a few connections of a TLS server go on with their handshakes in one turn of the event loop. Node answers each hello while it reads, so
 * a thousand of them that come together would hold the loop for seconds. The addresses take turns, and so do the connections of each one.
 * So silent connections delay only the clients of their own address. After its handshake, the end of a connection waits for its turn too.
 *
 * @param findRemote - Names the client of a connection, where a proxy can be in between.
 */
export function throttleHandshakes(server: EventEmitter, clock: Clock, findRemote: typeof remoteOf = remoteOf): void {
  /** The address of each connection whose handshake has not ended. */
  const sources = new Map<unknown, string>();
  const reading = new Set<unknown>();
  /** By address, in the order of their turns. No set is empty. */
  const waiting = new Map<string | undefined, Set<unknown>>();
  let cancel: CancelTimer | undefined;
  const hold = (socket: unknown): void => {
    const source = sources.get(socket);
    waiting.set(source, (waiting.get(source) ?? new Set()).add(socket));
    reading.delete(socket);
    setReading(socket, false);
  };
  const release = (socket: unknown): void => {
    const source = sources.get(socket);
    const sockets = waiting.get(source);
    if (sockets?.delete(socket) !== true) return;
    waiting.delete(source);
    if (sockets.size > 0) waiting.set(source, sockets);
    setReading(socket, true);
  };
  const fill = (): void => {
    // An address that `release` has moved to the end comes again in this loop.
    for (const [socket] of waiting.values()) {
      if (reading.size >= handshakesReadMax) break;
      release(socket);
      reading.add(socket);
    }
    if (waiting.size > 0) cancel ??= clock.setTimer(after(clock.now(), handshakeRotationMs), rotate);
  };
  const rotate = (): void => {
    cancel = undefined;
    for (const socket of [...reading].slice(0, sources.size - reading.size)) hold(socket);
    fill();
  };
  const leave = (socket: unknown): void => {
    release(socket);
    reading.delete(socket);
    sources.delete(socket);
    fill();
  };
  server.on('connection', (socket: Socket) => {
    sources.set(socket, remoteToSource(findRemote(socket) ?? 'unknown'));
    socket.once('close', () => leave(socket));
    if (reading.size < handshakesReadMax) reading.add(socket);
    else hold(socket);
    fill();
  });
  server.prependListener('secureConnection', (secure: Socket) => {
    leave(readField(secure, '_parent'));
    throttleEnd(secure, clock);
  });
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
