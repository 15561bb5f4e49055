import type { HistoryAggregate } from '../../../src/features/history/api.js';
import type { Alarm } from '../../../src/features/rules/api/rule-state.js';
import type { AlarmMark, Span } from '../../ui/chart-lines.js';

/** A time of which the history may lack readings. */
interface Gap extends Span {
  readonly why: string;
}

/** A limit for single readings says nothing about these. */
const accumulated: ReadonlySet<HistoryAggregate> = new Set(['sum', 'count', 'increase', 'integral', 'hoursInState']);

/** Takes the gaps out of the notes of an answer. Nodes of all releases write them as `gapsToNotes` does. `unlisted` counts the older ones. */
export function splitNotes(notes: readonly string[] = []): {
  readonly gaps: readonly Gap[];
  readonly unlisted: number;
  readonly others: readonly string[];
} {
  const found = { gaps: new Array<Gap>(), unlisted: 0, others: new Array<string>() };
  for (const note of notes) {
    const [, from = '', to = '', why] = /^from (\S+Z) to (\S+Z) (.+)/.exec(note) ?? [];
    const more = /^the range has (\d+) more such gaps$/.exec(note)?.[1];
    if (why !== undefined) found.gaps.push({ fromMs: Date.parse(from), toMs: Date.parse(to), why });
    else if (more === undefined) found.others.push(note);
    else found.unlisted += Number(more);
  }
  return found;
}

/** The properties that have raised these alarms, in their order. */
export function listAlarmed(alarms: readonly Pick<Alarm, 'readings'>[]): readonly string[] {
  return [...new Set(alarms.flatMap(({ readings = [] }) => readings.flatMap(({ property }) => property ?? [])))];
}

/** Moves the items of some properties to the front. */
export function putFirst<Item extends { readonly property: string }>(
  items: readonly Item[],
  first: readonly string[] = [],
): readonly Item[] {
  const front = first.flatMap((one) => items.filter(({ property }) => property === one));
  return [...new Set([...front, ...items])];
}

/** What the chart of a property shows of these alarms. */
export function alarmsToMarks(
  alarms: readonly Pick<Alarm, 'rule' | 'raisedMs' | 'readings'>[],
  property: string,
  aggregate: HistoryAggregate,
): readonly AlarmMark[] {
  return alarms.flatMap(({ rule, raisedMs, readings }) => {
    const reading = readings?.find((one) => one.property === property);
    return reading === undefined
      ? []
      : { rule, raisedMs, limit: accumulated.has(aggregate) ? undefined : reading.limit };
  });
}
