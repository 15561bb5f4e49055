import { ClusterError, readField } from '../../../base/errors.ts';
import { endsInTime } from '../../../base/time/waiting.ts';
import type { Refusal } from '../../bridges/api/feature-bridge.ts';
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
  Tables,
  Window,
} from './history-database.ts';
import { HttpDatabase } from './http-database.ts';
import { digestOf, escapeText, isExactRow, readNumber, valueToCells } from './rows.ts';

/**
 * Tag value for entries without a device, since a tag cannot be empty. It has no slash, so it is never a device name.
 */
const noDevice = '-';
/**
 * Timeout of a `DELETE`. The server deletes shard by shard, which is slow, and continues even after the client has
 * timed out. The timeout is long so that no statement is still running unnoticed, and deletes rows that are written
 * later.
 */
const deleteTimeoutMs = 3_600_000;

/** Stores a history in two measurements, which are written in the line protocol and read with InfluxQL. */
export class InfluxDb implements HistoryDatabase {
  /** InfluxQL cannot express `increase`, which counts the new value instead of the difference after a meter resets. */
  readonly supportsIncrease = false;
  /** Each device adds a condition to the statement, and the server parses conditions recursively. */
  readonly devicesPerRemovalMax = 100;
  readonly #http: HttpDatabase;
  readonly #tables: Tables;
  readonly #config: DatabaseConfig;
  /** Writes in flight. Expiry waits for them. */
  readonly #writes = new Set<Promise<unknown>>();
  /** The latest expiry, for which writes wait. Never rejects. */
  #expiry: Promise<unknown> = Promise.resolve();

  constructor(config: DatabaseConfig) {
    this.#config = config;
    this.#http = new HttpDatabase(config, { ports: [8086, 8086], parameter: 'db' });
    this.#tables = config.tables;
  }

  /** Only checks the login and the database, because a measurement is created by its first point. */
  async prepare(): Promise<void> {
    await this.#runStatement(`SELECT ms FROM "${this.#tables.readings}" WHERE time < 0ms LIMIT 1`);
  }

