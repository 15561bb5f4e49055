/**
 * Validates the requests with which people acknowledge or clear an alarm. An alarm is addressed by its rule and its
 * *key*, the value of the rule's `each`, such as a device name. A request may also have the `id` of the alarm, a
 * `note`, and `by`, the name of the person.
 */
import { userHeader } from '../../../cluster/access/system-names.js';
import type { BusEvent } from '../../../cluster/bus/api.js';
import { ClusterError, readField } from '../../../base/errors.js';
import { findTenant } from '../../../base/tenant-names.js';
import type { Alarm, AlarmRequest } from '../api/rule-state.js';

const byLengthMax = 256;

/** Validates a request to acknowledge or clear an alarm. Throws `invalid-value`. */
export function readAlarmRequest(rule: string, key: string, input: unknown): AlarmRequest {
  return {
    rule,
    key,
    id: findStringField(input, 'id', 512),
    by: findStringField(input, 'by', byLengthMax),
    note: findStringField(input, 'note', 1024),
  };
}

/**
 * Puts the authenticated account first in `by`, because the history presents that field as trustworthy. An account may
 * act for a person, as in `panel for ann`.
 */
export function inNameOfAccount(request: AlarmRequest, headers: BusEvent['headers']): AlarmRequest {
  const account = headers[userHeader];
  if (account === undefined) return request;
  const { by = account } = request;
  return { ...request, by: by === account ? by : `${account} for ${by}`.slice(0, byLengthMax) };
}

/**
 * Checks the request of a caller who is restricted to some devices. The entry point has verified only that the key
 * names one of them, so the request is bound to the id of `alarm`, the current alarm of that key. Throws `not-found` if
 * there is none, or if the alarm belongs to a tenant that the key does not name.
 */
export function toCheckedRequest(request: AlarmRequest, alarm: Alarm | undefined): AlarmRequest {
  const { rule, key, id } = request;
  if (alarm !== undefined && (alarm.tenant === undefined || alarm.tenant === findTenant(key))) {
    return { ...request, id: id ?? alarm.id };
  }
  throw new ClusterError('not-found', `rule ${rule} has no alarm ${id ?? `for the key ${key}`}`);
}

/** Reads an optional string field. Throws `invalid-value` if it has another type or is too long. */
export function findStringField(input: unknown, name: string, lengthMax: number): string | undefined {
  const text = readField(input, name) ?? undefined;
  if (text === undefined || (typeof text === 'string' && text.length <= lengthMax)) return text;
  throw new ClusterError('invalid-value', `${name} must be a string of at most ${lengthMax} characters`);
}
