import { ByteWriter } from '../../../base/bytes.ts';
import { ClusterError, readField } from '../../../base/errors.ts';
import { textToBytes } from '../../../base/text.ts';
import { sleep } from '../../../base/time/waiting.ts';
import { hasFields } from '../../../base/value-paths.ts';
import { clickHouseToken, type Refusal } from '../../bridges/api/feature-bridge.ts';
import type { HistoryEntry } from '../api.ts';
import type { DeviceRange } from '../history-store.ts';
import type {
  Changes,
  DatabaseConfig,
  EntryFilter,
  HistoryDatabase,
  Reading,
  ReadingFilter,
  Row,
  SummaryFilter,
  Window,
} from './history-database.ts';
import { HttpDatabase } from './http-database.ts';
import { digestOf, escapeText, readNumber, readText, valueToCells } from './rows.ts';

/** Time span of one table partition. Old data expires by dropping whole partitions. */
const weekMs = 604_800_000;
/** Maximum number of weeks in one insert. The server rejects an insert that touches more than 100 partitions. */
const weeksPerInsertMax = 64;
/** Pause before a removal is checked again. */
const pollMs = 200;

/**
 * Stores a history in two ReplacingMergeTree tables, which are read with FINAL. Uses only features that ClickHouse 18
 * has.
 */
export class ClickHouse implements HistoryDatabase {
  /** This database can compute the aggregate `increase`, the consumption of a meter. */
  readonly supportsIncrease = true;
  /** Large, because a mutation rewrites whole parts, and so costs the same for one device as for many. */
  readonly devicesPerRemovalMax = 1000;
  readonly #config: DatabaseConfig;
  readonly #http: HttpDatabase;
  readonly #readings: string;
  readonly #entries: string;
  /** Whether the server supports the deduplication token setting. `undefined` until the first insert has checked. */
  #supportsToken: boolean | undefined;

  constructor(config: DatabaseConfig) {
    this.#config = config;
    this.#http = new HttpDatabase(config, { ports: [8123, 8443], parameter: 'database' });
    this.#readings = `\`${config.tables.readings}\``;
    this.#entries = `\`${config.tables.entries}\``;
  }

