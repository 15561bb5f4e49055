import { readField } from '../../../src/base/errors.js';
import type { HistoryEntry } from '../../../src/features/history/api.js';
import { alarmSeverities } from '../../../src/features/rules/api/rule-state.js';

/** One alarm from its raise to its end, as far as some entries of the timeline tell. */
export interface Episode {
  readonly id: string;
  readonly rule: string;
  readonly key: string;
  readonly device: string | undefined;
  /** The highest that it had. */
  readonly severity: string;
  readonly raisedMs: number;
  readonly reason?: string;
  /** That of its first entry, because the one at its end is the good value. */
  readonly value: unknown;
  /** The entries begin with its raise. */
  readonly hasRaise: boolean;
  readonly endedMs?: number;
  /** What people did, and whether it was muted or escalated. */
  readonly handling: readonly string[];
}

/** Joins the changes of each alarm, which come by time. The newest alarm is the first. */
export function entriesToEpisodes(entries: readonly HistoryEntry[]): readonly Episode[] {
  const episodes = new Map<string, Episode>();
  for (const { device, timeMs, name: rule, value: entry } of entries) {
    const [key, severity] = [textOf(entry, 'key'), textOf(entry, 'severity')];
    const raisedMs = Number(readField(entry, 'raisedMs') ?? timeMs);
    const id = JSON.stringify([rule, key, device, raisedMs]);
    const before = episodes.get(id) ?? {
      id,
      rule,
      key,
      device: device || undefined,
      severity,
      raisedMs,
      ...(textOf(entry, 'reason') !== '' && { reason: textOf(entry, 'reason') }),
      value: readField(entry, 'value'),
      hasRaise: textOf(entry, 'change') === 'raised',
      handling: [],
    };
    episodes.set(id, {
      ...before,
      severity: alarmSeverities.find((one) => one === severity || one === before.severity) ?? severity,
      handling: [...new Set([...before.handling, ...describeChange(entry, before)])],
      ...(textOf(entry, 'change') === 'cleared' && { endedMs: timeMs }),
    });
  }
  return [...episodes.values()].toSorted((left, right) => right.raisedMs - left.raisedMs);
}

function describeChange(entry: unknown, before: Episode): readonly string[] {
  const [change, by, note] = [textOf(entry, 'change'), textOf(entry, 'by'), textOf(entry, 'note')];
  const person = `by ${by || 'somebody'}${note && `: ${note}`}`;
  if (change === 'seen') return [`acknowledged ${person}`];
  if (change === 'escalated') return ['escalated'];
  if (change === 'raised') return textOf(entry, 'muted') === '' ? [] : ['muted'];
  // An alarm that ends by itself still names the person who has acknowledged it, perhaps before the range.
  if (change !== 'cleared' || by === '' || before.handling.includes(`acknowledged ${person}`)) return [];
  const isCertain = before.hasRaise || before.handling.some((one) => one.startsWith('acknowledged'));
  return [`${isCertain ? 'cleared' : 'handled'} ${person}`];
}

function textOf(entry: unknown, name: string): string {
  const value = readField(entry, name);
  return typeof value === 'string' ? value : '';
}
