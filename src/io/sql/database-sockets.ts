import { Socket } from 'node:net';
import type { ConnectTls } from '../tls/tls-options.js';
import type { DatabaseAddress } from './database-url.js';

/** An address whose certificates are read. */
export interface DatabaseLogin extends Omit<DatabaseAddress, 'tls' | 'unused'> {
  readonly tls: ConnectTls | false | undefined;
  /** Gets the reason if the server could not be asked to cancel a statement. */
  readonly onCancelError?: (error: unknown) => void;
}

/** What the owner of a connection holds, such as a `Socket` that it never connects. It is also destroyed when the connection is lost. */
export interface ConnectionHandle {
  readonly destroyed: boolean;
  destroy(): unknown;
  once(event: 'close', listener: () => void): unknown;
}

/** The ports of addresses that name none. */
export const databasePorts = { mysql: 3306, postgresql: 5432 } as const;

/** TLS for `prefer` and `allow`. A server may also go without, so a check would prove nothing. */
export const uncheckedTls: ConnectTls = { rejectUnauthorized: false };

/** A request to cancel ends when the server is silent for this time. */
const cancelSilenceMs = 2000;

/**
 * The sockets behind one handle: one for each attempt to log in, and one to cancel. A server does not notice a closed socket while a
 * statement waits for a lock. So without a request to cancel, each attempt of a client would leave one more session behind.
 */
export class DatabaseSockets {
  readonly #handle: ConnectionHandle;
  readonly #login: DatabaseLogin;
  /** Rejects each statement that runs. */
  readonly #running = new Set<(error: Error) => void>();
  #socket: Socket | undefined;
  #cancel: ((socket: Socket) => Promise<void>) | undefined;

  constructor(handle: ConnectionHandle, login: DatabaseLogin) {
    this.#handle = handle;
    this.#login = login;
    handle.once('close', () => void this.#close());
  }

  /** Gives a socket that is not connected yet, and ends that of the attempt before. Throws if the handle is destroyed. */
  nextSocket(): Socket {
    if (this.#handle.destroyed) throw closedError();
    this.#socket?.destroy();
    this.#socket = new Socket().setNoDelay().setKeepAlive(true, 30_000);
    return this.#socket;
  }

  /** The last socket has logged in. `cancel` gets a new socket, and asks the server to end the statement that runs. */
  opened(cancel: (socket: Socket) => Promise<void>): void {
    this.#cancel = cancel;
    this.#socket?.once('close', () => this.#handle.destroy());
  }

  /** Runs a statement. Rejects as soon as the handle is closed. */
  run<Result>(statement: () => Promise<Result>): Promise<Result> {
    return new Promise((resolve, reject) => {
      if (this.#handle.destroyed) throw closedError();
      const answer = statement();
      this.#running.add(reject);
      answer.finally(() => this.#running.delete(reject)).then(resolve, reject);
    });
  }

  async #close(): Promise<void> {
    const socket = this.#socket;
    // The driver reports a lost connection, with the words of the server.
    if (socket === undefined || socket.destroyed) return;
    const cancel = this.#running.size > 0 ? this.#cancel : undefined;
    for (const reject of this.#running) reject(closedError());
    if (cancel !== undefined) {
      const other = new Socket().setNoDelay().setTimeout(cancelSilenceMs);
      other.on('timeout', () => other.destroy(new Error(`no answer within ${cancelSilenceMs} ms`)));
      // PgBouncer passes the request on only while the client is still connected.
      await cancel(other).catch((error: unknown) => this.#login.onCancelError?.(error));
      other.destroy();
    }
    socket.destroy();
  }
}

/** The error of a call on a connection that has ended. */
export function closedError(): Error {
  return new Error('the connection was closed');
}
