import type { EventEmitter } from 'node:events';
import type { Socket } from 'node:net';
import { after, type CancelTimer, type Clock } from '../../base/clock.ts';
import { readField } from '../../base/errors.ts';
import { remoteToSource } from '../../base/ip-range.ts';
import { throttleEnd } from './throttled-ends.ts';
import { remoteOf } from './tcp-connections.ts';

/**
 * Maximum number of handshaking sockets that are read concurrently. One handshake step takes up to a few milliseconds.
 */
export const handshakesReadMax = 8;
/** Interval at which the sockets being read are swapped for waiting ones. */
export const handshakeRotationMs = 2;

/**
 * Limits how many connections of a TLS server advance their handshakes in one event loop turn. Node.js responds to each
 * ClientHello while it reads, so a thousand simultaneous handshakes would block the loop for seconds. Scheduling is
 * round-robin over client addresses, and over the connections of each address, so silent connections delay only clients
 * of the same address. After the handshake, `throttleEnd` throttles the closing of the connection too.
 *
 * @param findRemote - Returns the client address of a connection. Override it where a proxy may be in between.
 */
export function throttleHandshakes(server: EventEmitter, clock: Clock, findRemote: typeof remoteOf = remoteOf): void {
  /** Client address of each connection whose handshake is in progress. */
  const addressBySocket = new Map<unknown, string>();
  const reading = new Set<unknown>();
  /** Paused sockets by client address, in round-robin order. No set is empty. */
  const waiting = new Map<string | undefined, Set<unknown>>();
  let cancelRotation: CancelTimer | undefined;
  const pause = (socket: unknown): void => {
    const source = addressBySocket.get(socket);
    waiting.set(source, (waiting.get(source) ?? new Set()).add(socket));
    reading.delete(socket);
    setReading(socket, false);
  };
  // Resumes a paused socket, and moves its address to the end of the round-robin order.
  const unpause = (socket: unknown): void => {
    const source = addressBySocket.get(socket);
    const sockets = waiting.get(source);
    if (sockets?.delete(socket) !== true) return;
    waiting.delete(source);
    if (sockets.size > 0) waiting.set(source, sockets);
    setReading(socket, true);
  };
  const fillReadSlots = (): void => {
    // An address that `unpause` moves to the end of the map is visited again by this loop.
    for (const [socket] of waiting.values()) {
      if (reading.size >= handshakesReadMax) break;
      unpause(socket);
      reading.add(socket);
    }
    if (waiting.size > 0) cancelRotation ??= clock.setTimer(after(clock.now(), handshakeRotationMs), rotate);
  };
  const rotate = (): void => {
    cancelRotation = undefined;
    // Pause as many of the sockets being read as there are waiting ones, oldest first.
    for (const socket of [...reading].slice(0, addressBySocket.size - reading.size)) pause(socket);
    fillReadSlots();
  };
  const unregister = (socket: unknown): void => {
    unpause(socket);
    reading.delete(socket);
    addressBySocket.delete(socket);
    fillReadSlots();
  };
  server.on('connection', (socket: Socket) => {
    addressBySocket.set(socket, remoteToSource(findRemote(socket) ?? 'unknown'));
    socket.once('close', () => unregister(socket));
    if (reading.size < handshakesReadMax) reading.add(socket);
    else pause(socket);
    fillReadSlots();
  });
  server.prependListener('secureConnection', (secure: Socket) => {
    // `_parent` is the TCP socket under the TLS socket, which the `connection` event has registered.
    unregister(readField(secure, '_parent'));
    throttleEnd(secure, clock);
  });
}

/**
 * Starts or stops reading on the socket's handle. TLS reads from the handle and not from the stream, so `pause` would
 * not stop it. A closed socket has no handle.
 */
function setReading(socket: unknown, isReading: boolean): void {
  const handle = readField(socket, '_handle');
  const change = readField(handle, isReading ? 'readStart' : 'readStop');
  if (typeof change !== 'function') return;
  change.call(handle);
  // Node.js starts a handle by itself whenever its flag `reading` is false. Keep the flag true, so that a stopped
  // handle stays stopped.
  Object.assign(Object(handle), { reading: true });
}
