/**
 * Reconstructs past alarms for the console's Past alarms table. The timeline, which is the stored log of device events
 * and alarms, has one entry for each change of an alarm, such as `raised`, `seen` (acknowledged) or `cleared`. This
 * file merges the entries of each alarm into one *episode*, which is one row of the table.
 */
import { readField } from '../../../src/base/errors.ts';
import type { HistoryEntry } from '../../../src/features/history/api.ts';
import { type AlarmReading, alarmSeverities } from '../../../src/features/rules/api/rule-state.ts';

/** One alarm from its raise to its end, reconstructed from the timeline entries that were loaded. */
export interface Episode {
  readonly id: string;
  readonly rule: string;
  /** The string by which the rule separates its alarms. It usually names a device. */
  readonly key: string;
  readonly device: string | undefined;
  /** Highest severity that the alarm reached. */
  readonly severity: string;
  readonly raisedMs: number;
  readonly reason?: string;
  /** The values at the raise, with their peaks. Not every stored entry has them. */
  readonly readings?: readonly AlarmReading[];
  /** Value of the first entry. The entry that clears the alarm has the value that is back to normal. */
  readonly value: unknown;
  /** Whether the first loaded entry is the raise. If false, the alarm began before the loaded entries. */
  readonly hasRaise: boolean;
  readonly endedMs?: number;
  /** Descriptions of what users did with the alarm, and of whether it was muted or escalated. */
  readonly handling: readonly string[];
}

/** Groups timeline entries, which must be in time order, into one episode per alarm. Returns the newest alarm first. */
export function entriesToEpisodes(entries: readonly HistoryEntry[]): readonly Episode[] {
  const episodes = new Map<string, Episode>();
  for (const { device, timeMs, name: rule, value: entry } of entries) {
    const [key, severity] = [textOf(entry, 'key'), textOf(entry, 'severity')];
    const raisedMs = Number(readField(entry, 'raisedMs') ?? timeMs);
    const id = JSON.stringify([rule, key, device, raisedMs]);
    const episode = episodes.get(id) ?? {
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
      ...episode,
      // `alarmSeverities` is sorted from highest to lowest, so this selects the higher of the two.
      severity: alarmSeverities.find((one) => one === severity || one === episode.severity) ?? severity,
      handling: [...new Set([...episode.handling, ...describeChange(entry, episode)])],
      ...readReadings(entry),
      ...(textOf(entry, 'change') === 'cleared' && { endedMs: timeMs }),
    });
  }
  return [...episodes.values()].toSorted((left, right) => right.raisedMs - left.raisedMs);
}

function readReadings(entry: unknown): Pick<Episode, 'readings'> {
  const stored = readField(entry, 'readings');
  return Array.isArray(stored) ? { readings: stored.map((one) => toReading(one)) } : {};
}

function toReading(one: unknown): AlarmReading {
  const [value, limit, peak] = ['value', 'limit', 'peak'].map((name) => readField(one, name));
  const [property, unit] = [textOf(one, 'property'), textOf(one, 'unit')];
  return {
    name: textOf(one, 'name'),
    value,
    // What was current at the time of an entry is not current today, so no newer value is shown.
    current: value,
    ...(property !== '' && { property }),
    ...(unit !== '' && { unit }),
    ...(typeof limit === 'number' && { limit }),
    ...(typeof peak === 'number' && { peak }),
  };
}

/** Describes an entry for the `handling` list. `episode` is the episode up to that entry. */
function describeChange(entry: unknown, episode: Episode): readonly string[] {
  const [change, by, note] = [textOf(entry, 'change'), textOf(entry, 'by'), textOf(entry, 'note')];
  const person = `by ${by || 'somebody'}${note && `: ${note}`}`;
  if (change === 'seen') return [`acknowledged ${person}`];
  if (change === 'escalated') return ['escalated'];
  if (change === 'raised') return textOf(entry, 'muted') === '' ? [] : ['muted'];
  // What remains is to say who cleared the alarm. In a `cleared` entry, `by` names the user who cleared it by hand. But
  // if the alarm cleared by itself, `by` names the user who had acknowledged it, and then there is nothing to add. If
  // the acknowledgement may be older than the loaded entries, the two cases cannot be told apart, and the neutral word
  // "handled" is used.
  if (change !== 'cleared' || by === '' || episode.handling.includes(`acknowledged ${person}`)) return [];
  const isCertain = episode.hasRaise || episode.handling.some((one) => one.startsWith('acknowledged'));
  return [`${isCertain ? 'cleared' : 'handled'} ${person}`];
}

function textOf(entry: unknown, name: string): string {
  const value = readField(entry, name);
  return typeof value === 'string' ? value : '';
}
