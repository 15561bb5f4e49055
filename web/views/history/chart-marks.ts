/**
 * Prepares what the console's history charts show besides the stored device readings: the gaps in which readings may be
 * missing, and a mark for each alarm, with its time span and the limit that was crossed. It also moves
 * the properties with alarms to the front.
 */
import type { HistoryAggregate } from '../../../src/features/history/api.ts';
import type { Alarm } from '../../../src/features/rules/api/rule-state.ts';
import type { AlarmMark, Span } from '../../ui/chart-lines.ts';
import type { Episode } from '../alarms/alarm-episodes.ts';

/** An active or a past alarm. */
export type ChartAlarm = Pick<Episode, 'rule' | 'key' | 'raisedMs' | 'endedMs' | 'readings'>;

/** A time span in which readings may be missing from the history. */
interface Gap extends Span {
  readonly why: string;
}

/**
 * Aggregates that accumulate readings. An alarm limit applies to single readings, so it is not drawn on their charts.
 */
const accumulatingAggregates: ReadonlySet<HistoryAggregate> = new Set([
  'sum',
  'count',
  'increase',
  'integral',
  'hoursInState',
]);

/**
 * Parses the gaps out of the notes of a history query result. The notes are plain sentences, and nodes
 * write a gap as `from TIME to TIME REASON`. `unlistedGapCount` is the number of older gaps that the notes only count,
 * and `others` has the remaining notes.
 */
export function splitNotes(notes: readonly string[] = []): {
  readonly gaps: readonly Gap[];
  readonly unlistedGapCount: number;
  readonly others: readonly string[];
} {
  const found = { gaps: new Array<Gap>(), unlistedGapCount: 0, others: new Array<string>() };
  for (const note of notes) {
    const [, from = '', to = '', why] = /^from (\S+Z) to (\S+Z) (.+)/.exec(note) ?? [];
    const more = /^the range has (\d+) more such gaps$/.exec(note)?.[1];
    if (why !== undefined) found.gaps.push({ fromMs: Date.parse(from), toMs: Date.parse(to), why });
    else if (more === undefined) found.others.push(note);
    else found.unlistedGapCount += Number(more);
  }
  return found;
}

/** Returns the properties that raised these alarms, in the order of the alarms and without duplicates. */
export function listAlarmedProperties(alarms: readonly Pick<Alarm, 'readings'>[]): readonly string[] {
  return [...new Set(alarms.flatMap(({ readings = [] }) => readings.flatMap(({ property }) => property ?? [])))];
}

/** Moves the items whose property is in `first` to the front, in that order. */
export function putFirst<Item extends { readonly property: string }>(
  items: readonly Item[],
  first: readonly string[] = [],
): readonly Item[] {
  const front = first.flatMap((one) => items.filter(({ property }) => property === one));
  return [...new Set([...front, ...items])];
}

/**
 * Joins the active alarms with those from the timeline, and keeps the ones that overlap a span. An alarm that both have
 * is taken from the timeline only if it has ended there.
 */
export function joinAlarms(
  active: readonly ChartAlarm[],
  past: readonly ChartAlarm[],
  span: Span,
): readonly ChartAlarm[] {
  const ended = past.filter(({ endedMs }) => endedMs !== undefined);
  const byId = new Map(
    [...past, ...active, ...ended].map((one) => [JSON.stringify([one.rule, one.key, one.raisedMs]), one]),
  );
  // The span of a range that ends now is as old as its data, so an alarm that has just been raised can lie after it.
  return [...byId.values()].filter(
    (one) => active.includes(one) || (one.raisedMs <= span.toMs && (one.endedMs ?? Infinity) >= span.fromMs),
  );
}

/** Returns the marks to draw on the chart of `property`, one for each alarm that it raised. */
export function alarmsToMarks(
  alarms: readonly Omit<ChartAlarm, 'key'>[],
  property: string,
  aggregate: HistoryAggregate,
): readonly AlarmMark[] {
  return alarms.flatMap(({ rule, raisedMs, endedMs, readings }) => {
    const reading = readings?.find((one) => one.property === property);
    return reading === undefined
      ? []
      : {
          rule,
          raisedMs,
          ...(endedMs !== undefined && { endedMs }),
          limit: accumulatingAggregates.has(aggregate) ? undefined : reading.limit,
        };
  });
}
