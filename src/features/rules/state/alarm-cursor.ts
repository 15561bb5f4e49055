import type { Alarm } from '../api/rule-state.ts';

/** Returns the sort key of an alarm in a list, which is also the paging cursor. */
export function alarmToCursor({ rule, key, edge }: Alarm): string {
  // The tab sorts before the characters of a key, so the alarms of one key stay together.
  return edge === undefined ? `${rule} ${key}` : `${rule} ${key}\t${edge}`;
}
