import { WebSocket } from 'ws';
import { ByteReader, ByteWriter } from '../../base/bytes.js';
import { ClusterError } from '../../base/errors.js';
import type { Connection, ConnectionEnd, ConnectionHandlers } from './connections.js';

/** Size of the length prefix that each RSocket frame has over TCP. */
const lengthBytes = 3;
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

/**
 * Adapts a WebSocket to a byte stream. Over WebSocket, each frame is one message without a length prefix, so this class
 * strips the prefix on writes and adds it on reads.
 */
class FrameMessages implements Connection {
  readonly remote: string;
  readonly certificate = undefined;
  readonly #socket: WebSocket;
  /** The start of a frame that has not been written completely yet. */
  readonly #incomplete = new ByteWriter();
  #handlers: ConnectionHandlers | undefined;
  #bufferedBytes = 0;
  #closeReason: ConnectionEnd | undefined;

  constructor(socket: WebSocket, remote: string) {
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
    this.#socket.on('message', (frame: Buffer) => {
      const writer = new ByteWriter(lengthBytes + frame.length);
      writer.u24(frame.length);
      writer.bytes(frame);
      handlers.onBytes(writer.view());
    });
    this.#socket.once('close', (code) => {
      this.#handlers = undefined;
      handlers.onClosed(this.#closeReason ?? (code === closedWithoutHandshake ? 'reset' : 'ended'));
    });
    this.#socket.resume();
  }

  write(bytes: Uint8Array): void {
    if (this.#socket.readyState !== WebSocket.OPEN) return;
    this.#incomplete.bytes(bytes);
    const all = this.#incomplete.view();
    const reader = new ByteReader(all);
    let sentBytes = 0;
    // Send each complete frame. `reader.ok` becomes false at the first incomplete one, which stays buffered.
    for (let frame = reader.bytes(reader.u24()); reader.ok; frame = reader.bytes(reader.u24())) {
      this.#send(frame.slice());
      sentBytes = reader.offset;
    }
    if (sentBytes === 0) return;
    const rest = all.slice(sentBytes);
    this.#incomplete.reset();
    this.#incomplete.bytes(rest);
  }

  pause(): void {
    this.#socket.pause();
  }

  resume(): void {
    this.#socket.resume();
  }

  end(): void {
    this.#socket.close();
  }

  destroy(): void {
    this.#closeReason ??= 'destroyed';
    this.#socket.terminate();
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

/** Close code of an abnormal closure (RFC 6455, 7.4.1). */
const closedWithoutHandshake = 1006;
