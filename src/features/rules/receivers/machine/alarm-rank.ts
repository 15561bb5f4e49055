import type { Alarm, AlarmSeverity } from '../../api/rule-state.js';

const ranks: Readonly<Record<AlarmSeverity | 'ended', number>> = {
  critical: 0,
  major: 1,
  minor: 2,
  warning: 3,
  info: 4,
  ended: 5,
};

/** Sorts the most urgent alarm first, and those that have ended last. */
export function rankOf({ active, severity }: Pick<Alarm, 'active' | 'severity'>): number {
  return ranks[active ? severity : 'ended'];
}
