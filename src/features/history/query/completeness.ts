import { durationToText } from '../../../config/units.js';
import type { HistoryCompleteness } from '../api.js';
import type { NamedStore } from '../history-store.js';
import { hourMs } from '../machine/periods.js';
import type { Asking } from './choose-devices.js';
import type { TimeRange } from './questions.js';

const notesMax = 20;

/**
 * Waits until the stores have caught up as far as they can, and returns the time up to which all are complete. Must be
 * called before a query reads anything.
 */
export async function catchUp(
  { cancel, notes, promised }: Asking,
  stores: readonly NamedStore[],
  { devices, ...range }: TimeRange & { readonly devices: readonly string[] | undefined },
  nowMs: number,
): Promise<number> {
  const answers = await Promise.all(
    stores.map(async (store) => {
      const answer = await store.open().catchUp(range, cancel, devices);
      promised.set(store.name, answer);
      return answer;
    }),
  );
  for (const note of answers.flatMap((answer) => answer.notes ?? [])) notes.add(note);
  return answers.length === 0 ? nowMs : Math.min(...answers.map(({ completeUntilMs }) => completeUntilMs));
}

/** Adds a note if a range begins before the retention period of a history. */
export function noteAge(notes: Set<string>, store: NamedStore, what: 'readings' | 'summaries', ageMs: number): void {
  const keptMs = what === 'readings' ? store.keepMs : store.keepSummariesMs;
  if (ageMs <= keptMs) return;
  const kept = keptMs === store.keepMs ? 'single readings and entries' : 'hourly summaries';
  notes.add(`history ${store.name} keeps ${kept} for ${durationToText(keptMs)}, and the range begins earlier`);
}

/**
 * Adds a note if a period begins or ends inside an hour whose single readings have expired. The first period begins
 * with the range.
 */
export function noteCutHours(
  notes: Set<string>,
  store: NamedStore,
  { fromMs, toMs, startsMs }: TimeRange & { readonly startsMs: readonly number[] },
  nowMs: number,
): void {
  const keptFromMs = nowMs - store.keepMs;
  const isCut = (timeMs: number): boolean =>
    timeMs % hourMs !== 0 && timeMs < keptFromMs && timeMs >= nowMs - store.keepSummariesMs;
  // A range such as the last 90 days nearly always begins inside an hour, which does not deserve a note.
  const endsMs = toMs < keptFromMs ? [fromMs, toMs] : [];
  if (!endsMs.some(isCut) && !startsMs.slice(1).some(isCut)) return;
  const kept = `history ${store.name} keeps only hourly summaries of what is older than ${durationToText(store.keepMs)}`;
  notes.add(`${kept}, and an hour then counts for one period: choose periods that are whole hours in UTC`);
}

/** Builds the fields of a result that describe how complete it is. */
export function toCompleteness(completeUntilMs: number, notes: ReadonlySet<string>): HistoryCompleteness {
  const shown = [...notes].slice(0, notesMax);
  if (notes.size > notesMax) shown.push(`and ${notes.size - notesMax} more notes`);
  return shown.length === 0 ? { completeUntilMs } : { completeUntilMs, notes: shown };
}
