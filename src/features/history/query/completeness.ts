/**
 * Determines how complete the result of a history query is. A store can lag behind the reports of devices, and it
 * deletes old data: single readings after `keepMs`, and their hourly summaries after `keepSummariesMs`. A result
 * therefore says up to which time it is complete, and has notes, which are warnings for the user.
 */
import { durationToText } from '../../../config/units.ts';
import type { HistoryCompleteness } from '../api.ts';
import type { NamedStore } from '../history-store.ts';
import { hourMs } from '../machine/periods.ts';
import type { QueryContext } from './choose-devices.ts';
import type { TimeRange } from './query-fields.ts';

const notesMax = 20;

/**
 * Waits until the stores have caught up as far as they can, and returns the time up to which all are complete. Must be
 * called before a query reads anything. It saves each store's response in `promised`, which later reads pass back to
 * that store.
 */
export async function catchUp(
  { cancel, notes, promised }: QueryContext,
  stores: readonly NamedStore[],
  { devices, ...range }: TimeRange & { readonly devices: readonly string[] | undefined },
  nowMs: number,
): Promise<number> {
  const responses = await Promise.all(
    stores.map(async (store) => {
      const response = await store.open().catchUp(range, cancel, devices);
      promised.set(store.name, response);
      return response;
    }),
  );
  for (const note of responses.flatMap((response) => response.notes ?? [])) notes.add(note);
  return responses.length === 0 ? nowMs : Math.min(...responses.map(({ completeUntilMs }) => completeUntilMs));
}

/** Adds a note if a range begins before the retention period of a history. */
export function noteAge(notes: Set<string>, store: NamedStore, what: 'readings' | 'summaries', ageMs: number): void {
  const retentionMs = what === 'readings' ? store.keepMs : store.keepSummariesMs;
  if (ageMs <= retentionMs) return;
  const retained = retentionMs === store.keepMs ? 'single readings and entries' : 'hourly summaries';
  notes.add(`history ${store.name} keeps ${retained} for ${durationToText(retentionMs)}, and the range begins earlier`);
}

/**
 * Adds a note if a period begins or ends inside an hour whose single readings have expired. The first period begins
 * with the range.
 */
export function noteSplitHours(
  notes: Set<string>,
  store: NamedStore,
  { fromMs, toMs, startsMs }: TimeRange & { readonly startsMs: readonly number[] },
  nowMs: number,
): void {
  const retainedFromMs = nowMs - store.keepMs;
  const splitsHour = (timeMs: number): boolean =>
    timeMs % hourMs !== 0 && timeMs < retainedFromMs && timeMs >= nowMs - store.keepSummariesMs;
  // Check the ends of the range only if all of it has expired. A range that reaches the present, such as the last 90
  // days, nearly always begins inside an hour, and a note on every such query would be noise.
  const endsMs = toMs < retainedFromMs ? [fromMs, toMs] : [];
  if (!endsMs.some(splitsHour) && !startsMs.slice(1).some(splitsHour)) return;
  const retained = `history ${store.name} keeps only hourly summaries of what is older than ${durationToText(store.keepMs)}`;
  notes.add(`${retained}, and an hour then counts for one period: choose periods that are whole hours in UTC`);
}

/** Builds the fields of a result that describe how complete it is. */
export function toCompleteness(completeUntilMs: number, notes: ReadonlySet<string>): HistoryCompleteness {
  const shown = [...notes].slice(0, notesMax);
  if (notes.size > notesMax) shown.push(`and ${notes.size - notesMax} more notes`);
  return shown.length === 0 ? { completeUntilMs } : { completeUntilMs, notes: shown };
}
