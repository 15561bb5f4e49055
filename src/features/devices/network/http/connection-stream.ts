import { Duplex } from 'node:stream';
import type { Connection } from '../../../../io/transport/connections.ts';
import type { ComponentContext } from '../clients/component-context.ts';
import { IdleTimer } from '../clients/idle-timer.ts';
import type { UnauthenticatedConnection } from '../../../../io/transport/unauthenticated-limit.ts';

/** Wraps a connection as a Node.js stream, so that `node:http` and `ws` also run on the simulated network. */
export class ConnectionStream extends Duplex {
  readonly connection: Connection;
  /**
   * Counts the connection against the listener's limit on unauthenticated connections. The HTTP or WebSocket service
   * calls `leave` on it after a login.
   */
  readonly unauthenticated: UnauthenticatedConnection;
  /** Ends the connection of a client that is too slow. */
  readonly deadline: IdleTimer;
  /** The number of requests that have no response yet. */
  pendingRequests = 0;
  /** The node has closed the connection, and serves no further requests that were received on it. */
  isRejected = false;
  #onDrain: (() => void) | undefined;

  constructor(context: ComponentContext, connection: Connection, unauthenticated: UnauthenticatedConnection) {
    super({ allowHalfOpen: false, decodeStrings: true });
    this.connection = connection;
    this.unauthenticated = unauthenticated;
    this.deadline = new IdleTimer(context.clock, () => {
      if (this.pendingRequests > 0) {
        context.reportRefusal('timedOut', connection.remote, 'a request was not complete in time');
      }
      this.destroy();
    });
    this.deadline.reset(context.settings.firstMessageMs);
    connection.listen({
      onBytes: (bytes) => {
        unauthenticated.addReceivedBytes(bytes.length);
        if (!this.destroyed && !this.push(Buffer.from(bytes))) connection.pause();
      },
      onDrain: () => this.#drain(),
      onClosed: (end) => {
        unauthenticated.leave();
        if (end === 'ended') this.push(null);
        else this.destroy();
        this.#drain();
      },
    });
    // After a WebSocket upgrade, `node:http` removes its error listener, and an unhandled `error` event would crash the
    // process. The error needs no report, because the `close` event follows.
    this.on('error', () => this.destroy());
  }

  override _read(): void {
    this.connection.resume();
  }

  override _writev(chunks: readonly { readonly chunk: Buffer }[], done: () => void): void {
    this.connection.write(Buffer.concat(chunks.map(({ chunk }) => chunk)));
    if (this.connection.bufferedBytes === 0) done();
    else this.#onDrain = done;
  }

  override _final(done: () => void): void {
    this.connection.end();
    done();
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    this.deadline.stop();
    this.connection.resume();
    this.connection.end();
    done(error);
  }

  #drain(): void {
    const done = this.#onDrain;
    this.#onDrain = undefined;
    done?.();
  }
}
