/** What keeps a WebSocket client from holding the event loop with frames that carry little or nothing. */
import type { Writable } from 'node:stream';
import type { WebSocket } from 'ws';
import { assert } from '../../base/assert.js';
import { readField } from '../../base/errors.js';
import type { ReadTimeSlice } from './read-time-slice.js';

/** A message may have this many fragments of any size. Beyond them, they must have `bytesLeast` on average. */
const freeFragments = 64;
const bytesLeast = 64;

/**
 * Parses the frames of a client within a time slice of the turn. Pings and empty frames never reach the reader of the messages, so its pauses do not slow them down.
 * It also closes a client that sends a message in very many tiny fragments. The package `ws` keeps an object for each, which costs far more than the bytes that
 * limits count, and its option `maxFragments` cannot tell them from the many large fragments of an honest client. It has no hook for either, so this wraps its receiver.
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
  return count > freeFragments && Number(readField(receiver, '_messageLength')) < count * bytesLeast;
}

const unsentPongsMax = 16;

/**
 * Answers pings for a socket without `autoPong`. While some answers are not sent yet, only the latest further ping gets one (RFC 6455, 5.5.3).
 * Otherwise each ping of six bytes would cost a write, and the answers to a client that does not read would fill the memory.
 */
export function answerPings(socket: WebSocket): void {
  let unsent = 0;
  let latest: Buffer | undefined;
  // A write that fails closes the socket, and its owner hears of that.
  const onSent = (): void => {
    unsent -= 1;
    const data = latest;
    latest = undefined;
    if (data !== undefined) answer(data);
  };
  const answer = (data: Buffer): void => {
    if (socket.readyState !== socket.OPEN) return;
    if (unsent >= unsentPongsMax) return void (latest = data);
    unsent += 1;
    return socket.pong(data, undefined, onSent);
  };
  socket.on('ping', answer);
}
