import { durationToText } from '../../../config/units.ts';
import { timeToText } from '../../../base/date-text.ts';
import { escapeControls } from '../../../base/log-text.ts';
import { toJson } from '../../../base/plain-json.ts';
import { aggregateNames } from '../method-options.ts';
import type { CommandRuntime } from '../../../host/commands/command.ts';
import { eachPage } from '../../../host/operations/paging.ts';
import type {
  HistoryAnswer,
  HistoryCompleteness,
  HistoryEntry,
  HistoryInfo,
  HistoryPage,
  HistoryPoint,
} from '../api.ts';
import { resultToRows } from '../query/result-rows.ts';
import { openZone } from '../query/time-text.ts';

/** Lag of the store above which a note is printed. */
const lagMsMax = 10_000;
/** Maximum width to which a table column is padded. Longer cells are not cut. */
const widthMax = 40;

/**
 * Prints notes on what is missing from a result. They go to standard error even with `--json`, so that a script does
 * not miss data silently.
 */
export function noteCompleteness(
  { terminal }: CommandRuntime,
  { completeUntilMs, notes = [] }: HistoryCompleteness,
): void {
  if (terminal.clock.wallMs() - completeUntilMs > lagMsMax) {
    terminal.note(`reports that arrived after ${timeToText(completeUntilMs)} may be missing`);
  }
  for (const note of notes) terminal.note(escapeControls(note));
}

/** Prints a table with one line for each period and series. */
export function printQueryResult(runtime: CommandRuntime, result: HistoryAnswer, zone: string | undefined): void {
  noteCompleteness(runtime, result);
  const [first] = result.series;
  if (first === undefined) {
    runtime.hint('no readings match');
    return;
  }
  const rows = [...resultToRows(result)];
  if (runtime.json) {
    for (const row of rows) runtime.print(row, []);
    return;
  }
  const names = aggregateNames.filter((name) => name in first.values);
  const formatTime = createTimeFormatter(zone);
  const times = new Map(result.timesMs.map((timeMs) => [timeMs, formatTime(timeMs)]));
  const table = [
    ['TIME', 'GROUP', 'PROPERTY', ...names.map((name) => name.toUpperCase())],
    ...rows.map((row) =>
      [times.get(row.timeMs) ?? '', row.group, row.property].concat(names.map((name) => toCell(row[name]))),
    ),
  ];
  const widths: number[] = [];
  for (const cells of table) {
    for (const [at, { length }] of cells.entries()) widths[at] = Math.max(widths[at] ?? 0, Math.min(length, widthMax));
  }
  for (const cells of table) {
    runtime.terminal.line(escapeControls(cells.map((cell, at) => cell.padEnd(widths[at] ?? 0)).join('  ')).trimEnd());
  }
}

/** Prints one line for each point. */
export async function printPoints(
  runtime: CommandRuntime,
  batches: AsyncIterable<HistoryPage<HistoryPoint>>,
  zone: string | undefined,
): Promise<void> {
  const formatTime = createTimeFormatter(zone);
  const toLine = ({ timeMs, device, properties }: HistoryPoint): string =>
    `${formatTime(timeMs)}  ${device}  ${toJson(properties)}`;
  if (!(await printPages(runtime, batches, toLine))) runtime.hint('no readings match');
}

/** Prints one line for each entry of all pages. */
export async function printEntries(
  runtime: CommandRuntime,
  read: (after: string) => Promise<HistoryPage<HistoryEntry>>,
  zone: string | undefined,
): Promise<void> {
  const formatTime = createTimeFormatter(zone);
  const toLine = ({ timeMs, device, kind, name, value }: HistoryEntry): string =>
    [formatTime(timeMs), device || '-', kind, name, toJson(value)].join('  ');
  if (!(await printPages(runtime, eachPage(read), toLine))) runtime.hint('no entries match');
}

/** Formats the description of one history as a human-readable line. */
export function infoToLine({ name, products, keepMs, keepSummariesMs, database }: HistoryInfo): string {
  const detail = database === undefined ? `summaries ${durationToText(keepSummariesMs)}` : `in ${database}`;
  const retention = `readings ${durationToText(keepMs)}  ${detail}`;
  return escapeControls(`${name}  ${retention}  ${products?.join(', ') ?? 'all other products'}`);
}

/** Prints the items of all pages. Returns false if there were none. */
async function printPages<Item>(
  runtime: CommandRuntime,
  pages: AsyncIterable<HistoryPage<Item>>,
  toLine: (item: Item) => string,
): Promise<boolean> {
  let [isFirst, hasItems] = [true, false];
  for await (const page of pages) {
    if (isFirst) noteCompleteness(runtime, page);
    isFirst = false;
    hasItems ||= page.items.length > 0;
    for (const item of page.items) runtime.print(item, runtime.json ? [] : escapeControls(toLine(item)));
  }
  return hasItems;
}

/**
 * Creates a formatter of times with the UTC offset of `zone`, or in UTC. Throws `invalid-options` for an unknown zone.
 */
export function createTimeFormatter(zone: string | undefined): (timeMs: number) => string {
  if (zone === undefined) return timeToText;
  const offsetAt = openZone(zone);
  return (timeMs) => {
    const minutes = Math.round(offsetAt(timeMs) / 60_000);
    const offset = `${minutes < 0 ? '-' : '+'}${timeToText(Math.abs(minutes) * 60_000).slice(11, 16)}`;
    return timeToText(timeMs + minutes * 60_000).replace('Z', offset);
  };
}

/**
 * Formats a table cell. Rounding to twelve digits hides the floating-point error of sums. `--json` prints all digits.
 */
function toCell(value: unknown): string {
  if (typeof value === 'number') return String(Number.isInteger(value) ? value : Number(value.toPrecision(12)));
  if (typeof value === 'bigint') return String(value);
  return value === null ? '-' : toJson(value);
}
