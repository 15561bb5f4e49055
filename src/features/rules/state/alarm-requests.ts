import { ClusterError, readField } from '../../../core/errors.js';
import type { AlarmRequest } from '../api/rule-state.js';

/** Checks what a person sent. Throws `invalid-value`. */
export function readAlarmRequest(rule: string, key: string, given: unknown): AlarmRequest {
  return {
    rule,
    key,
    id: findText(given, 'id', 512),
    by: findText(given, 'by', 256),
    note: findText(given, 'note', 1024),
  };
}

/** A field that is a text or missing. Throws `invalid-value`. */
export function findText(given: unknown, name: string, lengthMax: number): string | undefined {
  const text = readField(given, name) ?? undefined;
  if (text === undefined || (typeof text === 'string' && text.length <= lengthMax)) return text;
  throw new ClusterError('invalid-value', `${name} must be a text of at most ${lengthMax} characters`);
}
