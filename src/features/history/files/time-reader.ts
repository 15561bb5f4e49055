import { DateColumn, findTimeOfDay } from '../../../config/table-dates.ts';
import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import { timeToText } from '../../../base/date-text.ts';
import { describeGiven } from '../../../base/option-checks.ts';
import { findTimesInZone, type Offsets } from '../../../base/time/zone-offsets.ts';
import { findDateMs, findWrittenTime, openZone } from '../query/time-text.ts';
import { type FileColumn, invalid } from './file-columns.ts';
import { cellToText } from './read-cells.ts';
import type { FileOptions } from './file-options.ts';
import { findTimeOfDayInCell, isHour, midnight } from './time-columns.ts';
import { toAbbreviatedTime } from './zone-abbreviations.ts';

export interface RowTime {
  /** The possible times of the row: two in the repeated hour at the end of daylight saving time, and otherwise one. */
  readonly timesMs: readonly number[];
  /** The wall-clock time, read as if it were UTC. Only set for a local time. */
  readonly clockMs?: number;
}

interface Zone {
  readonly name: string;
  readonly offsetAt: Offsets;
}

const dayMs = 86_400_000;
/** The serial number of 1970-01-01 in each of the spreadsheet date systems. */
const epochDays = { days1900: 25_569, days1904: 24_107 };
const orderLabels = { dmy: 'day first', mdy: 'month first', ymd: 'year first' };
const orderRemedy = 'give --date-format with the right order';
/** A date without separators, such as `202601310800`. */
const compactDate = /^(20[0-6]\d)(0[1-9]|1[0-2])(0[1-9]|[12]\d|3[01])(?:([01]\d|2[0-4])([0-5]\d)?([0-5]\d)?)?$/;
const epochPattern = /^\d{9,19}(?:[.,]\d+)?$/;
/** A zone in a column title, as in `Date/time UTC` or `Date Time, GMT-04:00`, but not `Time (GMT/BST)`. */
const titleZone = /(?:^|[\s_,([])((?:UTC|GMT) ?(?:[+-][\d:]{1,5})?)(?:[)\]]|[ _](?:date|time)\w*)?$/i;
/** Size of the cache of zone offsets: the days of a century. */
const cachedDaysMax = 36_500;

/**
 * Parses the time of each row of a file whose readings are imported into a history. A time may be a date, an epoch
 * timestamp or a spreadsheet's day number, and its time of day may be in a second column. A "bare hour" is a time of
 * day without minutes, such as `15`.
 *
 * First pass every row to `learn`, because formats such as the order of day and month can only be inferred from the
 * whole column.
 */
export class TimeReader {
  readonly #options: FileOptions;
  readonly #timeIndex: number;
  /** The index of the separate time-of-day column, or -1 if there is none. */
  readonly #timeOfDayIndex: number;
  /** True if the column title ends in `ms`, so that numeric times are always milliseconds. */
  readonly #isMs: boolean;
  readonly #dates: DateColumn;
  /** The spreadsheet's day number for 1970-01-01. Undefined unless `--date-format` names a spreadsheet date system. */
  readonly #epochDay: number | undefined;
  readonly #zone: Zone | undefined;
  /** True if some numeric time cannot be a `compactDate`. All numeric times are then read as epoch timestamps. */
  #hasEpoch: boolean;
  /** True if some date begins with its year, and so needs no order of day and month. */
  #hasYearFirst = false;
  /** The bare hours seen in a time-of-day column that the user has named. */
  readonly #bareHours = new Set<number>();
  /** True if that column has other numbers too. Next to `48` or `130`, `15` is a period or a minute, not an hour. */
  #hasNonHourNumbers = false;

