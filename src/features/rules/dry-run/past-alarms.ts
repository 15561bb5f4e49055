/**
 * Collects and compares the alarms of a run over the history, which replays stored readings through a rule. It shows an
 * author what a change would do: the `edited` version is the one being tried, and the `stored` one is running in the
 * cluster.
 */
import { alarmToDevice } from '../../../cluster/access/alarm-device.ts';
import { estimateMutableBytes } from '../../../base/heap-bytes.ts';
import { findTenant, toOwnName } from '../../../base/tenant-names.ts';
import type { Sliced } from '../../../base/time/slices.ts';
import { type Alarm, alarmSeverities } from '../api/rule-state.ts';
import type { AlarmSpan, PastAlarm, PastRun } from './past-results.ts';

type Raised = Omit<PastAlarm, 'difference' | 'stored'>;

/** Maximum number of alarms in a result. */
const shownMax = 1000;
/** Maximum heap size of an alarm's value. A larger value is replaced with `null`. */
const valueBytesMax = 2000;
/** Priority of an alarm when the result is truncated, lowest first. */
const ranks = { added: 0, removed: 0, changed: 1, same: 2 } as const;

/** The alarms that one version of a rule has raised in a run over the history. */
export class PastAlarms {
  /** The alarms of each key (such as one device), oldest first. Alarms of one key do not overlap. */
  readonly byKey: Map<string, Raised[]> = new Map();
  /** Estimated heap size of the alarms. */
  bytes = 0;

  /** Records a change of an alarm: a raise, a clear or a higher severity. */
  take(alarm: Alarm): void {
    const { key, change, raisedMs, severity, atMs, reason } = alarm;
    const keyAlarms = this.byKey.get(key) ?? [];
    const last = keyAlarms.at(-1);
    if (change === 'raised') {
      const name = alarmToDevice(alarm);
      // A tenant sees the names of its devices without the tenant's prefix.
      const device = findTenant(alarm.rule) === undefined ? name : toOwnName(name);
      const bytes = estimateMutableBytes(alarm.value, valueBytesMax, true);
      const value = bytes > valueBytesMax ? null : alarm.value;
      // Only a name of the form `product/id` is a device.
      keyAlarms.push({
        key,
        ...(device.includes('/') && { device }),
        raisedMs,
        severity,
        ...(reason && { reason }),
        value,
      });
      this.byKey.set(key, keyAlarms);
      this.bytes += 200 + 2 * (reason?.length ?? 0) + (value === null ? 0 : bytes);
    } else if (last !== undefined && change === 'cleared') {
      keyAlarms[keyAlarms.length - 1] = { ...last, clearedMs: atMs };
    } else if (last !== undefined && alarmSeverities.indexOf(severity) < alarmSeverities.indexOf(last.severity)) {
      // The severity has risen: `alarmSeverities` lists the most severe first.
      keyAlarms[keyAlarms.length - 1] = { ...last, severity };
    }
  }
}

/**
 * Compares the alarms of the edited and the stored rule. Each alarm is paired with the first one of the other version
 * that has the same key and overlaps it.
 */
export function* compareAlarms(
  edited: PastAlarms['byKey'],
  stored: PastAlarms['byKey'],
): Sliced<Pick<PastRun, 'counts' | 'alarms'>> {
  const counts = { added: 0, removed: 0, changed: 0, same: 0 };
  let shown: PastAlarm[] = [];
  for (const key of new Set([...edited.keys(), ...stored.keys()])) {
    for (const alarm of pairAlarms(edited.get(key) ?? [], stored.get(key) ?? [])) {
      counts[alarm.difference] += 1;
      // Truncate the list whenever it reaches four times the limit, which bounds both the memory and the sorting.
      if (shown.push(alarm) < 4 * shownMax) continue;
      shown = chooseShown(shown);
      yield;
    }
  }
  return { counts, alarms: chooseShown(shown).toSorted(byTime) };
}

function* pairAlarms(edited: readonly Raised[], stored: readonly Raised[]): Generator<PastAlarm> {
  for (let [left, right] = [0, 0]; left < edited.length || right < stored.length;) {
    const [editedAlarm, storedAlarm] = [edited[left], stored[right]];
    if (editedAlarm !== undefined && (storedAlarm === undefined || endsBefore(editedAlarm, storedAlarm))) {
      yield { ...editedAlarm, difference: 'added' };
      left += 1;
    } else if (storedAlarm !== undefined && (editedAlarm === undefined || endsBefore(storedAlarm, editedAlarm))) {
      yield { ...storedAlarm, difference: 'removed' };
      right += 1;
    } else if (editedAlarm !== undefined && storedAlarm !== undefined) {
      const { key: _key, device: _device, value: _value, reason: _reason, ...span } = storedAlarm;
      const isSame =
        editedAlarm.raisedMs === span.raisedMs &&
        editedAlarm.clearedMs === span.clearedMs &&
        editedAlarm.severity === span.severity;
      yield isSame ? { ...editedAlarm, difference: 'same' } : { ...editedAlarm, difference: 'changed', stored: span };
      [left, right] = [left + 1, right + 1];
    }
  }
}

function endsBefore({ clearedMs = Infinity }: AlarmSpan, { raisedMs }: AlarmSpan): boolean {
  return clearedMs <= raisedMs;
}

function chooseShown(alarms: readonly PastAlarm[]): PastAlarm[] {
  return alarms
    .toSorted((left, right) => ranks[left.difference] - ranks[right.difference] || byTime(left, right))
    .slice(0, shownMax);
}

function byTime(left: PastAlarm, right: PastAlarm): number {
  return left.raisedMs - right.raisedMs || (left.key < right.key ? -1 : 1);
}
