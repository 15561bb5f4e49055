import { Socket } from 'node:net';
import { after, type CancelTimer, type Clock } from '../../base/clock.ts';
import { ClusterError } from '../../base/errors.ts';
import { within } from '../../base/time/waiting.ts';
import type { ConnectionHandle } from './database-sockets.ts';

/** An open connection of a pool. */
export interface PooledConnection {
  /** Resolves with the rows, as objects. */
  run(sql: string, values: readonly string[]): Promise<readonly unknown[]>;
  end(): Promise<void>;
}

export interface PoolOptions {
  readonly clock: Clock;
  /** Timeout of a whole call, including the wait for a connection, the login and the statement. */
  readonly timeoutMs: number;
  readonly connectionsMax: number;
  readonly connect: (handle: ConnectionHandle) => Promise<PooledConnection>;
}

interface PoolEntry {
  readonly handle: ConnectionHandle;
  readonly connection: Promise<PooledConnection>;
  cancelIdleTimer?: CancelTimer;
}

const waitingMax = 10_000;
const idleMs = 10_000;

/**
 * A pool that opens connections on demand. The drivers' own pools are not used, because they would still run a
 * statement after its caller has timed out.
 */
export class DatabasePool {
  readonly #options: PoolOptions;
  readonly #busy = new Set<PoolEntry>();
  readonly #idle: PoolEntry[] = [];
  /**
   * The calls that wait for a connection, oldest first. Each receives its connection, or `undefined` if the pool is
   * closed.
   */
  readonly #waiting = new Set<(entry: PoolEntry | undefined) => void>();
  #isClosed = false;

  constructor(options: PoolOptions) {
    this.#options = options;
  }

  /**
   * Runs a statement. On timeout, cancels it and rejects with `deadline-exceeded`. Rejects with `unavailable` if too
   * many calls are queued.
   */
  async run(sql: string, values: readonly string[]): Promise<readonly unknown[]> {
    if (this.#waiting.size >= waitingMax) throw new ClusterError('unavailable', 'too many calls wait for the database');
    let entry: PoolEntry | undefined;
    let assign = (_entry: PoolEntry | undefined): void => undefined;
    const rows = new Promise<PooledConnection>((resolve, reject) => {
      assign = (assigned) => {
        entry = assigned;
        if (assigned === undefined) reject(new ClusterError('stopped', 'the connections to the database are closed'));
        else resolve(assigned.connection);
      };
    }).then((connection) => connection.run(sql, values));
    this.#waiting.add(assign);
    this.#assignConnections();
    try {
      return await within(this.#options.clock, this.#options.timeoutMs, rows, 'the database gave no answer');
    } catch (error) {
      entry?.handle.destroy();
      throw error;
    } finally {
      this.#waiting.delete(assign);
      if (entry !== undefined) this.#release(entry);
    }
  }

  /** Closes all connections, cancelling the running statements. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#assignConnections();
    for (const { handle } of this.#busy) handle.destroy();
    await Promise.all(this.#idle.splice(0).map((entry) => this.#end(entry)));
  }

  #assignConnections(): void {
    for (const assign of this.#waiting) {
      if (!this.#isClosed && this.#busy.size >= this.#options.connectionsMax) return;
      this.#waiting.delete(assign);
      assign(this.#isClosed ? undefined : this.#acquire());
    }
  }

  #acquire(): PoolEntry {
    let entry = this.#idle.pop();
    entry?.cancelIdleTimer?.();
    if (entry?.handle.destroyed !== false) {
      // The socket is never connected. It is only a handle: destroying it aborts the connection that `connect` opens.
      const handle = new Socket();
      entry = { handle, connection: this.#options.connect(handle) };
    }
    this.#busy.add(entry);
    return entry;
  }

  #release(entry: PoolEntry): void {
    this.#busy.delete(entry);
    if (!entry.handle.destroyed) {
      const { clock } = this.#options;
      this.#idle.push(entry);
      entry.cancelIdleTimer = clock.setTimer(after(clock.now(), idleMs), () => {
        this.#idle.splice(this.#idle.indexOf(entry), 1);
        void this.#end(entry);
      });
    }
    this.#assignConnections();
  }

  /**
   * Closes a connection gracefully, because servers log abrupt disconnects. If that fails, the connection is just
   * destroyed.
   */
  async #end({ handle, connection, cancelIdleTimer }: PoolEntry): Promise<void> {
    cancelIdleTimer?.();
    const { clock, timeoutMs } = this.#options;
    if (!handle.destroyed) {
      const opened = await connection;
      await Promise.allSettled([within(clock, timeoutMs, opened.end())]);
    }
    handle.destroy();
  }
}
