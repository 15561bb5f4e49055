import pc from 'picocolors';
import { timeToText } from '../../../core/date-text.js';
import { toJson } from '../../../core/plain-json.js';
import type { Alarm } from '../api/rule-state.js';
import { escapeControls } from '../../../core/log-text.js';

/** An alarm for a person. */
export function alarmToLine({ rule, key, severity, active, seen, by, raisedMs, value }: Alarm): string {
  const state = active ? (seen ? 'seen' : pc.red('unseen')) : 'cleared';
  const who = by === undefined ? '' : ` by ${escapeControls(by)}`;
  const since = `since ${timeToText(raisedMs)}`;
  return [`${pc.cyan(rule)} ${escapeControls(key)}`, severity, state + who, since, toJson(value).slice(0, 200)].join(
    '  ',
  );
}
