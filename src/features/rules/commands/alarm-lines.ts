import pc from 'picocolors';
import { timeToText } from '../../../core/date-text.js';
import { toJson } from '../../../core/plain-json.js';
import type { Alarm } from '../api/rule-state.js';

/** An alarm for a person. */
export function alarmToLine({ rule, key, severity, active, seen, by, raisedMs, value }: Alarm): string {
  const state = active ? (seen ? 'seen' : pc.red('unseen')) : 'cleared';
  const who = by === undefined ? '' : ` by ${toShown(by)}`;
  const since = `since ${timeToText(raisedMs)}`;
  return [`${pc.cyan(rule)} ${toShown(key)}`, severity, state + who, since, toJson(value).slice(0, 200)].join('  ');
}

/** Devices choose keys, and must not control the terminal. */
function toShown(text: string): string {
  return text.replaceAll(/\p{Cc}/gu, '?');
}
