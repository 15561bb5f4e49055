import { withoutUndefined } from '../../../base/option-checks.ts';
import { findTenant, toClusterName, toOwnName } from '../../../base/tenant-names.ts';
import type { HistoryNotes } from '../../devices/api/history-notes.ts';
import type { Alarm } from '../api/rule-state.ts';
import type { RuleMessage } from '../api.ts';
import { OutputTracker } from '../output-tracker.ts';
import type { RemovedDevices } from './removed-devices.ts';

/**
 * Records an alarm change in the history, independently of the actions of its rule. `notes` writes the history,
 * `devices` finds the device that the alarm is about, and `cause` is the event that the alarm evaluated.
 */
export function noteAlarm(
  notes: HistoryNotes,
  devices: RemovedDevices,
  alarm: Alarm,
  cause: RuleMessage | undefined,
): void {
  const { rule, key, severity, raisedMs, atMs, by, note, escalation, reason, readings } = alarm;
  // An alarm that was raised during a mute is announced as `raised` again when the mute ends. Its raise is already
  // recorded, so that is recorded as `unmuted`.
  const change = alarm.change === 'raised' && atMs > raisedMs ? 'unmuted' : alarm.change;
  // A reminder changes nothing, so it is not recorded.
  if (!notes.isOn || change === 'repeated') return;
  // The key of a tenant's event could also match a device without a tenant, so no device is looked up for it.
  const device =
    alarm.tenant === undefined ? (devices.findDevice({ key, cause }) ?? devices.findDeviceOfKey(key)) : undefined;
  const product = toClusterName(findTenant(rule), device?.product ?? '');
  if (!notes.isRecorded(product)) return;
  const muted = alarm.muted?.id;
  const value = withoutUndefined({
    key,
    change,
    severity,
    raisedMs,
    by,
    note,
    escalation,
    muted,
    reason,
    readings,
    // The history of a hub collects this entry, and must tell it from that of its own rule.
    edge: notes.edge,
    value: alarm.value,
  });
  const id = `${alarm.id}/${change}/${atMs}`;
  const stored = notes.add({
    kind: 'alarm',
    product,
    device: device?.id,
    timeMs: atMs,
    name: toOwnName(rule),
    value,
    id,
  });
  // Make the acknowledgement of the event wait until the history has stored the change.
  if (cause !== undefined) OutputTracker.find(cause)?.waitFor(stored);
}

/** True if an output has the shape of an alarm, as the outputs of a rule with `alarm` do. */
export function isAlarm(output: unknown): output is Alarm {
  return typeof output === 'object' && output !== null && 'raisedMs' in output;
}
