import { Socket } from 'node:net';
import { ClusterError } from '../../../../base/errors.ts';
import { createSerializer } from '../../../../base/time/serializer.ts';
import type { RegistryContext } from '../../api/registry-backend.ts';
import { awaitStore, resultUnknown, unavailable } from '../store-calls.ts';
import type { SqlQuery } from './dialects.ts';

/** One connection to a database, used by one task at a time. After any error, the next task gets a new connection. */
export class SqlConnection {
  readonly #context: RegistryContext;
  readonly #name: string;
  readonly #connect: (socket: Socket) => Promise<SqlQuery>;
  readonly #inOrder = createSerializer();
  #current: { readonly socket: Socket; readonly query: Promise<SqlQuery> } | undefined;
  #isClosed = false;

  constructor(context: RegistryContext, name: string, connect: (socket: Socket) => Promise<SqlQuery>) {
    this.#context = context;
    this.#name = name;
    this.#connect = connect;
  }

  /**
   * Runs a task that must not change keys, because a failure is reported as `unavailable`, which means that it had no
   * effect.
   */
  run<T>(task: (query: SqlQuery) => Promise<T>): Promise<T> {
    const { clock, timeoutMs } = this.#context;
    const deadline = clock.now() + timeoutMs;
    return this.#inOrder(async () => {
      if (this.#isClosed) throw new ClusterError('stopped', 'the node has stopped', { ran: false });
      if (clock.now() >= deadline) throw unavailable(this.#name, 'the call waited too long');
      if (this.#current?.socket.destroyed !== false) {
        const socket = new Socket();
        this.#current = { socket, query: this.#connect(socket) };
      }
      try {
        const query = await awaitStore(clock, timeoutMs, this.#current.query);
        return await task((sql, values) => awaitStore(clock, timeoutMs, query(sql, values)));
      } catch (error) {
        // Destroying the socket also cancels the statement and rolls back an open transaction.
        this.#current.socket.destroy();
        throw error instanceof ClusterError ? error : unavailable(this.#name, error);
      }
    });
  }

  /** Runs a task in a transaction. Rejects with `link-lost` if COMMIT fails, because its outcome is then unknown. */
  transaction<T>(task: (query: SqlQuery) => Promise<T>): Promise<T> {
    return this.run(async (query) => {
      await query('BEGIN');
      const result = await task(query);
      await query('COMMIT').catch((error: unknown) => {
        throw resultUnknown(this.#name, error);
      });
      return result;
    });
  }

  close(): void {
    this.#isClosed = true;
    this.#current?.socket.destroy();
  }
}
