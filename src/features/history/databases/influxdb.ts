import { ClusterError, readField } from '../../../base/errors.js';
import { endsInTime } from '../../../base/time/waiting.js';
import type { Refusal } from '../../bridges/api/feature-bridge.js';
import type { HistoryEntry } from '../api.js';
import type { DeviceRange } from '../history-store.js';
import type {
  Changes,
  DatabasePlace,
  EntryFilter,
  HistoryDatabase,
  Reading,
  ReadingFilter,
  Row,
  SummaryFilter,
  Tables,
  Window,
} from './history-database.js';
import { HttpDatabase } from './http-database.js';
import { digestOf, escapeText, isExactRow, readNumber, valueToCells } from './rows.js';

/** A tag cannot be empty. No device has this name, because it lacks a slash. */
const noDevice = '-';
/** The server deletes shard by shard, and goes on when its client gives up. It could then delete what is written afterwards. */
const deleteTimeoutMs = 3_600_000;

/** Two measurements, written as lines and read with InfluxQL. */
export class InfluxDb implements HistoryDatabase {
  /** InfluxQL cannot add the value after a fall in place of the difference. */
  readonly countsMeters = false;
  /** Conditions in one statement. The server reads them by recursion. */
  readonly removedAtOnce = 100;
  readonly #http: HttpDatabase;
  readonly #tables: Tables;
  readonly #place: DatabasePlace;
  readonly #writes = new Set<Promise<unknown>>();
  /** Writes wait for it. It never rejects. */
  #expiry: Promise<unknown> = Promise.resolve();

  constructor(place: DatabasePlace) {
    this.#place = place;
    this.#http = new HttpDatabase(place, { ports: [8086, 8086], parameter: 'db' });
    this.#tables = place.tables;
  }

  /** The first point makes a measurement, so this only checks the login and the database. */
  async prepare(): Promise<void> {
    await this.#select(`SELECT ms FROM "${this.#tables.readings}" WHERE time < 0ms LIMIT 1`);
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
    await this.#select(`DELETE FROM "${this.#tables.readings}" WHERE ${where}`, deleteTimeoutMs);
    return true;
  }

