import type { Clock } from '../../base/clock.ts';
import { errorText } from '../../base/errors.ts';
import type { Logger } from '../../base/logger.ts';
import { WarningLog } from '../../base/warning-log.ts';
import { connectionToDuplex } from './connection-duplex.ts';
import type {
  Connection,
  ConnectionEnd,
  ConnectionHandlers,
  InnerConnection,
  PeerCertificate,
  ReleasedSocket,
} from './connections.ts';
import type { RsocketUpgrade } from './rsocket-websocket.ts';

export interface WebSocketDetectorOptions {
  /** Bytes of WebSocket data that are read before the client is authenticated. The rest waits in the socket. */
  readonly unauthenticatedBytesMax: number;
  /** Whether web pages may connect. */
  readonly allowsBrowsers: boolean;
}

/**
 * The first byte of `GET`. RSocket over TCP begins with the length of SETUP, which this byte would put above 4 MiB. No
 * such frame is accepted, so one byte distinguishes the two.
 */
const upgradeFirstByte = 0x47;
/** Node.js rejects an HTTP request with longer headers. */
const upgradeBytesMax = 16_384;

/**
 * Lets one port serve RSocket over both TCP and WebSocket. The returned function wraps an accepted connection in one
 * that presents either as the byte stream of RSocket over TCP. The WebSocket code is loaded for its first client.
 */
export function createWebSocketDetector(
  { clock, logger }: { readonly clock: Clock; readonly logger: Logger },
  { unauthenticatedBytesMax, allowsBrowsers }: WebSocketDetectorOptions,
): (connection: Connection) => InnerConnection {
  const log = new WarningLog(clock, logger);
  let loading: Promise<RsocketUpgrade> | undefined;
  const upgrade: Upgrade = (connection, onOpen) => {
    const stream = connectionToDuplex(connection);
    loading ??= import('./rsocket-websocket.ts').then((module) => module.createRsocketUpgrade(clock, allowsBrowsers));
    const refuse = (reason: string): void => {
      log.warn('the WebSocket of an RSocket client was refused', 'websocket', { remote: connection.remote, reason });
      stream.destroy();
    };
    void loading
      .then((accept) => (stream.destroyed ? undefined : accept(stream, connection.remote, { pass: onOpen, refuse })))
      .catch((error: unknown) => refuse(errorText(error)));
  };
  return (connection) => new DetectingConnection(connection, upgrade, upgradeBytesMax + unauthenticatedBytesMax);
}

/** Runs the WebSocket handshake on a connection. On failure it closes the connection, and does not call `onOpen`. */
type Upgrade = (connection: Connection, onOpen: (frames: Connection) => void) => void;

/**
 * An accepted connection whose transport is known only after its first byte. It exists from the moment of the accept,
 * so its owner's limits and deadline for unauthenticated connections also cover the WebSocket handshake.
 */
class DetectingConnection implements InnerConnection {
  readonly remote: string;
  readonly certificate: PeerCertificate | undefined;
  readonly #socket: InnerConnection;
  readonly #upgrade: Upgrade;
  readonly #unauthenticatedBytesMax: number;
  /** The connection that carries the RSocket frames: `#socket`, or the WebSocket once its handshake has ended. */
  #frames: Connection;
  /** The bytes below the WebSocket. Set when the first byte has announced one. */
  #gate: GatedConnection | undefined;

  constructor(socket: InnerConnection, upgrade: Upgrade, unauthenticatedBytesMax: number) {
    this.remote = socket.remote;
    this.certificate = socket.certificate;
    this.#socket = socket;
    this.#frames = socket;
    this.#upgrade = upgrade;
    this.#unauthenticatedBytesMax = unauthenticatedBytesMax;
  }

  get isWebSocket(): boolean {
    return this.#gate !== undefined;
  }

  get wasClosedByPeer(): boolean {
    return this.#socket.wasClosedByPeer === true;
  }

  get sharesProcessor(): boolean {
    return this.#socket.sharesProcessor === true;
  }

  get bufferedBytes(): number {
    return this.#frames.bufferedBytes;
  }

  listen(handlers: ConnectionHandlers): void {
    let receiver: ConnectionHandlers | undefined;
    this.#socket.listen({
      onBytes: (bytes) => {
        if (bytes.length === 0) return;
        receiver ??= bytes[0] === upgradeFirstByte ? this.#beginUpgrade(handlers) : handlers;
        receiver.onBytes(bytes);
      },
      onDrain: () => receiver?.onDrain(),
      onClosed: (reason) => {
        this.#gate?.onClosed(reason);
        // An open WebSocket reports the end itself, after its last message.
        if (this.#frames === this.#socket) handlers.onClosed(reason);
      },
    });
  }

  /** Returns the receiver of the socket's bytes. */
  #beginUpgrade(handlers: ConnectionHandlers): ConnectionHandlers {
    const gate = new GatedConnection(this.#socket, this.#unauthenticatedBytesMax);
    this.#gate = gate;
    this.#upgrade(gate, (frames) => {
      if (gate.isClosed) return frames.destroy();
      this.#frames = frames;
      return frames.listen(handlers);
    });
    return gate;
  }

  releaseSocket(): ReleasedSocket | undefined {
    return this.#socket.releaseSocket?.();
  }

  onAuthenticated(): void {
    this.#gate?.removeLimit();
  }

  write(bytes: Uint8Array): void {
    this.#frames.write(bytes);
  }

  pause(): void {
    this.#frames.pause();
  }

  resume(): void {
    this.#frames.resume();
  }

  reserveReadTime(): void {
    this.#socket.reserveReadTime?.();
  }

  end(): void {
    this.#frames.end();
  }

  destroy(): void {
    this.#frames.destroy();
  }
}

/**
 * Passes on the bytes of a socket, and pauses it at a limit. A WebSocket message is delivered only when it is complete,
 * so without the limit each unauthenticated client could make this node buffer 16 MiB.
 */
class GatedConnection implements Connection, ConnectionHandlers {
  readonly remote: string;
  readonly certificate = undefined;
  isClosed = false;
  readonly #socket: Connection;
  #handlers: ConnectionHandlers | undefined;
  #remainingBytes: number;
  /** True while the reader has paused this connection. */
  #isPaused = false;

  constructor(socket: Connection, bytesMax: number) {
    this.remote = socket.remote;
    this.#socket = socket;
    this.#remainingBytes = bytesMax;
  }

  get bufferedBytes(): number {
    return this.#socket.bufferedBytes;
  }

  removeLimit(): void {
    this.#remainingBytes = Number.POSITIVE_INFINITY;
    if (!this.#isPaused) this.#socket.resume();
  }

  listen(handlers: ConnectionHandlers): void {
    this.#handlers = handlers;
  }

  write(bytes: Uint8Array): void {
    this.#socket.write(bytes);
  }

  pause(): void {
    this.#isPaused = true;
    this.#socket.pause();
  }

  resume(): void {
    this.#isPaused = false;
    if (this.#remainingBytes > 0) this.#socket.resume();
  }

  end(): void {
    this.#socket.end();
  }

  destroy(): void {
    this.#socket.destroy();
  }

  onBytes(bytes: Uint8Array): void {
    this.#remainingBytes -= bytes.length;
    if (this.#remainingBytes <= 0) this.#socket.pause();
    this.#handlers?.onBytes(bytes);
  }

  onDrain(): void {
    this.#handlers?.onDrain();
  }

  onClosed(reason: ConnectionEnd): void {
    this.isClosed = true;
    this.#handlers?.onClosed(reason);
  }
}
