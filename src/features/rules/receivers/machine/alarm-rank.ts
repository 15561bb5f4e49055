import type { Alarm, AlarmSeverity } from '../../api/rule-state.ts';

const ranks: Readonly<Record<AlarmSeverity | 'ended', number>> = {
  critical: 0,
  major: 1,
  minor: 2,
  warning: 3,
  info: 4,
  ended: 5,
};

/** Returns the sort rank of an alarm: the most urgent is lowest, and cleared alarms come last. */
export function rankOf({ active, severity }: Pick<Alarm, 'active' | 'severity'>): number {
  return ranks[active ? severity : 'ended'];
}