  async prepare(): Promise<void> {
    const create = async (table: string, columns: string, key: string): Promise<void> => {
      // Check first, so that a user without permission to create tables can use existing ones.
      if ((await this.#run(`EXISTS TABLE ${table}`)).trim() === '1') return;
      const engine = `ReplacingMergeTree PARTITION BY intDiv(ms, ${weekMs}) ORDER BY (${key})`;
      await this.#run(`CREATE TABLE IF NOT EXISTS ${table} (${columns}) ENGINE = ${engine}`);
    };
    const readings = 'device String, property String, ms Int64, type String, number Float64, text String';
    await create(this.#readings, readings, 'device, property, ms');
    const entries = 'device String, ms Int64, kind String, name String, digest Int64, value String';
    await create(this.#entries, entries, 'device, ms, kind, name, digest');
  }

  async write({ readings, entries }: Changes): Promise<Refusal | undefined> {
    return (
      (await this.#insert(`${this.#readings} (device, property, ms, type, number, text)`, readings, writeReading)) ??
      this.#insert(`${this.#entries} (device, ms, kind, name, digest, value)`, entries, writeEntry)
    );
  }

  /** Runs one step of deleting the rows of devices. Resolves with the devices that need another step. */
  async remove(devices: readonly string[]): Promise<readonly string[]> {
    const { tables, clock } = this.#config;
    const where = oneOf('device', devices);
    const remaining = [...(await this.#remove(tables.readings, where)), ...(await this.#remove(tables.entries, where))];
    if (remaining.length > 0) await sleep(clock, pollMs);
    return remaining;
  }

  /** Runs one step of deleting a range of readings. Resolves with true if none are left. */
  async removeRange({ device, ...range }: DeviceRange): Promise<boolean> {
    const { tables, clock } = this.#config;
    const remaining = await this.#remove(tables.readings, selectReadings({ ...range, devices: [device] }));
    if (remaining.length > 0) await sleep(clock, pollMs);
    return remaining.length === 0;
  }

  async expire(beforeMs: number): Promise<void> {
    const { readings, entries } = this.#config.tables;
    for (const table of [readings, entries]) {
      const parts = await this.#select(
        `SELECT DISTINCT partition FROM system.parts WHERE ${tableCondition(table)} AND active`,
      );
      const weeks = parts
        .map((part) => readNumber(part['partition']))
        .filter((week) => (week + 1) * weekMs <= beforeMs);
      for (const week of weeks) await this.#run(`ALTER TABLE \`${table}\` DROP PARTITION ${week}`);
    }
  }

  async listDevices(prefix: string, limit: number): Promise<readonly Row[]> {
    const where = prefix === '' ? '' : `WHERE ${beginsWith('device', prefix)}`;
    const list = (table: string): Promise<readonly Row[]> =>
      this.#select(`SELECT DISTINCT device FROM ${table} ${where} LIMIT ${limit}`);
    return [...(await list(this.#readings)), ...(await list(this.#entries))];
  }

  /**
   * Computes the statistics of each device, property and period. `needsEnds` adds the first and last reading, and
   * `needsIncrease` the consumption of a meter, for which a drop counts as a reset to 0.
   */
  summarize(filter: SummaryFilter): Promise<readonly Row[]> {
    const { originMs, everyMs, needsFirstAndLast: needsEnds, needsIncrease, limit } = filter;
    const isNumeric = "type != 'text'";
    const columns = [
      `device, property, intDiv(ms - (${originMs}), ${everyMs}) AS period, count() AS readings, min(ms) AS first_ms, max(ms) AS last_ms`,
      `countIf(${isNumeric}) AS numbers, minIf(number, ${isNumeric}) AS low, maxIf(number, ${isNumeric}) AS high, sum(number) AS total`,
    ];
    for (const cell of needsEnds ? ['type', 'number', 'text'] : []) {
      columns.push(`argMin(${cell}, ms) AS first_${cell}, argMax(${cell}, ms) AS last_${cell}`);
    }
    if (needsIncrease) {
      const numbersByTime = `arraySort((x, at) -> at, groupArrayIf(number, ${isNumeric}), groupArrayIf(ms, ${isNumeric}))`;
      columns.push(
        `argMinIf(number, ms, ${isNumeric}) AS meter_first, argMaxIf(number, ms, ${isNumeric}) AS meter_last`,
        `arraySum((later, earlier) -> later < earlier ? later : later - earlier, arrayPopFront(${numbersByTime}), arrayPopBack(${numbersByTime})) AS increase`,
      );
    }
    const groups = `GROUP BY device, property, period LIMIT ${limit}`;
    return this.#select(
      `SELECT ${columns.join()} FROM ${this.#readings} FINAL WHERE ${selectReadings(filter)} ${groups}`,
    );
  }

  readReadings(filter: ReadingFilter): Promise<readonly Row[]> {
    const clauses = `WHERE ${selectReadings(filter)} ORDER BY ms LIMIT ${filter.limit}`;
    return this.#select(`SELECT device, property, ms, type, number, text FROM ${this.#readings} FINAL ${clauses}`);
  }

  readEntries(filter: EntryFilter): Promise<readonly Row[]> {
    const { devices, kinds, name, limit } = filter;
    const conditions = [timeCondition(filter), oneOf('kind', kinds)];
    if (devices !== undefined) conditions.push(oneOf('device', devices));
    if (name !== undefined) conditions.push(oneOf('name', [name]));
    const clauses = `WHERE ${conditions.join(' AND ')} ORDER BY ms LIMIT ${limit}`;
    return this.#select(`SELECT device, ms, kind, name, value FROM ${this.#entries} FINAL ${clauses}`);
  }

  close(): Promise<void> {
    return this.#http.close();
  }

  /**
   * Starts a mutation that deletes the matching rows, unless the table already has one running. The server deletes in
   * the background. Resolves with the devices that still have matching rows.
   */
  async #remove(table: string, where: string): Promise<readonly string[]> {
    const mutations = await this.#select(
      `SELECT * FROM system.mutations WHERE ${tableCondition(table)} AND NOT is_done`,
    );
    const rows = await this.#select(`SELECT DISTINCT device FROM \`${table}\` WHERE ${where}`);
    const remaining = rows.map((row) => readText(row['device']));
    if (remaining.length === 0) return remaining;
    // Version 18 does not have this column.
    const failReason = mutations.map((mutation) => mutation['latest_fail_reason']).find(Boolean);
    if (typeof failReason === 'string') {
      throw new ClusterError('unavailable', `a mutation of ${table} fails: ${failReason}`);
    }
    if (mutations.length === 0) await this.#run(`ALTER TABLE \`${table}\` DELETE WHERE ${where}`);
    return remaining;
  }

  /** Inserts rows in a binary format, because the server rounds some numbers when it parses them from text. */
  async #insert<Item extends { readonly timeMs: number }>(
    target: string,
    items: readonly Item[],
    write: (writer: RowWriter, item: Item) => void,
  ): Promise<Refusal | undefined> {
    const writers = new Map<number, RowWriter>();
    for (const item of items) {
      const group = Math.floor(item.timeMs / (weeksPerInsertMax * weekMs));
      const writer = writers.get(group) ?? new RowWriter();
      writers.set(group, writer);
      write(writer, item);
    }
    if (writers.size === 0) return undefined;
    this.#supportsToken ??= (await this.#select(clickHouseToken.findSql)).length > 0;
    // A replicated table skips an insert whose data equals that of a recent one. If a reading is written as A, then B,
    // then A again, the last insert would be lost, so disable this. From version 26.2 on, the setting is not enough,
    // and each insert also needs a new random deduplication token.
    const parameters = { query: `INSERT INTO ${target} FORMAT RowBinary`, insert_deduplicate: '0' };
    for (const { bytes } of writers.values()) {
      const refusal = await this.#http.insert({
        path: '/',
        parameters: this.#supportsToken
          ? { ...parameters, [clickHouseToken.setting]: clickHouseToken.create() }
          : parameters,
        body: bytes.view(),
        contentType: 'application/octet-stream',
      });
      if (refusal !== undefined) return refusal;
    }
    return undefined;
  }

  async #select(sql: string): Promise<readonly Row[]> {
    const rows = readField(JSON.parse(await this.#run(`${sql} FORMAT JSON`)), 'data');
    return Array.isArray(rows) ? rows.filter((row) => hasFields(row)) : [];
  }

  #run(sql: string): Promise<string> {
    const parameters = {
      // Without this setting, an error can follow a 200 status.
      wait_end_of_query: '1',
      max_execution_time: String(Math.ceil(this.#config.timeoutMs / 1000)),
      max_query_size: String(Math.max(262_144, 4 * sql.length)),
    };
    return this.#http.request({ path: '/', parameters, body: sql });
  }
}

/** Encodes rows in ClickHouse's RowBinary format. */
class RowWriter {
  readonly bytes = new ByteWriter(4096);
  readonly #cell = new Uint8Array(8);
  readonly #view = new DataView(this.#cell.buffer);

  text(text: string): this {
    const bytes = textToBytes(text);
    this.bytes.varint(bytes.length);
    this.bytes.bytes(bytes);
    return this;
  }

  integer(integer: number): this {
    this.#view.setBigInt64(0, BigInt(integer), true);
    this.bytes.bytes(this.#cell);
    return this;
  }

  number(number: number): this {
    this.#view.setFloat64(0, number, true);
    this.bytes.bytes(this.#cell);
    return this;
  }
}

function writeReading(writer: RowWriter, { device, property, timeMs, value }: Reading): void {
  const { type, number = 0, text = '' } = valueToCells(value);
  writer.text(escapeText(device)).text(escapeText(property)).integer(timeMs).text(type).number(number).text(text);
}

function writeEntry(writer: RowWriter, { device, timeMs, kind, name, value }: HistoryEntry): void {
  const json = JSON.stringify(value);
  writer.text(escapeText(device)).integer(timeMs).text(kind).text(escapeText(name));
  writer.integer(digestOf(json)).text(escapeText(json));
}

function selectReadings(filter: Omit<ReadingFilter, 'limit'>): string {
  const conditions = [timeCondition(filter), oneOf('device', filter.devices)];
  const paths = filter.properties?.map((path) => `property = ${quote(path)} OR ${beginsWith('property', `${path}.`)}`);
  if (paths !== undefined) conditions.push(`(${paths.join(' OR ')})`);
  return conditions.join(' AND ');
}

function timeCondition({ fromMs, toMs }: Omit<Window, 'limit'>): string {
  return `ms >= ${fromMs} AND ms < ${toMs}`;
}

function tableCondition(table: string): string {
  return `database = currentDatabase() AND table = ${quote(table)}`;
}

function oneOf(column: string, values: readonly string[]): string {
  return `${column} IN (${values.map((text) => quote(text)).join()})`;
}

/** Builds a prefix test as a range condition, which can use the table's key. `prefix` ends with `.` or `/`. */
function beginsWith(column: string, prefix: string): string {
  const next = prefix.slice(0, -1) + String.fromCharCode(prefix.charCodeAt(prefix.length - 1) + 1);
  return `(${column} >= ${quote(prefix)} AND ${column} < ${quote(next)})`;
}

function quote(text: string): string {
  return `'${escapeText(text).replaceAll(/['\\]/g, String.raw`\$&`)}'`;
}
