import { readField } from '../../base/errors.ts';
import { escapeControls } from '../../base/log-text.ts';

/**
 * Returns the line that `dev` prints for an event below `/alarm`, or `undefined` if the event is not a change of an
 * alarm.
 */
export function toAlarmLine(value: unknown): string | undefined {
  const names = ['rule', 'key', 'change', ...(readField(value, 'change') === 'severity' ? ['severity'] : [])];
  const words = names.map((name) => readField(value, name));
  const reason = readField(value, 'change') === 'raised' ? readField(value, 'reason') : undefined;
  const why = typeof reason === 'string' ? `: ${escapeControls(reason)}` : '';
  return words.every((word) => typeof word === 'string') ? `alarm ${words.join(' ')}${why}` : undefined;
}
