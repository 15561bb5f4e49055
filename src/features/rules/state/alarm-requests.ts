/**
 * Validates the requests with which people acknowledge or clear an alarm. An alarm is addressed by its rule and its
 * *key*, the value of the rule's `each`, such as a device name. A request may also have the `id` of the alarm, a
 * `note`, and `by`, the name of the person.
 */
import { userHeader } from '../../../cluster/access/system-names.ts';
import type { BusEvent } from '../../../cluster/bus/api.ts';
import { ClusterError, readField } from '../../../base/errors.ts';
import { findTenant } from '../../../base/tenant-names.ts';
import type { Alarm, AlarmRequest } from '../api/rule-state.ts';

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
 * Makes `by` begin with the authenticated account. The caller can write any name there, but the alarm history shows the
 * field as a fact. If the account `panel` sends `by: ann`, the result is `panel for ann`.
 */
export function attributeToAccount(request: AlarmRequest, headers: BusEvent['headers']): AlarmRequest {
  const account = headers[userHeader];
  if (account === undefined) return request;
  const { by = account } = request;
  return { ...request, by: by === account ? by : `${account} for ${by}`.slice(0, byLengthMax) };
}

/**
 * Checks the request of a caller who may access only some devices. The node that accepted the request has verified that
 * the key names one of them, but has not seen the alarm. A rule of the operator can get the events of tenants, so the
 * alarm under that key may be about a tenant's device of the same name.
 *
 * `alarm` is the current alarm of the key. Throws `not-found` if there is none, or if it belongs to a tenant that the
 * key does not name. Otherwise the request is bound to its id, so that it cannot affect a later alarm.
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
