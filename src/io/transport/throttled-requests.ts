import type { IncomingMessage, Server, ServerResponse } from 'node:http';
import type { Duplex } from 'node:stream';
import { Server as TlsServer } from 'node:tls';
import { assert } from '../../base/assert.ts';
import type { Clock } from '../../base/clock.ts';
import { readField } from '../../base/errors.ts';
import { TurnBudget } from '../../base/time/turn-budget.ts';
import { ReadThrottle } from './read-throttle.ts';

/** Parsing budget per event loop turn, in lines. A header is one line, and a chunk of a chunked body is two. */
const linesPerTurn = 2048;
/** Maximum number of lines passed to the parser in one call. */
const linesPerPortion = 256;
/** Fixed cost in lines of each parser call, because the call may complete the headers of a request. */
const requestLines = 24;
const lineFeed = 10;

/**
 * Spreads the parsing of requests and body chunks of all connections of an HTTP server over event loop turns. By
 * default Node.js parses everything that has arrived, which can be thousands of requests per connection, and continues
 * even after the connection is closed.
 *
 * A connection with more than `pendingRequestsMax` pending requests is not read until a response has been sent. Call
 * this before the first connection.
 */
export function throttleRequests(server: Server, clock: Clock, pendingRequestsMax: number): void {
  const budget = new TurnBudget(clock, linesPerTurn);
  const reads = new ReadThrottle(clock);
  const feeds = new WeakMap<Duplex, ParserFeed>();
  server.on(server instanceof TlsServer ? 'secureConnection' : 'connection', (stream: Duplex) => {
    feeds.set(stream, new ParserFeed(stream, budget, reads, pendingRequestsMax));
  });
  server.prependListener('request', (request, response) => feeds.get(request.socket)?.onRequest(request, response));
}

/**
 * Sits between a connection and its HTTP parser. Bytes that cannot be parsed yet are put back into the paused stream,
 * which applies backpressure and preserves order.
 */
class ParserFeed {
  readonly #stream: Duplex;
  readonly #budget: TurnBudget;
  readonly #readThrottle: ReadThrottle;
  readonly #pendingRequestsMax: number;
  readonly #parse: (bytes: Buffer) => void;
  /**
   * - `reading`: bytes are parsed as they arrive.
   * - `waitsForTurn`: the parsing budget is used up, and the connection is queued for a later turn.
   * - `hasTurn`: that turn has come, and the budget was already charged for the next parser call.
   * - `waitsForAnswer`: too many requests are pending, so parsing waits for a response to finish.
   */
  #state: 'reading' | 'waitsForTurn' | 'hasTurn' | 'waitsForAnswer' = 'reading';
  /** Number of requests whose response has not finished. */
  #pendingRequests = 0;
  /** Remaining bytes of a body with a known length. They are not charged to the budget. */
  #bodyBytes = 0;

  constructor(stream: Duplex, budget: TurnBudget, reads: ReadThrottle, pendingRequestsMax: number) {
    this.#stream = stream;
    this.#budget = budget;
    this.#readThrottle = reads;
    this.#pendingRequestsMax = pendingRequestsMax;
    // The HTTP server has just added its `data` listener, which feeds the parser. Replace it, and call it from here.
    const parse = stream.listeners('data').at(-1);
    assert(parse !== undefined, 'the HTTP server reads its new connection');
    this.#parse = (bytes) => {
      Reflect.apply(parse, stream, [bytes]);
    };
    // Adding a `data` listener also disables the fast path from the socket directly to the parser.
    stream.removeAllListeners('data').on('data', this.#onBytes).on('close', this.#detach);
    reads.add(stream);
  }

  onRequest(request: IncomingMessage, response: ServerResponse): void {
    this.#pendingRequests += 1;
    this.#bodyBytes = Number(request.headers['content-length'] ?? 0);
    response.on('finish', this.#onResponseFinished);
  }

  readonly #onBytes = (bytes: Buffer): void => {
    const stream = this.#stream;
    let rest = bytes;
    // Once the writable side has ended, no response can be sent, so further requests are not parsed.
    while (rest.length > 0 && !stream.destroyed && !stream.writableEnded) {
      const length = this.#takePortion(rest);
      if (length === 0) return stream.pause().unshift(rest);
      this.#parse(rest.subarray(0, length));
      rest = rest.subarray(length);
      // Node.js removes the parser from the socket when a request upgrades it, for example to a WebSocket.
      const isUpgraded = readField(stream, 'parser') === null;
      if (isUpgraded) this.#detach();
      if (isUpgraded || stream.isPaused()) return rest.length > 0 ? stream.unshift(rest) : undefined;
    }
    return undefined;
  };

  /**
   * Returns the number of bytes that may be parsed now. If that is 0, the stream is resumed when parsing may continue.
   */
  #takePortion(bytes: Buffer): number {
    if (this.#state === 'waitsForTurn') return 0;
    if (this.#bodyBytes > 0) {
      const length = Math.min(this.#bodyBytes, bytes.length);
      this.#bodyBytes -= length;
      return length;
    }
    if (this.#pendingRequests > this.#pendingRequestsMax) {
      this.#state = 'waitsForAnswer';
      return 0;
    }
    const { length, lines } = findPortion(bytes);
    const mayParse = this.#state === 'hasTurn' || this.#budget.take(lines + requestLines);
    this.#state = mayParse ? 'reading' : 'waitsForTurn';
    if (mayParse) return length;
    void this.#budget.runLater(lines + requestLines, this.#onTurn);
    this.#readThrottle.onWaiting();
    return 0;
  }

  readonly #detach = (): void => {
    this.#stream.off('data', this.#onBytes).off('close', this.#detach);
    this.#readThrottle.delete(this.#stream);
  };

  readonly #onTurn = (): void => {
    this.#state = 'hasTurn';
    this.#stream.resume();
  };

  readonly #onResponseFinished = (): void => {
    this.#pendingRequests -= 1;
    if (this.#state !== 'waitsForAnswer') return;
    this.#state = 'reading';
    this.#stream.resume();
  };
}

/**
 * Finds the portion of the bytes for the next parser call. It ends at an empty line at the latest, so it contains at
 * most one request, and nothing of that request's body or of the protocol after an upgrade.
 */
function findPortion(bytes: Buffer): { readonly length: number; readonly lines: number } {
  let length = 0;
  for (let lines = 1; lines <= linesPerPortion; lines += 1) {
    const end = bytes.indexOf(lineFeed, length);
    if (end < 0) return { length: bytes.length, lines };
    // An empty line: at most a CR precedes the LF.
    if (end - length <= 1) return { length: end + 1, lines };
    length = end + 1;
  }
  return { length, lines: linesPerPortion };
}
