import type { IncomingHttpHeaders } from 'node:http';
import type { Duplex } from 'node:stream';
import { WebSocket } from 'ws';
import { ByteReader, ByteWriter } from '../../base/bytes.ts';
import type { Clock } from '../../base/clock.ts';
import { ClusterError } from '../../base/errors.ts';
import type { Connection, ConnectionEnd, ConnectionHandlers } from './connections.ts';
import { createWebSocketUpgrade, type UpgradeExit } from './websocket-layer.ts';

/** The length prefix of an RSocket frame over TCP has three bytes. */
const frameBytesMax = 0xff_ffff;

/**
 * Opens a WebSocket to an RSocket server. The connection presents the same byte stream as one over TCP. Rejects with
 * `unavailable`.
 */
export function dialRsocketWebsocket(url: string, timeoutMs: number): Promise<Connection> {
  return new Promise((resolve, reject) => {
    const options = { handshakeTimeout: timeoutMs, maxPayload: frameBytesMax, perMessageDeflate: false };
    const socket = new WebSocket(url, options);
    // Use only the host in messages, because the URL may contain a password or a token.
    const { host } = new URL(url);
    socket.once('open', () => resolve(new FrameMessages(socket, host)));
    socket.once('error', (cause) => {
      reject(new ClusterError('unavailable', `no WebSocket to ${host}: ${cause.message}`, { cause }));
    });
  });
}

/** Accepts a WebSocket on a stream, and passes on a connection that presents the same byte stream as one over TCP. */
export type RsocketUpgrade = (stream: Duplex, remote: string, exit: UpgradeExit<Connection>) => void;

/** Creates the server's side of RSocket over WebSocket. It accepts every path. */
export function createRsocketUpgrade(clock: Clock, allowsBrowsers: boolean): RsocketUpgrade {
  const upgrade = createWebSocketUpgrade(clock, {
    protocols: [],
    path: undefined,
    allowsOrigin: (origin, headers) => allowsBrowsers || !isBrowser(origin, headers),
    originRefusal: 'a web page can connect only to a node with the option rsocketAccounts',
    frameBytesMax,
  });
  return (stream, remote, { pass, refuse }) =>
    upgrade(stream, { pass: (socket) => pass(new FrameMessages(socket, remote, stream)), refuse });
}

/**
 * Netty and other libraries send the server's own address as their origin. A page can do the same through DNS
 * rebinding, but it cannot change the user agent of a WebSocket.
 */
function isBrowser(origin: string, { host, 'user-agent': agent = '' }: IncomingHttpHeaders): boolean {
  return origin.replace(/^https?:\/\//, '') !== host || agent.startsWith('Mozilla/');
}

/**
 * Adapts a WebSocket to a byte stream. Over WebSocket, each frame is one message without a length prefix, so this class
 * strips the prefix on writes and adds it on reads.
 */
class FrameMessages implements Connection {
  readonly remote: string;
  readonly certificate = undefined;
  readonly #socket: WebSocket;
  /** The stream below an accepted WebSocket. */
  readonly #stream: Duplex | undefined;
  /** Frames that have not been delivered yet. A paused WebSocket still emits the messages that it has already read. */
  readonly #received = new ByteWriter();
  /** The start of a frame that has not been written completely yet. */
  readonly #incomplete = new ByteWriter();
  #handlers: ConnectionHandlers | undefined;
  #bufferedBytes = 0;
  #closeReason: ConnectionEnd | undefined;
  #isPaused = false;
  #isClosed = false;

  constructor(socket: WebSocket, remote: string, stream?: Duplex) {
    this.#stream = stream;
    this.remote = remote;
    this.#socket = socket;
    socket.pause();
    socket.on('error', () => (this.#closeReason ??= 'failed'));
  }

  get bufferedBytes(): number {
    return this.#bufferedBytes;
  }

  listen(handlers: ConnectionHandlers): void {
    this.#handlers = handlers;
    this.#socket.on('message', (frame: Buffer, isBinary) => {
      if (!isBinary) this.#refuseText();
      if (this.#closeReason !== undefined) return;
      this.#received.u24(frame.length);
      this.#received.bytes(frame);
      this.#deliver();
    });
    this.#socket.once('close', (code) => {
      this.#closeReason ??= code === closedWithoutHandshake ? 'reset' : 'ended';
      this.#isClosed = true;
      this.#deliver();
    });
    this.#socket.resume();
  }

  #refuseText(): void {
    this.#closeReason ??= 'failed';
    this.#socket.close(unsupportedData, 'RSocket frames must be binary messages');
    this.end();
  }

  /** Delivers the received frames, and then reports a close. Only a graceful close waits for a paused reader. */
  #deliver(): void {
    const handlers = this.#handlers;
    if (!this.#isPaused && this.#received.length > 0) handlers?.onBytes(this.#received.release(0));
    if (!this.#isClosed || (this.#closeReason === 'ended' && this.#received.length > 0)) return;
    this.#handlers = undefined;
    handlers?.onClosed(this.#closeReason ?? 'ended');
  }

  write(bytes: Uint8Array): void {
    if (this.#socket.readyState !== WebSocket.OPEN) return;
    this.#incomplete.bytes(bytes);
    const all = this.#incomplete.view();
    const reader = new ByteReader(all);
    let sentBytes = 0;
    this.#stream?.cork();
    // Send each complete frame. `reader.ok` becomes false at the first incomplete one, which stays buffered.
    for (let frame = reader.bytes(reader.u24()); reader.ok; frame = reader.bytes(reader.u24())) {
      this.#send(frame.slice());
      sentBytes = reader.offset;
    }
    this.#stream?.uncork();
    if (sentBytes === 0) return;
    const rest = all.slice(sentBytes);
    this.#incomplete.reset();
    this.#incomplete.bytes(rest);
  }

  pause(): void {
    this.#isPaused = true;
    this.#socket.pause();
  }

  resume(): void {
    if (!this.#isPaused) return;
    this.#isPaused = false;
    this.#socket.resume();
    // The caller must not get bytes inside its own call.
    void Promise.resolve().then(() => this.#deliver());
  }

  end(): void {
    this.#socket.close();
    // A server does not wait for the client's close frame, which `ws` would do for 30 seconds.
    this.#stream?.end();
  }

  destroy(): void {
    this.#closeReason ??= 'destroyed';
    this.#socket.terminate();
    this.resume();
  }

  #send(frame: Uint8Array): void {
    this.#bufferedBytes += frame.length;
    // A failed write closes the socket, which `onClosed` reports.
    this.#socket.send(frame, () => {
      this.#bufferedBytes -= frame.length;
      if (this.#bufferedBytes === 0) this.#handlers?.onDrain();
    });
  }
}

/** Close codes of RFC 6455, 7.4.1. */
const unsupportedData = 1003;
const closedWithoutHandshake = 1006;