  /** Throws `invalid-options` for an unknown zone. */
  constructor(columns: readonly FileColumn[], options: FileOptions) {
    const { dateFormat: format, zone } = options;
    const countsDays = format === 'days1900' || format === 'days1904';
    const optionZone = zone === undefined ? undefined : { name: zone, offsetAt: cacheByDay(openZone(zone)) };
    this.#options = options;
    this.#timeIndex = columns.findIndex(({ role }) => role === 'time');
    this.#timeOfDayIndex = columns.findIndex(({ role }) => role === 'time of day');
    const title = columns[this.#timeIndex]?.title ?? '';
    this.#isMs = /ms$/i.test(title);
    this.#hasEpoch = this.#isMs;
    this.#dates = new DateColumn(countsDays ? undefined : format, title);
    this.#epochDay = countsDays ? epochDays[format] : undefined;
    this.#zone = chooseZone(
      optionZone,
      findTitleZone(columns[this.#timeOfDayIndex]) ?? findTitleZone(columns[this.#timeIndex]),
    );
  }

  /** True if the meaning of a row's time depends on what `learn` saw in other rows. */
  get dependsOnFile(): boolean {
    return this.#bareHours.size > 0 || (this.#options.dateFormat === undefined && this.#dates.example !== undefined);
  }

  /** True if the bare hours never include 0, so that hour 1 could also mean the first hour of the day. */
  get isHourZeroMissing(): boolean {
    return this.#hasHours && !this.#bareHours.has(0);
  }

  get #hasHours(): boolean {
    return this.#bareHours.size > 0 && !this.#hasNonHourNumbers;
  }

  learn(cells: readonly unknown[]): void {
    const text = cellToText(cells[this.#timeIndex]).trim();
    if (epochPattern.test(text)) this.#hasEpoch ||= !compactDate.test(text);
    else if (/^\d{4}\D/.test(text)) this.#hasYearFirst = true;
    else this.#dates.learn(text);
    if (this.#options.timeColumn?.length !== 2) return;
    const timeOfDay = cellToText(cells[this.#timeOfDayIndex]).trim();
    if (isHour(timeOfDay)) this.#bareHours.add(Number(timeOfDay));
    else this.#hasNonHourNumbers ||= /\d/.test(timeOfDay);
  }

  /**
   * Throws `invalid-value` if the file does not reveal whether the day or the month comes first. It does not throw if
   * the file also has unambiguous formats, such as ISO dates: only the ambiguous rows are then rejected, by `read`.
   */
  checkDateOrder(): void {
    if (!this.#hasYearFirst && !this.#hasEpoch) this.#dates.findIso(this.#dates.example ?? '', orderRemedy);
  }

  /** Returns the time of a row as written in the file. */
  toText(cells: readonly unknown[]): string {
    const date = cellToText(cells[this.#timeIndex]).trim();
    if (this.#timeOfDayIndex < 0 || date === '') return date;
    const clock = cellToText(cells[this.#timeOfDayIndex]).trim();
    return `${date.replace(midnight, '')} ${findTimeOfDayInCell(this.#hasHours ? `${clock}:00` : clock) ?? clock}`;
  }

  /** Parses the time of a row. Throws `invalid-value`. */
  read(cells: readonly unknown[]): RowTime {
    const dateMs = findDateMs(cells[this.#timeIndex]);
    if (dateMs !== undefined) return { timesMs: [dateMs] };
    const text = this.toText(cells);
    if (text === '') throw invalid('the time is empty');
    if (epochPattern.test(text) && (this.#hasEpoch || !compactDate.test(text))) {
      return { timesMs: [epochToMs(text, this.#isMs)] };
    }
    const withDate = text.replace(/^\d{5,}(?:[.,]\d+)?(?= |$)/, (number) => this.#numberToDate(number));
    return this.#readIso(this.#dates.findIso(withDate, orderRemedy) ?? '', text);
  }

  #readIso(iso: string, text: string): RowTime {
    const [plain = '', abbreviation] = iso.split(/([a-z]{3,4})$/i);
    const written = findWrittenTime(plain);
    if (written === undefined) {
      throw invalid(`write the time as 2026-01-31T08:00:00Z, not as ${describeGiven(text)}`);
    }
    const { clockMs, offsetMs } = written;
    if (offsetMs !== undefined) return { timesMs: [clockMs - offsetMs] };
    if (abbreviation !== undefined) {
      return { timesMs: [toAbbreviatedTime(clockMs, abbreviation, this.#zone?.offsetAt)] };
    }
    if (this.#zone === undefined) {
      throw invalid(`${text} names no time zone: give --zone, such as UTC or Europe/Berlin`);
    }
    const timesMs = findTimesInZone(clockMs, this.#zone.offsetAt);
    if (timesMs.length > 0) return { timesMs, clockMs };
    throw invalid(
      `the clocks skip ${text} in this zone: for a clock without summer time, give a --zone such as Etc/GMT-1`,
    );
  }

  /** Describes how the time of this row is interpreted. The row must have a valid time. */
  describe(cells: readonly unknown[]): string {
    const {
      timesMs: [timeMs = 0],
      clockMs,
    } = this.read(cells);
    const [order, other] = this.#dates.orders;
    const parts = [
      `${this.toText(cells) || 'the first'} is ${timeToText(timeMs)}`,
      other === undefined ? order && orderLabels[order] : undefined,
      clockMs === undefined ? undefined : `zone ${this.#zone?.name}`,
    ];
    return parts.filter((part) => part !== undefined).join(', ');
  }

  #numberToDate(number: string): string {
    const [, year, month, day, hour, minute = '00', second = '00'] = compactDate.exec(number) ?? [];
    if (year !== undefined) return `${year}-${month}-${day}${hour === undefined ? '' : `T${hour}:${minute}:${second}`}`;
    // A spreadsheet's day number has five digits. A longer number is left unchanged, and is refused as an invalid time.
    if (/^\d{6}/.test(number)) return number;
    if (this.#epochDay === undefined) {
      throw invalid(
        `if ${number} counts days as in a spreadsheet, give --date-format days1900, or days1904 for that system`,
      );
    }
    const seconds = Math.round((Number(number.replace(',', '.')) - this.#epochDay) * 86_400);
    return timeToText(1000 * seconds)
      .slice(0, -1)
      .replace(midnight, '');
  }
}

/** `--zone` wins over the title, because a title such as `Time (GMT)` is often left unchanged in summer. */
function chooseZone(optionZone: Zone | undefined, zoneOfTitle: Zone | undefined): Zone | undefined {
  if (optionZone === undefined || zoneOfTitle === undefined) return optionZone ?? zoneOfTitle;
  return { ...optionZone, name: `${optionZone.name} from --zone, instead of ${zoneOfTitle.name}` };
}

function findTitleZone(column: FileColumn | undefined): Zone | undefined {
  const zone = titleZone.exec(column?.title ?? '')?.[1]?.replace(' ', '') ?? '';
  const offsetMs = findWrittenTime(`2000-01-01T${findTimeOfDay(`00:00${zone}`)}`)?.offsetMs;
  return offsetMs === undefined ? undefined : { name: `${zone} as the title says`, offsetAt: () => offsetMs };
}

/** Caches zone offsets by day. Getting an offset from the runtime takes longer than parsing the rest of a row. */
function cacheByDay(offsetAt: Offsets): Offsets {
  const cache = new BoundedMap<number, readonly [startMs: number, endMs: number]>(cachedDaysMax);
  return (timeMs) => {
    const day = Math.floor(timeMs / dayMs);
    let offsets = cache.get(day);
    if (offsets === undefined) cache.set(day, (offsets = [offsetAt(day * dayMs), offsetAt((day + 1) * dayMs)]));
    // If the offset changes during this day, look up the exact time.
    return offsets[0] === offsets[1] ? offsets[0] : offsetAt(timeMs);
  };
}

/**
 * Parses an epoch timestamp. The number of digits distinguishes seconds from milli-, micro- and nanoseconds, for all
 * times since 1973.
 */
function epochToMs(text: string, isMs: boolean): number {
  const [whole = '', fraction = ''] = text.split(/[.,]/);
  if (isMs) return Number(whole);
  if (whole.length <= 11) return Number(whole + fraction.padEnd(3, '0').slice(0, 3));
  return Number(whole.slice(0, whole.length - 3 * Math.floor((whole.length - 12) / 3)));
}
