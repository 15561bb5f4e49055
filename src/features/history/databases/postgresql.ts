import type { Clock } from '../../../base/clock.ts';
import { timeToText } from '../../../base/date-text.ts';
import { ClusterError, errorText, readField } from '../../../base/errors.ts';
import { hasFields } from '../../../base/value-paths.ts';
import { DatabasePool } from '../../../io/sql/database-pool.ts';
import { databasePorts, loadPostgresqlDriver } from '../../../io/sql/sql-drivers.ts';
import { type Refusal, serverToLogin, timescaleSql, toHypertableSql } from '../../bridges/api/feature-bridge.ts';
import type { DeviceRange } from '../history-store.ts';
import type {
  Changes,
  EntryFilter,
  HistoryDatabase,
  OpenDatabase,
  ReadingFilter,
  Row,
  SummaryFilter,
  Tables,
  Window,
} from './history-database.ts';
import { digestOf, escapeText, readNumber, readText, valueToCells } from './rows.ts';

/** Loads `pg`, for PostgreSQL and TimescaleDB. */
export async function loadPostgresql(): Promise<OpenDatabase> {
  const connect = await loadPostgresqlDriver('this history');
  return ({ clock, openServer, tables, timeoutMs }) => {
    const pool = new DatabasePool({
      clock,
      timeoutMs,
      connectionsMax: 4,
      connect: async (handle) => {
        const login = await serverToLogin(await openServer(), databasePorts.postgresql, undefined);
        // Pass the password as a function. Given an empty string, the client would use the password from the process
        // environment.
        const client = await connect(login, handle, () => handle.destroy(), { password: () => login.password });
        return {
          run: async (text, values) => {
            const preamble = text.startsWith(removalStart) ? settings + lockTimeoutSql(timeoutMs) : settings;
            return (await client.query({ text, values: [...values] }, preamble)).rows;
          },
          end: () => client.end(),
        };
      },
    });
    return new Postgresql(pool, tables, clock, timeoutMs);
  };
}

/** SQL expression for the column `time` in milliseconds since the epoch. */
const timeMsSql = 'round(extract(epoch FROM time) * 1000)::float8';
const decompressedMax = 'timescaledb.max_tuples_decompressed_per_dml_transaction';
/** Settings that are sent before each of our statements. */
const settings = [
  // Turn off JIT compilation, which takes longer than most of these statements. Request all digits of floats, because a
  // server may be configured to round them.
  'SET LOCAL jit = off; SET LOCAL extra_float_digits = 3;',
  // To change a few rows, TimescaleDB may have to decompress the neighbouring rows of all devices. It limits their
  // number by default, and a statement above that limit would fail on every retry, so remove the limit.
  `SELECT set_config('${decompressedMax}', '0', true) WHERE current_setting('${decompressedMax}', true) IS NOT NULL;`,
].join('');
/** Prefix that identifies the statement of a removal. No other statement begins with it. */
const removalStart = 'DELETE ';
/**
 * Sets a short lock timeout for the statement that deletes the rows of a device. Only a few removals run concurrently,
 * so one that waits for locked rows would hold up the others. It fails quickly instead, and is retried later.
 */
const lockTimeoutSql = (timeoutMs: number): string =>
  `SET LOCAL lock_timeout = ${Math.ceil(Math.min(1000, timeoutMs / 8))};`;
/** Initial and maximum number of rows that one statement deletes. */
const stepRows = { first: 1000, most: 50_000 };
/** SQLSTATE codes that blame a row: an invalid value, a violated constraint, or a key too long for its index. */
const rowErrorStates = /^(?:2[23]...|54000)$/;

/**
 * Stores a history in two tables of PostgreSQL or TimescaleDB. Writes are upserts, so they can be repeated. Removals
 * and expiry delete in steps, whose size adapts so that each statement meets its deadline (see `#runAdaptiveStep`).
 * Hypertables expire by dropping chunks instead.
 */
class Postgresql implements HistoryDatabase {
  /** This database can compute the aggregate `increase`, the consumption of a meter. */
  readonly supportsIncrease = true;
  /** One device per call, so that a device whose rows are locked or protected does not block others. */
  readonly devicesPerRemovalMax = 1;
  readonly #pool: DatabasePool;
  readonly #tables: Tables;
  readonly #readings: string;
  readonly #entries: string;
  readonly #clock: Clock;
  /** After a delete step that took less than this, the step size doubles. */
  readonly #fastStepMs: number;
  /** Number of rows that the next delete step covers. Shared by removals and expiry. */
  #stepRows = stepRows.first;

  constructor(pool: DatabasePool, tables: Tables, clock: Clock, timeoutMs: number) {
    this.#clock = clock;
    this.#fastStepMs = Math.min(1000, timeoutMs / 8);
    this.#pool = pool;
    this.#tables = tables;
    this.#readings = `"${tables.readings}"`;
    this.#entries = `"${tables.entries}"`;
  }

