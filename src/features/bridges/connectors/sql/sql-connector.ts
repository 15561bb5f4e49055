import { Socket } from 'node:net';
import { ClusterError, errorText } from '../../../../base/errors.ts';
import type {
  BridgeConnector,
  BridgeContext,
  BridgeEnd,
  BridgeFailure,
  BridgeMessage,
  BridgeServer,
} from '../../api/bridge.ts';
import { requireNoSubscriptions, requireOneHost, forwardOf } from '../clients.ts';
import { groupBy, BatchOutcome } from '../outcome.ts';
import type { Database, Dialect } from './database.ts';
import { loadMysql } from './mysql.ts';
import { loadPostgresql } from './postgresql.ts';
import { RefusedKeys } from './refused-keys.ts';
import { readRowMappings, type RowMapping } from './row-mapping.ts';
import { serverToLogin } from './server-login.ts';
import { SqlTable } from './sql-table.ts';
import type { Logger } from '../../../../base/logger.ts';

/** Writes rows to PostgreSQL or TimescaleDB. */
export const postgresqlConnector: BridgeEnd = createSqlConnector(loadPostgresql);

/** Writes rows to MySQL or MariaDB. */
export const mysqlConnector: BridgeEnd = createSqlConnector(loadMysql);

/**
 * Creates the bridge connector for a database. Each forward (an item of the bridge file that selects events) inserts
 * its messages into one table. If the database rejects a statement, `BatchOutcome` bisects its messages to find the bad
 * ones. One forward with the field `history` also makes its table readable as device history.
 */
function createSqlConnector(load: () => Promise<Dialect>): BridgeEnd {
  return {
    async configure(plan) {
      requireOneHost(plan);
      requireNoSubscriptions(plan);
      for (const url of plan.urls) {
        if (!/:\/\/[^/?]+\/[^?]/.test(url)) {
          throw plan.settings.fault('server', `add the database, as in ${plan.type}://db/plant`);
        }
      }
      const mappings = readRowMappings(plan.forwards);
      const dialect = await load();
      const refusedKeys = new RefusedKeys();
      const connect: BridgeConnector['connect'] = async (server, context) => {
        const { database, tables } = await open(dialect, mappings, server, context);
        let isWriting = false;
        return {
          send: async (batch) => {
            isWriting = true;
            return refusedKeys.classify(batch, await write(tables, batch, context).finally(() => (isWriting = false)));
          },
          // During a write, the driver's `close` would drop its socket and leave the statement waiting at the server.
          // The `cancel` that follows ends both.
          close: () => (isWriting ? Promise.resolve() : database.close()),
        };
      };
      const test: BridgeConnector['test'] = (server, context) => testTables(dialect, mappings, server, context);
      const [mapping, secondMapping] = mappings.filter(({ history }) => history !== undefined);
      if (secondMapping !== undefined) throw plan.settings.fault('forwards', 'give history in one forward only');
      if (mapping?.history === undefined) return { connect, test };
      const columns = mapping.history;
      return {
        connect,
        test,
        async history(server, cancel) {
          // A read creates no table. A broken connection is reported by the query.
          const readOnlyMappings = [{ ...mapping, plan: undefined }];
          const { database, tables } = await open(dialect, readOnlyMappings, server, {
            cancel,
            onLost: () => undefined,
          });
          return async function* read(device, range) {
            for (const table of tables) yield* table.history(columns, device, range);
            await database.close();
          };
        },
      };
    },
  };
}

async function open(
  dialect: Dialect,
  mappings: readonly RowMapping[],
  server: BridgeServer,
  context: Pick<BridgeContext, 'cancel' | 'onLost' | 'onWait'> & { readonly logger?: Logger },
): Promise<{ database: Database; tables: SqlTable[] }> {
  const login = await serverToLogin(server, dialect.defaultPort, context.logger);
  const socket = new Socket().setNoDelay().setKeepAlive(true, 30_000);
  try {
    const connecting = dialect.connect(login, socket, context.onLost);
    context.cancel.listen(() => socket.destroy());
    const database = await connecting;
    const tables = mappings.map((mapping) => new SqlTable(mapping, database, dialect));
    for (const table of tables) {
      // If the bridge times out now, its error includes this description.
      context.onWait?.(describeWait(table));
      if (await table.createIfMissing()) {
        context.logger?.info('a bridge has created its table', { table: table.mapping.table });
      }
    }
    await readTypes(tables, context);
    return { database, tables };
  } catch (error) {
    socket.destroy();
    throw error instanceof AggregateError
      ? new ClusterError('unavailable', errorText(error.errors[0]), { cause: error })
      : error;
  }
}

/** Logs in and reads the columns of the tables, without creating any table. */
async function testTables(
  dialect: Dialect,
  mappings: readonly RowMapping[],
  server: BridgeServer,
  context: BridgeContext,
): Promise<string | undefined> {
  const { database } = await open(dialect, [], server, context);
  const missing = new Set<string>();
  for (const mapping of mappings) {
    const table = new SqlTable(mapping, database, dialect);
    context.onWait?.(describeWait(table));
    if (mapping.plan !== undefined && !(await table.exists())) missing.add(mapping.table);
    else if (!missing.has(mapping.table)) await table.readTypes();
  }
  await database.close();
  return missing.size === 0 ? undefined : `the bridge will create the table ${[...missing].join(', ')}`;
}

async function readTypes(tables: Iterable<SqlTable>, context: Pick<BridgeContext, 'onWait'>): Promise<void> {
  for (const table of tables) {
    context.onWait?.(describeWait(table));
    await table.readTypes();
  }
}

function describeWait({ mapping }: SqlTable): string {
  return `the bridge has logged in and waits for the table ${mapping.table}, which another session may have locked`;
}

async function write(
  tables: readonly SqlTable[],
  batch: readonly BridgeMessage[],
  context: BridgeContext,
): Promise<BridgeFailure[]> {
  const outcome = new BatchOutcome(batch, context);
  // Reread the types for every batch. The server accepts many values that were converted for an earlier type, so
  // waiting for an error is not enough.
  await readTypes(new Set(batch.map((message) => forwardOf(tables, message))), context);
  const nowMs = context.clock.wallMs();
  const all = outcome.encode((message) => forwardOf(tables, message).toRows(message));
  for (const items of groupBy(all, ({ message }) => forwardOf(tables, message).mapping.table).values()) {
    // Two forwards may write the same table, so only consecutive messages of one forward share a statement.
    let start = 0;
    for (const [at, { message }] of items.entries()) {
      if (items[at + 1]?.message.route === message.route) continue;
      const table = forwardOf(tables, message);
      context.onWait?.(describeWait(table));
      await outcome.send(items.slice(start, at + 1), (subset) => table.insert(subset, nowMs));
      start = at + 1;
    }
  }
  return outcome.failures();
}