  /**
   * A `DELETE` drops the series without points from the index. InfluxDB 1.6 counts among them a series whose first point is being written, and
   * then hides that point until the next one arrives. So writes pause, but not so long that their batch fails.
   */
  expire(beforeMs: number): Promise<void> {
    const { clock, timeoutMs } = this.#place;
    const deleted = Promise.allSettled(this.#writes).then(() => this.#delete(`time < ${beforeMs}ms`));
    this.#expiry = endsInTime(clock, timeoutMs / 3, Promise.allSettled([deleted]));
    return deleted;
  }

  async listDevices(prefix: string, limit: number): Promise<readonly Row[]> {
    const where = prefix === '' ? '' : `WHERE device =~ /^${toPattern(prefix)}/`;
    const list = async (table: string): Promise<readonly Row[]> =>
      (await this.#select(`SHOW TAG VALUES FROM "${table}" WITH KEY = device ${where} LIMIT ${limit}`)).map(
        ({ value }) => withDevice({ device: value }),
      );
    return [...(await list(this.#tables.readings)), ...(await list(this.#tables.entries))];
  }

  async summarize(filter: SummaryFilter): Promise<readonly Row[]> {
    const { originMs, everyMs, needsEnds, limit } = filter;
    const offsetMs = ((originMs % everyMs) + everyMs) % everyMs;
    const select = (columns: readonly string[], condition: string): Promise<readonly Row[]> => {
      const groups = `GROUP BY time(${everyMs}ms, ${offsetMs}ms), device, property fill(none)`;
      return this.#select(
        `SELECT ${columns.join()} FROM "${this.#tables.readings}" WHERE ${selectReadings(filter)}${condition} ${groups}`,
      );
    };
    const cells = needsEnds ? ['type', 'number', 'text'] : [];
    const ends = cells.map((cell) => `first("${cell}") AS first_${cell}, last("${cell}") AS last_${cell}`);
    const counts = 'count(ms) AS readings, min(ms) AS first_ms, max(ms) AS last_ms';
    const all = await select([counts, 'min(number) AS low, max(number) AS high', ...ends], '');
    // One statement, so that the mean is right while reports arrive. JSON has no infinite sum, so the server would fail at huge numbers.
    const small = await select(
      ['count(number) AS numbers, min(number) AS low, max(number) AS high, sum(number) AS total'],
      ` AND "type" != 'text' AND number < 10000000000000000.0 AND number > -10000000000000000.0`,
    );
    const byKey = new Map(small.map((row) => [keyOf(row), row]));
    const join = (row: Row): Row => {
      const period = Math.floor((readNumber(row['time']) - originMs) / everyMs);
      const rough = { ...row, period, numbers: 1 };
      return isExactRow(rough) ? { ...rough, numbers: 0, ...byKey.get(keyOf(row)) } : rough;
    };
    return all.slice(0, limit).map((row) => join(row));
  }

  readReadings(filter: ReadingFilter): Promise<readonly Row[]> {
    const columns = 'device, property, ms, "type", number, "text"';
    return this.#select(
      `SELECT ${columns} FROM "${this.#tables.readings}" WHERE ${selectReadings(filter)} LIMIT ${filter.limit}`,
    );
  }

  async readEntries(filter: EntryFilter): Promise<readonly Row[]> {
    const { devices, kinds, name, limit } = filter;
    const conditions = [isIn(filter), oneOf('kind', kinds)];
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
    return (await this.#select(sql)).map((row) => withDevice({ ...row, ms: row['time'] }));
  }

  close(): Promise<void> {
    return this.#http.close();
  }

  async #delete(condition: string): Promise<void> {
    for (const table of [this.#tables.readings, this.#tables.entries]) {
      await this.#select(`DELETE FROM "${table}" WHERE ${condition}`, deleteTimeoutMs);
    }
  }

  /** The rows of all series, each with the tags of its series. */
  async #select(q: string, timeoutMs?: number): Promise<readonly Row[]> {
    const body = new URLSearchParams({ q }).toString();
    const contentType = 'application/x-www-form-urlencoded';
    const answer: unknown = JSON.parse(
      await this.#http.ask({ path: '/query', parameters: { epoch: 'ms' }, body, contentType, timeoutMs }),
    );
    const [result] = listOf(answer, 'results');
    const error = readField(answer, 'error') ?? readField(result, 'error');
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

function withDevice(row: Row): Row {
  return row['device'] === noDevice ? { ...row, device: '' } : row;
}

function keyOf({ device, property, time }: Row): string {
  return JSON.stringify([device, property, time]);
}

/** A new point replaces only the fields that it has, so each has all. A period has no time of its first point without `ms`. */
function readingToLine({ device, property, timeMs, value }: Reading): string {
  const { type, number = 0, text = '' } = valueToCells(value, escapeField);
  const cells = `ms=${timeMs}i,number=${number},text=${toField(text)},type="${type}"`;
  return `,device=${toTag(device)},property=${toTag(property)} ${cells} ${BigInt(timeMs) * 1_000_000n}`;
}

/** A series has one point at a time. The nanoseconds come from the value, because a tag would make a series for each entry. */
function entryToLine({ device, timeMs, kind, name, value }: HistoryEntry): string {
  const json = JSON.stringify(value);
  const time = BigInt(timeMs) * 1_000_000n + BigInt(digestOf(json) % 1_000_000);
  return `,device=${toTag(device || noDevice)},kind=${kind},name=${toTag(name)} value=${toField(escapeField(json))} ${time}`;
}

/** Lines have no escape for a line break, and none for a backslash at the end of a tag. */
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
  return `${isIn(filter)} AND ${oneOf('device', filter.devices)}${paths === undefined ? '' : ` AND property =~ /^(${paths})([.]|$)/`}`;
}

function isIn({ fromMs, toMs }: Omit<Window, 'limit'>): string {
  return `time >= ${fromMs}ms AND time < ${toMs}ms`;
}

function oneOf(tag: string, texts: readonly string[]): string {
  return `(${texts.map((text) => `"${tag}" = '${escapeTag(text).replaceAll("'", String.raw`\'`)}'`).join(' OR ')})`;
}

function toPattern(text: string): string {
  return escapeTag(text).replaceAll(/\W/gu, (char) => `\\x{${char.codePointAt(0)?.toString(16)}}`);
}