  async write({ readings, entries }: Changes): Promise<Refusal | undefined> {
    const lines = [
      ...readings.map((reading) => this.#tables.readings + readingToLine(reading)),
      ...entries.map((entry) => this.#tables.entries + entryToLine(entry)),
    ];
    if (lines.length === 0) return undefined;
    const written = this.#expiry.then(() =>
      this.#http.insert({ path: '/write', parameters: {}, body: lines.join('\n') }),
    );
    this.#writes.add(written);
    return written.finally(() => this.#writes.delete(written));
  }

  async remove(devices: readonly string[]): Promise<readonly string[]> {
    await this.#delete(oneOf('device', devices));
    return [];
  }

  async removeRange({ device, ...range }: DeviceRange): Promise<boolean> {
    const where = selectReadings({ ...range, devices: [device] });
    await this.#runStatement(`DELETE FROM "${this.#tables.readings}" WHERE ${where}`, deleteTimeoutMs);
    return true;
  }

  /**
   * Deletes old points. Writes are paused meanwhile, for at most a third of their timeout, to avoid a race in InfluxDB
   * 1.6: a `DELETE` drops empty series from the index, including one whose first point is just being written. Queries
   * then miss that point until the series gets another.
   */
  expire(beforeMs: number): Promise<void> {
    const { clock, timeoutMs } = this.#config;
    const deleted = Promise.allSettled(this.#writes).then(() => this.#delete(`time < ${beforeMs}ms`));
    this.#expiry = endsInTime(clock, timeoutMs / 3, Promise.allSettled([deleted]));
    return deleted;
  }

  async listDevices(prefix: string, limit: number): Promise<readonly Row[]> {
    const where = prefix === '' ? '' : `WHERE device =~ /^${toPattern(prefix)}/`;
    const list = async (table: string): Promise<readonly Row[]> =>
      (await this.#runStatement(`SHOW TAG VALUES FROM "${table}" WITH KEY = device ${where} LIMIT ${limit}`)).map(
        ({ value }) => restoreEmptyDevice({ device: value }),
      );
    return [...(await list(this.#tables.readings)), ...(await list(this.#tables.entries))];
  }

  async summarize(filter: SummaryFilter): Promise<readonly Row[]> {
    const { originMs, everyMs, needsFirstAndLast: needsEnds, limit } = filter;
    const offsetMs = ((originMs % everyMs) + everyMs) % everyMs;
    const select = (columns: readonly string[], condition: string): Promise<readonly Row[]> => {
      const groups = `GROUP BY time(${everyMs}ms, ${offsetMs}ms), device, property fill(none)`;
      return this.#runStatement(
        `SELECT ${columns.join()} FROM "${this.#tables.readings}" WHERE ${selectReadings(filter)}${condition} ${groups}`,
      );
    };
    // A value is stored in three fields, so the first and the last reading of a period need three columns each.
    const cells = needsEnds ? ['type', 'number', 'text'] : [];
    const firstAndLastColumns = cells.map(
      (cell) => `first("${cell}") AS first_${cell}, last("${cell}") AS last_${cell}`,
    );
    const counts = 'count(ms) AS readings, min(ms) AS first_ms, max(ms) AS last_ms';
    const allRows = await select([counts, 'min(number) AS low, max(number) AS high', ...firstAndLastColumns], '');
    // A second statement sums only the numeric readings. It also counts them, so that sum and count match even while
    // reports arrive. Huge numbers are excluded, because the server fails on an infinite sum, which JSON cannot
    // represent.
    const sumRows = await select(
      ['count(number) AS numbers, min(number) AS low, max(number) AS high, sum(number) AS total'],
      ` AND "type" != 'text' AND number < 10000000000000000.0 AND number > -10000000000000000.0`,
    );
    const byKey = new Map(sumRows.map((row) => [keyOf(row), row]));
    const join = (row: Row): Row => {
      const period = Math.floor((readNumber(row['time']) - originMs) / everyMs);
      // `isExactRow` checks that the minimum and maximum are within 2^53, but only if the count `numbers` is not 0, so
      // set it to 1 for now. An exact row then gets its real count and sum, or a count of 0 if it has only strings. An
      // inexact row is returned as it is, so the caller sees that too and aggregates the raw readings instead.
      const unsummed = { ...row, period, numbers: 1 };
      return isExactRow(unsummed) ? { ...unsummed, numbers: 0, ...byKey.get(keyOf(row)) } : unsummed;
    };
    return allRows.slice(0, limit).map((row) => join(row));
  }

  readReadings(filter: ReadingFilter): Promise<readonly Row[]> {
    const columns = 'device, property, ms, "type", number, "text"';
    return this.#runStatement(
      `SELECT ${columns} FROM "${this.#tables.readings}" WHERE ${selectReadings(filter)} LIMIT ${filter.limit}`,
    );
  }

  async readEntries(filter: EntryFilter): Promise<readonly Row[]> {
    const { devices, kinds, name, limit } = filter;
    const conditions = [timeCondition(filter), oneOf('kind', kinds)];
    if (devices !== undefined) {
      conditions.push(
        oneOf(
          'device',
          devices.map((device) => device || noDevice),
        ),
      );
    }
    if (name !== undefined) conditions.push(oneOf('name', [name]));
    const sql = `SELECT device, kind, "name", "value" FROM "${this.#tables.entries}" WHERE ${conditions.join(' AND ')} LIMIT ${limit}`;
    return (await this.#runStatement(sql)).map((row) => restoreEmptyDevice({ ...row, ms: row['time'] }));
  }

  close(): Promise<void> {
    return this.#http.close();
  }

  async #delete(condition: string): Promise<void> {
    for (const table of [this.#tables.readings, this.#tables.entries]) {
      await this.#runStatement(`DELETE FROM "${table}" WHERE ${condition}`, deleteTimeoutMs);
    }
  }

  /** Runs a statement, and returns the rows of all series, each with the tags of its series. */
  async #runStatement(q: string, timeoutMs?: number): Promise<readonly Row[]> {
    const body = new URLSearchParams({ q }).toString();
    const contentType = 'application/x-www-form-urlencoded';
    const response: unknown = JSON.parse(
      await this.#http.request({ path: '/query', parameters: { epoch: 'ms' }, body, contentType, timeoutMs }),
    );
    const [result] = listOf(response, 'results');
    const error = readField(response, 'error') ?? readField(result, 'error');
    if (typeof error === 'string') throw new ClusterError('unavailable', error);
    const series = listOf(result, 'series');
    if ([result, ...series].some((part) => readField(part, 'partial') === true)) {
      throw new ClusterError('too-large', 'InfluxDB has cut its answer: raise its max-row-limit');
    }
    return series.flatMap((one) => {
      const columns = listOf(one, 'columns').map(String);
      const tags = Object.entries(readField(one, 'tags') ?? {});
      return listOf(one, 'values').map((cells) =>
        Object.fromEntries([...tags, ...columns.map((column, at) => [column, readField(cells, String(at))] as const)]),
      );
    });
  }
}

function listOf(value: unknown, name: string): readonly unknown[] {
  const list = readField(value, name);
  return Array.isArray(list) ? list : [];
}

/** Converts the placeholder `noDevice` back to an empty device name. */
function restoreEmptyDevice(row: Row): Row {
  return row['device'] === noDevice ? { ...row, device: '' } : row;
}

function keyOf({ device, property, time }: Row): string {
  return JSON.stringify([device, property, time]);
}

/**
 * Formats a reading as a line, without the measurement. Every point has all fields, because an overwrite only replaces
 * the fields that it has. The field `ms` repeats the time, since aggregates could not otherwise return the time of a
 * period's first point.
 */
function readingToLine({ device, property, timeMs, value }: Reading): string {
  const { type, number = 0, text = '' } = valueToCells(value, escapeField);
  const cells = `ms=${timeMs}i,number=${number},text=${toField(text)},type="${type}"`;
  return `,device=${toTag(device)},property=${toTag(property)} ${cells} ${BigInt(timeMs) * 1_000_000n}`;
}

/**
 * Formats an entry as a line, without the measurement. A series has one point per timestamp, so a hash of the value
 * supplies the nanoseconds. A tag with the hash would create a series for each entry.
 */
function entryToLine({ device, timeMs, kind, name, value }: HistoryEntry): string {
  const json = JSON.stringify(value);
  const time = BigInt(timeMs) * 1_000_000n + BigInt(digestOf(json) % 1_000_000);
  return `,device=${toTag(device || noDevice)},kind=${kind},name=${toTag(name)} value=${toField(escapeField(json))} ${time}`;
}

/** The line protocol cannot escape a line break, or a backslash at the end of a tag. */
function escapeTag(text: string): string {
  return escapeText(text, /[\p{Cc}\\␛]/gu);
}

function escapeField(text: string): string {
  return escapeText(text, /[\0\n\r␛]/g);
}

function toTag(text: string): string {
  return escapeTag(text).replaceAll(/[ ,=]/g, String.raw`\$&`);
}

function toField(escaped: string): string {
  return `"${escaped.replaceAll(/["\\]/g, String.raw`\$&`)}"`;
}

function selectReadings(filter: Omit<ReadingFilter, 'limit'>): string {
  const paths = filter.properties?.map((path) => toPattern(path)).join('|');
  return `${timeCondition(filter)} AND ${oneOf('device', filter.devices)}${paths === undefined ? '' : ` AND property =~ /^(${paths})([.]|$)/`}`;
}

function timeCondition({ fromMs, toMs }: Omit<Window, 'limit'>): string {
  return `time >= ${fromMs}ms AND time < ${toMs}ms`;
}

function oneOf(tag: string, values: readonly string[]): string {
  return `(${values.map((text) => `"${tag}" = '${escapeTag(text).replaceAll("'", String.raw`\'`)}'`).join(' OR ')})`;
}

function toPattern(text: string): string {
  return escapeTag(text).replaceAll(/\W/gu, (char) => `\\x{${char.codePointAt(0)?.toString(16)}}`);
}
