import { userHeader } from '../../../cluster/access/system-names.js';
import type { BusEvent } from '../../../cluster/bus/api.js';
import { ClusterError, readField } from '../../../base/errors.js';
import { findTenant } from '../../../base/tenant-names.js';
import type { Alarm, AlarmRequest } from '../api/rule-state.js';

const byLengthMax = 256;

/** Checks what a person sent. Throws `invalid-value`. */
export function readAlarmRequest(rule: string, key: string, given: unknown): AlarmRequest {
  return {
    rule,
    key,
    id: findText(given, 'id', 512),
    by: findText(given, 'by', byLengthMax),
    note: findText(given, 'note', 1024),
  };
}

/** A history shows `by` as a fact, so the account of a request comes first. It may act for a person, as in `panel for ann`. */
export function inNameOfAccount(request: AlarmRequest, headers: BusEvent['headers']): AlarmRequest {
  const account = headers[userHeader];
  if (account === undefined) return request;
  const { by = account } = request;
  return { ...request, by: by === account ? by : `${account} for ${by}`.slice(0, byLengthMax) };
}

/** Ties a request with `scopedHeader` to the present alarm of its key. Throws `not-found` if that is about a tenant which the key does not name. */
export function toCheckedRequest(request: AlarmRequest, alarm: Alarm | undefined): AlarmRequest {
  const { rule, key, id } = request;
  if (alarm !== undefined && (alarm.tenant === undefined || alarm.tenant === findTenant(key))) {
    return { ...request, id: id ?? alarm.id };
  }
  throw new ClusterError('not-found', `rule ${rule} has no alarm ${id ?? `for the key ${key}`}`);
}

/** A field that is a text or missing. Throws `invalid-value`. */
export function findText(given: unknown, name: string, lengthMax: number): string | undefined {
  const text = readField(given, name) ?? undefined;
  if (text === undefined || (typeof text === 'string' && text.length <= lengthMax)) return text;
  throw new ClusterError('invalid-value', `${name} must be a string of at most ${lengthMax} characters`);
}
