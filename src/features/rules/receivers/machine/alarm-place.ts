import type { Alarm } from '../../api/rule-state.ts';

/** Returns the `place` of the messages about an alarm. */
export function placeOf({ rule, key }: Pick<Alarm, 'rule' | 'key'>): string {
  return `${rule} ${key}`;
}
