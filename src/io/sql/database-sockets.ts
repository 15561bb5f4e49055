import { Socket } from 'node:net';
import type { ConnectTls } from '../tls/tls-options.ts';
import type { DatabaseAddress } from './database-url.ts';

/** A database address whose certificate files have been loaded. */
export interface DatabaseLogin extends Omit<DatabaseAddress, 'tls' | 'unused'> {
  readonly tls: ConnectTls | false | undefined;
  /** Called if the request to cancel a statement fails. */
  readonly onCancelError?: (error: unknown) => void;
}

/**
 * The handle through which an owner aborts a connection. An unconnected `Socket` can serve as one. It is also destroyed
 * when the connection is lost.
 */
export interface ConnectionHandle {
  readonly destroyed: boolean;
  destroy(): unknown;
  once(event: 'close', listener: () => void): unknown;
}

/** Default ports, for URLs without a port. */
export const databasePorts = { mysql: 3306, postgresql: 5432 } as const;

/**
 * TLS options for `prefer` and `allow`. These modes also accept plaintext, so verifying the certificate would prove
 * nothing.
 */
export const uncheckedTls: ConnectTls = { rejectUnauthorized: false };

/** Idle timeout of the socket that sends a cancel request. */
const cancelIdleTimeoutMs = 2000;

/**
 * Manages the sockets of one connection to MySQL or PostgreSQL: one per login attempt, and one for a cancel request.
 * The owner of the connection sees only the `ConnectionHandle`.
 *
 * Destroying the handle cancels the running statement. A server does not notice a closed socket while a statement waits
 * for a lock, so without the cancel request each retry would leak a session.
 */
export class DatabaseSockets {
  readonly #handle: ConnectionHandle;
  readonly #login: DatabaseLogin;
  /** The `reject` function of each running statement. */
  readonly #running = new Set<(error: Error) => void>();
  #socket: Socket | undefined;
  #cancel: ((socket: Socket) => Promise<void>) | undefined;

  constructor(handle: ConnectionHandle, login: DatabaseLogin) {
    this.#handle = handle;
    this.#login = login;
    handle.once('close', () => void this.#close());
  }

  /**
   * Returns a new, unconnected socket, and destroys that of the previous attempt. Throws if the handle is destroyed.
   */
  nextSocket(): Socket {
    if (this.#handle.destroyed) throw closedError();
    this.#socket?.destroy();
    this.#socket = new Socket().setNoDelay().setKeepAlive(true, 30_000);
    return this.#socket;
  }

  /**
   * Records that the latest socket has logged in. `cancel` must use the new socket that it is given to cancel the
   * running statement.
   */
  onLoggedIn(cancel: (socket: Socket) => Promise<void>): void {
    this.#cancel = cancel;
    this.#socket?.once('close', () => this.#handle.destroy());
  }

  /** Runs a statement. Rejects as soon as the handle is closed. */
  run<Result>(statement: () => Promise<Result>): Promise<Result> {
    return new Promise((resolve, reject) => {
      if (this.#handle.destroyed) throw closedError();
      const result = statement();
      this.#running.add(reject);
      result.finally(() => this.#running.delete(reject)).then(resolve, reject);
    });
  }

  async #close(): Promise<void> {
    const socket = this.#socket;
    // If the connection was lost, let the driver report it, because it has the server's error message.
    if (socket === undefined || socket.destroyed) return;
    const cancel = this.#running.size > 0 ? this.#cancel : undefined;
    for (const reject of this.#running) reject(closedError());
    if (cancel !== undefined) {
      const cancelSocket = new Socket().setNoDelay().setTimeout(cancelIdleTimeoutMs);
      cancelSocket.on('timeout', () => cancelSocket.destroy(new Error(`no answer within ${cancelIdleTimeoutMs} ms`)));
      // Cancel before closing: PgBouncer forwards the request only while the client is still connected.
      await cancel(cancelSocket).catch((error: unknown) => this.#login.onCancelError?.(error));
      cancelSocket.destroy();
    }
    socket.destroy();
  }
}

export function closedError(): Error {
  return new Error('the connection was closed');
}