  async prepare(): Promise<void> {
    const { readings, entries } = this.#tables;
    const nameType = 'text COLLATE "C"';
    await this.#create(
      readings,
      `device ${nameType}, time timestamptz, property ${nameType}, type text NOT NULL, number float8, text text, PRIMARY KEY (device, time, property)`,
      'USING brin (time)',
    );
    await this.#create(
      entries,
      `time timestamptz, device ${nameType}, kind text, name ${nameType}, digest bigint, value text NOT NULL, PRIMARY KEY (time, device, kind, name, digest)`,
      '(device, time)',
    );
  }

  async write(changes: Changes): Promise<Refusal | undefined> {
    try {
      await this.#write(changes);
      return undefined;
    } catch (error) {
      // If the user has partitioned the table, a missing partition is reported as a violated constraint. It may affect
      // all new rows, so treat it as a failure of the server and do not discard the rows.
      const isRowError =
        rowErrorStates.test(String(readField(error, 'code'))) && readField(error, 'routine') !== 'ExecFindPartition';
      if (!isRowError) throw error;
      return { kind: 'refused', reason: errorText(error) };
    }
  }

  async remove(devices: readonly string[]): Promise<readonly string[]> {
    const remaining: string[] = [];
    for (const device of devices) {
      const step = (table: string): Promise<boolean> =>
        this.#removeStep(table, { where: 'device = $1', values: [escapeText(device)] });
      if (!(await step(this.#readings)) || !(await step(this.#entries))) remaining.push(device);
    }
    return remaining;
  }

  removeRange({ device, ...range }: DeviceRange): Promise<boolean> {
    return this.#removeStep(this.#readings, selectReadings({ ...range, devices: [device] }));
  }

  async expire(beforeMs: number): Promise<void> {
    const before = timeToText(beforeMs);
    // This query returns a row only if TimescaleDB is installed.
    const [timescale] = await this.#run(timescaleSql);
    for (const table of [this.#readings, this.#entries]) {
      const hypertableSql = `SELECT 1 FROM timescaledb_information.hypertables WHERE format('%I.%I', hypertable_schema, hypertable_name)::regclass = $1::regclass`;
      if (timescale !== undefined && (await this.#run(hypertableSql, table)).length > 0) {
        const drop = `${String(timescale['schema'])}.drop_chunks($1::regclass, older_than => $2::timestamptz)`;
        await this.#run(`SELECT ${drop}`, table, before);
        continue;
      }
      const step = async (rows: number): Promise<boolean> => {
        const expiredRows = `SELECT ctid FROM ${table} WHERE time < $1 LIMIT ${rows}`;
        const sql = `WITH gone AS (DELETE FROM ${table} WHERE time < $1 AND ctid = ANY (ARRAY(${expiredRows})) RETURNING 1) SELECT count(*) FROM gone`;
        return readNumber((await this.#run(sql, before))[0]?.['count']) < rows;
      };
      for (let isDone = false; !isDone;) isDone = await this.#runAdaptiveStep(step);
    }
  }

  async listDevices(prefix: string, limit: number): Promise<readonly Row[]> {
    // The recursive query skips through the index from each name to the next. DISTINCT would read all rows.
    const list = (table: string): Promise<readonly Row[]> => {
      const next = (condition: string): string =>
        `(SELECT device FROM ${table} WHERE device ${condition} ORDER BY device LIMIT 1)`;
      const names = `SELECT ${next('>= $1')} UNION ALL SELECT ${next('> names.device')} FROM names WHERE names.device ^@ $1`;
      return this.#run(
        `WITH RECURSIVE names(device) AS (${names}) SELECT device FROM names WHERE device ^@ $1 LIMIT ${limit}`,
        escapeText(prefix),
      );
    };
    return [...(await list(this.#readings)), ...(await list(this.#entries))];
  }

  /**
   * Computes the statistics of each device, property and period. `needsEnds` adds the first and last reading, and
   * `needsIncrease` the consumption of a meter, for which a drop counts as a reset to 0.
   */
  summarize(filter: SummaryFilter): Promise<readonly Row[]> {
    const { originMs, everyMs, needsFirstAndLast: needsEnds, needsIncrease, limit } = filter;
    const { where, values } = selectReadings(filter);
    // Huge numbers are excluded from sums, because an overflow would fail the statement.
    const summableSql = `CASE WHEN abs(number) < 1e16 THEN number END`;
    // The index of a row's period. Half a millisecond is added so that a rounding error cannot move a row at the start
    // of a period into the previous one.
    const period = `floor((date_part('epoch', time - '${timeToText(originMs)}'::timestamptz) * 1000 + 0.5) / ${everyMs})`;
    let rows = `SELECT device, property, time, number, ${summableSql} AS small, ${period} AS period FROM ${this.#readings} WHERE ${where}`;
    const columns = [
      'count(*) AS readings, min(time) AS first_time, max(time) AS last_time',
      'count(number) AS numbers, min(number) AS low, max(number) AS high, sum(small) AS total',
    ];
    // The grouping finds only the times of the first and last readings. Each lookup is a join that fetches the values
    // at one of those times.
    const lookups: (readonly [name: string, columns: string])[] = [];
    if (needsEnds) {
      for (const end of ['first', 'last']) {
        lookups.push([end, `type AS ${end}_type, number AS ${end}_number, text AS ${end}_text`]);
      }
    }
    if (needsIncrease) {
      rows = `SELECT *, lag(small) OVER (PARTITION BY device, property, period, number IS NULL ORDER BY time) AS earlier FROM (${rows}) plain`;
      columns.push(
        'coalesce(sum(CASE WHEN small < earlier THEN small ELSE small - earlier END), 0) AS increase',
        'min(time) FILTER (WHERE number IS NOT NULL) AS meter_first_time, max(time) FILTER (WHERE number IS NOT NULL) AS meter_last_time',
      );
      for (const end of ['meter_first', 'meter_last']) lookups.push([end, `number AS ${end}`]);
    }
    const groups = `SELECT device, property, period, ${columns.join()} FROM (${rows}) selected GROUP BY 1, 2, 3 LIMIT ${limit}`;
    const joins = lookups.map(
      ([end, lookupColumns]) =>
        `LEFT JOIN LATERAL (SELECT ${lookupColumns} FROM ${this.#readings} WHERE device = g.device AND time = g.${end}_time AND property = g.property LIMIT 1) at_${end} ON true`,
    );
    const resultColumns = [
      `device, property, period, readings, numbers, low, high, total${needsIncrease ? ', increase' : ''}`,
      ...['first', 'last'].map((end) => `${timeMsSql.replace('time', `${end}_time`)} AS ${end}_ms`),
      ...lookups.map(([end]) => `at_${end}.*`),
    ];
    return this.#run(`SELECT ${resultColumns.join()} FROM (${groups}) g ${joins.join(' ')}`, ...values);
  }

  readReadings(filter: ReadingFilter): Promise<readonly Row[]> {
    const { where, values } = selectReadings(filter);
    const columns = `device, property, ${timeMsSql} AS ms, type, number, text`;
    return this.#run(
      `SELECT ${columns} FROM ${this.#readings} WHERE ${where} ORDER BY time LIMIT ${filter.limit}`,
      ...values,
    );
  }

  readEntries(filter: EntryFilter): Promise<readonly Row[]> {
    const { devices, kinds, name, limit } = filter;
    const conditions = new Conditions(filter).oneOf('kind', kinds);
    if (devices !== undefined) conditions.oneOf('device', devices);
    if (name !== undefined) conditions.oneOf('name', [name]);
    const sql = `SELECT device, ${timeMsSql} AS ms, kind, name, value FROM ${this.#entries} WHERE ${conditions.where} ORDER BY time LIMIT ${limit}`;
    return this.#run(sql, ...conditions.values);
  }

  close(): Promise<void> {
    return this.#pool.close();
  }

  /**
   * Creates a table and its index in one transaction, so that no other node sees the table without the index. It checks
   * first, so that a user without permission to create tables can use existing ones.
   */
  async #create(table: string, columns: string, index: string): Promise<void> {
    const exists = async (): Promise<boolean> =>
      (await this.#run('SELECT 1 WHERE to_regclass($1) IS NOT NULL', `"${table}"`)).length > 0;
    if (await exists()) return;
    const statements = [`CREATE TABLE "${table}" (${columns})`, `CREATE INDEX ON "${table}" ${index}`];
    for (const { schema, version } of await this.#run(timescaleSql)) {
      statements.push(toHypertableSql({ schema: String(schema), version: String(version) }, table, 'time'));
    }
    await this.#run(statements.join(';')).catch(async (error: unknown) => {
      // Another node may have created the table concurrently.
      if (!(await exists())) throw error;
    });
  }

  /**
   * Deletes the oldest matching rows. Resolves with true if none are left. A step is bounded by a timestamp, because
   * compressed rows in TimescaleDB have no `ctid`.
   */
  #removeStep(table: string, { where, values: filterValues }: Pick<Conditions, 'where' | 'values'>): Promise<boolean> {
    return this.#runAdaptiveStep(async (rows) => {
      const nth = `SELECT time FROM ${table} WHERE ${where} ORDER BY time OFFSET ${rows - 1} LIMIT 1`;
      const [last] = await this.#run(`SELECT to_json(time) #>> '{}' AS time FROM (${nth}) nth`, ...filterValues);
      const values = [...filterValues, last === undefined ? 'infinity' : readText(last['time'])];
      const rowsOfStep = `FROM ${table} WHERE ${where} AND time <= $${values.length}`;
      await this.#run(removalStart + rowsOfStep, ...values);
      if ((await this.#run(`SELECT 1 ${rowsOfStep} LIMIT 1`, ...values)).length === 0) return last === undefined;
      throw new ClusterError('unavailable', `DELETE has left rows in ${table}: check its triggers and policies`);
    });
  }

  /**
   * Runs a delete step, which resolves with whether it was the last one, and adapts the step size. A step that times
   * out is rolled back, so the next one gets fewer rows.
   */
  async #runAdaptiveStep(step: (rows: number) => Promise<boolean>): Promise<boolean> {
    const [rows, beganMs] = [this.#stepRows, this.#clock.now()];
    try {
      const isLast = await step(rows);
      if (!isLast && this.#clock.now() - beganMs < this.#fastStepMs) this.#stepRows = Math.min(stepRows.most, 2 * rows);
      return isLast;
    } catch (error) {
      // 57014 is the code of the server's own `statement_timeout`.
      if (rows === 1 || !['deadline-exceeded', '57014'].includes(String(readField(error, 'code')))) throw error;
      this.#stepRows = Math.ceil(rows / 8);
      return false;
    }
  }

  async #write({ readings, entries }: Changes): Promise<void> {
    if (readings.length > 0) {
      const rows = readings.map(({ device, property, timeMs, value }) => ({
        device: escapeText(device),
        time: timeToText(timeMs),
        property: escapeText(property),
        ...valueToCells(value),
      }));
      const recordset =
        'json_to_recordset($1) AS given(device text, time timestamptz, property text, type text, number float8, text text)';
      const replace = 'DO UPDATE SET type = EXCLUDED.type, number = EXCLUDED.number, text = EXCLUDED.text';
      const insert = `INSERT INTO ${this.#readings} (device, time, property, type, number, text) SELECT * FROM ${recordset}`;
      await this.#run(`${insert} ON CONFLICT (device, time, property) ${replace}`, JSON.stringify(rows));
    }
    if (entries.length > 0) {
      const rows = entries.map(({ device, timeMs, kind, name, value }) => {
        const json = JSON.stringify(value);
        const strings = { device: escapeText(device), name: escapeText(name), value: escapeText(json) };
        return { time: timeToText(timeMs), kind, digest: digestOf(json), ...strings };
      });
      const recordset =
        'json_to_recordset($1) AS given(time timestamptz, device text, kind text, name text, digest bigint, value text)';
      const insert = `INSERT INTO ${this.#entries} (time, device, kind, name, digest, value) SELECT * FROM ${recordset}`;
      await this.#run(`${insert} ON CONFLICT DO NOTHING`, JSON.stringify(rows));
    }
  }

  async #run(sql: string, ...values: readonly string[]): Promise<readonly Row[]> {
    const rows = await this.#pool.run(sql, values).catch((error: unknown) => {
      // If all addresses of a host fail, Node.js throws an `AggregateError` without a message.
      throw error instanceof AggregateError
        ? new ClusterError('unavailable', errorText(error.errors[0]), { cause: error })
        : error;
    });
    return rows.filter((row) => hasFields(row));
  }
}

/** Builds a WHERE clause. User-supplied strings only go into the bound `values`. */
class Conditions {
  readonly values: string[];
  where = 'time >= $1 AND time < $2';

  constructor({ fromMs, toMs }: Omit<Window, 'limit'>) {
    this.values = [timeToText(fromMs), timeToText(toMs)];
  }

  /**
   * Uses `=` for a single value, because only then does the planner see that an index returns the rows in time order.
   */
  oneOf(column: string, strings: readonly string[]): this {
    const [only] = strings;
    if (strings.length > 1 || only === undefined) return this.any(`${column} =`, strings);
    this.where += ` AND ${column} = $${this.values.push(escapeText(only))}`;
    return this;
  }

  any(comparison: string, strings: readonly string[]): this {
    this.where += ` AND ${comparison} ANY ($${this.values.push(toArray(strings))}::text[])`;
    return this;
  }
}

function selectReadings(filter: Omit<ReadingFilter, 'limit'>): Conditions {
  const conditions = new Conditions(filter).oneOf('device', filter.devices);
  // `^@` means "starts with". With the dots, `motor` matches `motor` and `motor.speed`, but not `motorway`.
  const prefixes = filter.properties?.map((path) => `${path}.`);
  return prefixes === undefined ? conditions : conditions.any("(property || '.') ^@", prefixes);
}

function toArray(strings: readonly string[]): string {
  return `{${strings.map((text) => `"${escapeText(text).replaceAll(/["\\]/g, String.raw`\$&`)}"`).join()}}`;
}
