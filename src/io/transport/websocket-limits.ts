/** Limits that keep a WebSocket client from blocking the event loop with frames that carry little or no data. */
import type { Writable } from 'node:stream';
import type { WebSocket } from 'ws';
import { assert } from '../../base/assert.ts';
import { readField } from '../../base/errors.ts';
import type { ReadTimeSlice } from './read-time-slice.ts';

/**
 * A message may have this many fragments of any size. With more, the fragments must average at least `fragmentBytesMin`
 * bytes.
 */
const freeFragments = 64;
const fragmentBytesMin = 64;

/**
 * Parses a client's frames only within the time budget (`reading`) of each event loop turn. Pings and empty frames
 * never reach the consumer of the messages, so its backpressure does not slow them down.
 *
 * Also closes a client that splits a message into very many tiny fragments. The `ws` package allocates an object per
 * fragment, which costs far more than the bytes that the limits count, and its `maxFragments` option cannot distinguish
 * them from the many large fragments of a legitimate client. `ws` has no hook for either purpose, so this wraps its
 * internal frame parser, `_receiver`.
 */
export function limitFrames(socket: Pick<WebSocket, 'terminate'>, reading: ReadTimeSlice): void {
  const receiver = readField(socket, '_receiver');
  const parse = readField(receiver, '_write');
  assert(typeof parse === 'function', 'a WebSocket with a receiver');
  const write: Writable['_write'] = (chunk, encoding, done) => {
    if (!reading.mayRead()) return reading.readLater(() => write(chunk, encoding, done));
    parse.call(receiver, chunk, encoding, (error?: Error | null) => {
      if (hasTinyFragments(receiver)) socket.terminate();
      done(error);
    });
    return void reading.mayReadMore();
  };
  Object.assign(Object(receiver), { _write: write });
}

function hasTinyFragments(receiver: unknown): boolean {
  const count = Number(readField(readField(receiver, '_fragments'), 'length'));
  return count > freeFragments && Number(readField(receiver, '_messageLength')) < count * fragmentBytesMin;
}

const unsentPongsMax = 16;

/**
 * Responds to pings on a socket without `autoPong`. Once `unsentPongsMax` pongs are unsent, only the latest further
 * ping gets one (RFC 6455, 5.5.3). Otherwise each six-byte ping would cost a write, and pongs for a client that does
 * not read would fill the memory.
 */
export function respondToPings(socket: WebSocket): void {
  let unsent = 0;
  let latestUnansweredPing: Buffer | undefined;
  // Errors are ignored here: a failed write closes the socket, which notifies its owner.
  const onSent = (): void => {
    unsent -= 1;
    const data = latestUnansweredPing;
    latestUnansweredPing = undefined;
    if (data !== undefined) sendPong(data);
  };
  const sendPong = (data: Buffer): void => {
    if (socket.readyState !== socket.OPEN) return;
    if (unsent >= unsentPongsMax) return void (latestUnansweredPing = data);
    unsent += 1;
    return socket.pong(data, undefined, onSent);
  };
  socket.on('ping', sendPong);
}
