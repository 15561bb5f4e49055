import { readField } from '../../../base/errors.ts';
import { toHeapBytes } from '../../../base/heap-bytes.ts';
import { findTenant } from '../../../base/tenant-names.ts';
import { matchesPattern, topicToSegments } from '../../../base/topic.ts';
import { alarmToDevice } from '../../../cluster/access/alarm-device.ts';
import type { Principal } from '../../../cluster/access/principal.ts';
import { findName, toRefAtHub } from '../../devices/api/device-names.ts';
import { type Alarm, alarmSeverities } from '../api/rule-state.ts';
import { alarmTopic } from '../state/alarm-topic.ts';
import { edgeAlarmBytesMax } from './edge-alarms-contract.ts';

type Check = (value: unknown) => boolean;

const isString: Check = (value) => typeof value === 'string';
const isBoolean: Check = (value) => typeof value === 'boolean';
const isTime: Check = (value) => typeof value === 'number' && Math.abs(value) <= 8.64e15;
const optional = (check: Check): Check => {
  return (value) => value === undefined || check(value);
};
const listOf = (check: Check): Check => {
  return (value) => Array.isArray(value) && value.every(check);
};
const having = (checks: Readonly<Record<string, Check>>): Check => {
  return (value) => Object.entries(checks).every(([name, check]) => check(readField(value, name)));
};
const optionalString = optional(isString);

const hasAlarmFields = having({
  id: (id) => typeof id === 'string' && id.length <= 400,
  rule: (rule) => typeof rule === 'string' && /^[^\s/]{1,64}$/.test(rule) && findTenant(rule) === undefined,
  key: (key) => typeof key === 'string' && key.length > 0 && key.length <= 256,
  change: isString,
  active: isBoolean,
  seen: isBoolean,
  severity: (severity) => alarmSeverities.some((one) => one === severity),
  raisedMs: isTime,
  atMs: isTime,
  reason: optionalString,
  readings: optional(listOf(having({ name: isString, property: optionalString, unit: optionalString }))),
  device: optionalString,
  tenant: (tenant) => tenant === undefined,
  edge: (edge) => edge === undefined,
  escalation: optional(Number.isInteger),
  muted: optional(having({ id: isString, untilMs: isTime })),
  by: optionalString,
  clearedBy: optionalString,
  note: optionalString,
  deliveries: optional(
    listOf(
      having({
        receiver: optionalString,
        step: optionalString,
        state: isString,
        change: isString,
        sentMs: optional(isTime),
        failures: Number.isInteger,
        error: optionalString,
      }),
    ),
  ),
});

function isValidAlarm(input: unknown): input is Alarm {
  return hasAlarmFields(input) && toHeapBytes(input) <= edgeAlarmBytesMax;
}

/**
 * Converts an alarm that an edge has sent to the form in which its hub lists it. Returns `undefined` if it is malformed,
 * or if the edge's account may not publish it. `publish` has the topic patterns of that account.
 */
export function readEdgeAlarm(input: unknown, edge: Principal, publish: readonly string[]): Alarm | undefined {
  if (!isValidAlarm(input)) return undefined;
  const { device: _device, ...alarm } = input;
  const { prefix = '', devices } = edge.scope;
  const [segments, nameAtEdge] = [topicToSegments(alarmTopic(alarm.rule, alarm.key)), findName(alarmToDevice(input))];
  if (!publish.some((pattern) => matchesPattern(pattern, segments))) return undefined;
  if (devices !== undefined && (nameAtEdge === undefined || !devices.has(nameAtEdge))) return undefined;
  const device = nameAtEdge === undefined ? undefined : findName(toRefAtHub(prefix, nameAtEdge));
  if (nameAtEdge !== undefined && (device === undefined || findTenant(device) !== undefined)) return undefined;
  // The hub and other edges can have an alarm with the same id.
  return { ...alarm, id: `${edge.name}:${alarm.id}`, edge: edge.name, ...(device !== undefined && { device }) };
}
