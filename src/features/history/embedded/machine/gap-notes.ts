/**
 * The notes with which a query result of an embedded history explains to the user what may be missing from it. A gap is
 * a time range for which data was not recorded, was lost or was left out.
 */
import { timeToText } from '../../../../base/date-text.ts';
import { dayMs, dayOf, type HistoryGap } from './manifest.ts';

const notesMax = 10;
const reasonMessages: Readonly<Record<HistoryGap['reason'], string>> = {
  'not-recorded': 'reports may be missing, because the history did not record',
  unacknowledged:
    'the history did not record: connects, messages at QoS 0 and plain publishes may be missing, but no acknowledged report, unless the nodes were restored from a backup',
  lost: 'stored data was lost',
  'names-lost':
    'the list of devices was lost, so until it is rebuilt an answer may lack devices that have not reported since: name them in the question',
  'too-late': 'late reports were left out, because only the summaries of their hours were left',
};

/**
 * Note for late reports on days whose raw readings were deleted. Whether they cause a gap is not known until compaction
 * adds them to the hourly summaries.
 */
export const unsettledNote = 'some late reports may be left out, because only the summaries of their hours are left';

/**
 * Returns a note if the range has days that are within the retention now, but whose readings were deleted under a
 * shorter one.
 */
export function goneDaysToNotes(
  // Days are counted since the Unix epoch. Raw readings were deleted for the days before `goneBeforeDay`.
  { firstKeptDay, goneBeforeDay }: { readonly firstKeptDay: number; readonly goneBeforeDay: number },
  { fromMs, toMs }: { fromMs: number; toMs: number },
): readonly string[] {
  if (Math.max(firstKeptDay, dayOf(fromMs)) >= Math.min(goneBeforeDay, dayOf(toMs - 1) + 1)) return [];
  const deleted = `readings before ${timeToText(goneBeforeDay * dayMs)} were deleted under a shorter keep`;
  return [`${deleted}: only those that came since are there singly, and aggregates count each hour as a whole`];
}

/** Returns the notes for the gaps that overlap the range. The console parses the times from these strings. */
export function gapsToNotes(gaps: readonly HistoryGap[], range: { fromMs: number; toMs: number }): readonly string[] {
  const overlapping = gaps.filter(({ fromMs, toMs }) => fromMs < range.toMs && toMs > range.fromMs);
  const notes = overlapping.slice(-notesMax).map(({ fromMs, toMs, reason }) => {
    return `from ${timeToText(fromMs)} to ${timeToText(toMs)} ${reasonMessages[reason]}`;
  });
  return overlapping.length > notesMax
    ? [...notes, `the range has ${overlapping.length - notesMax} more such gaps`]
    : notes;
}
