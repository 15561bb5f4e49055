import type { IncomingMessage, Server, ServerResponse } from 'node:http';
import type { Duplex } from 'node:stream';
import { Server as TlsServer } from 'node:tls';
import { assert } from '../../base/assert.js';
import type { Clock } from '../../base/clock.js';
import { readField } from '../../base/errors.js';
import { TurnBudget } from '../../base/time/turn-budget.js';
import { CrowdedReads } from './crowded-reads.js';

/** Work is counted in lines. A header is one, and a chunk of a body is two. */
const linesPerTurn = 2048;
const linesPerPiece = 256;
/** What a piece costs besides its lines, because it may end the headers of a request. */
const requestLines = 24;
const lineFeed = 10;

/**
 * Spreads the requests and chunks of all connections of an HTTP server over turns of the event loop. Node.js alone parses all that has arrived,
 * which can be thousands of requests for each connection, and goes on after the connection is closed.
 * A connection with more than `openMax` unanswered requests is not read until an answer has left. Call it before the first connection.
 */
export function throttleRequests(server: Server, clock: Clock, openMax: number): void {
  const budget = new TurnBudget(clock, linesPerTurn);
  const reads = new CrowdedReads(clock);
  const feeds = new WeakMap<Duplex, ParserFeed>();
  server.on(server instanceof TlsServer ? 'secureConnection' : 'connection', (stream: Duplex) => {
    feeds.set(stream, new ParserFeed(stream, budget, reads, openMax));
  });
  server.prependListener('request', (request, response) => feeds.get(request.socket)?.onRequest(request, response));
}

/** Stands between a connection and its parser. Bytes that must wait go back into the stream, so the sender is slowed down and no order changes. */
class ParserFeed {
  readonly #stream: Duplex;
  readonly #budget: TurnBudget;
  readonly #reads: CrowdedReads;
  readonly #openMax: number;
  readonly #parse: (bytes: Buffer) => void;
  #state: 'reading' | 'waitsForTurn' | 'hasTurn' | 'waitsForAnswer' = 'reading';
  #open = 0;
  /** The rest of a body with a known length. Its lines cost nothing. */
  #bodyBytes = 0;

  constructor(stream: Duplex, budget: TurnBudget, reads: CrowdedReads, openMax: number) {
    this.#stream = stream;
    this.#budget = budget;
    this.#reads = reads;
    this.#openMax = openMax;
    const parse = stream.listeners('data').at(-1);
    assert(parse !== undefined, 'the HTTP server reads its new connection');
    this.#parse = (bytes) => void Reflect.apply(parse, stream, [bytes]);
    // A new listener also ends the direct way from the socket to the parser.
    stream.removeAllListeners('data').on('data', this.#onBytes).on('close', this.#leave);
    reads.add(stream);
  }

  onRequest(request: IncomingMessage, response: ServerResponse): void {
    this.#open += 1;
    this.#bodyBytes = Number(request.headers['content-length'] ?? 0);
    response.on('finish', this.#onAnswered);
  }

  readonly #onBytes = (bytes: Buffer): void => {
    const stream = this.#stream;
    let rest = bytes;
    // No answer can follow the last one, so further requests are not parsed.
    while (rest.length > 0 && !stream.destroyed && !stream.writableEnded) {
      const length = this.#takePiece(rest);
      if (length === 0) return stream.pause().unshift(rest);
      this.#parse(rest.subarray(0, length));
      rest = rest.subarray(length);
      const isUpgraded = readField(stream, 'parser') === null;
      if (isUpgraded) this.#leave();
      if (isUpgraded || stream.isPaused()) return rest.length > 0 ? stream.unshift(rest) : undefined;
    }
    return undefined;
  };

  /** The number of bytes that may be parsed now. After 0, the stream is resumed when more may. */
  #takePiece(bytes: Buffer): number {
    if (this.#state === 'waitsForTurn') return 0;
    if (this.#bodyBytes > 0) {
      const length = Math.min(this.#bodyBytes, bytes.length);
      this.#bodyBytes -= length;
      return length;
    }
    if (this.#open > this.#openMax) {
      this.#state = 'waitsForAnswer';
      return 0;
    }
    const { length, lines } = findPiece(bytes);
    const mayParse = this.#state === 'hasTurn' || this.#budget.take(lines + requestLines);
    this.#state = mayParse ? 'reading' : 'waitsForTurn';
    if (mayParse) return length;
    void this.#budget.runLater(lines + requestLines, this.#onTurn);
    this.#reads.onWaiting();
    return 0;
  }

  readonly #leave = (): void => {
    this.#stream.off('data', this.#onBytes).off('close', this.#leave);
    this.#reads.delete(this.#stream);
  };

  readonly #onTurn = (): void => {
    this.#state = 'hasTurn';
    this.#stream.resume();
  };

  readonly #onAnswered = (): void => {
    this.#open -= 1;
    if (this.#state !== 'waitsForAnswer') return;
    this.#state = 'reading';
    this.#stream.resume();
  };
}

/** A piece ends at an empty line, so it has at most one request, and nothing of its body or of the protocol after an upgrade. */
function findPiece(bytes: Buffer): { readonly length: number; readonly lines: number } {
  let length = 0;
  for (let lines = 1; lines <= linesPerPiece; lines += 1) {
    const end = bytes.indexOf(lineFeed, length);
    if (end < 0) return { length: bytes.length, lines };
    if (end - length <= 1) return { length: end + 1, lines };
    length = end + 1;
  }
  return { length, lines: linesPerPiece };
}
