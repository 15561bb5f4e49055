import { isLabelSelector } from '../../../cluster/access/scope.ts';
import { ClusterError, readField } from '../../../base/errors.ts';
import { withoutUndefined } from '../../../base/option-checks.ts';
import { toOwnName } from '../../../base/tenant-names.ts';
import { toName } from '../../devices/api/device-names.ts';
import type { Mute, MuteTarget } from '../api/rule-state.ts';
import { findStringField } from '../state/alarm-requests.ts';

/** The fields that select the alarms of a mute. */
export const targetNames = ['rule', 'device', 'product', 'label'] as const;

const allowedFields: ReadonlySet<string> = new Set([
  ...targetNames,
  'fromMs',
  'untilMs',
  'forMs',
  'by',
  'note',
  'tenant',
]);
const aheadMsMax = 366 * 86_400_000;

/** Validates a mute request, and returns the mute. Throws `invalid-value`. */
export function readMute(request: unknown, id: string, nowMs: number): Mute {
  // Reject unknown fields, because a misspelled one would widen the mute.
  const unknownField = Object.keys(request ?? {}).find((name) => !allowedFields.has(name));
  if (unknownField !== undefined) throw refusal(`a mute has no field ${unknownField.slice(0, 64)}`);
  const [by, note, tenant] = [
    findStringField(request, 'by', 256),
    findStringField(request, 'note', 1024),
    findStringField(request, 'tenant', 24),
  ];
  return withoutUndefined({ id, ...readTarget(request), ...readWindow(request, nowMs), by, note, tenant });
}

function readTarget(request: unknown): MuteTarget {
  const names = targetNames.map((name) => findStringField(request, name, name === 'rule' ? 64 : 600));
  const [rule, device, product, label] = names;
  if (names.every((text) => text === undefined)) throw refusal('give a rule, a device, a product or a label to mute');
  if (names.some((text) => text !== undefined && toOwnName(text) === '')) throw refusal('a name of a mute is empty');
  if (label !== undefined && !isLabelSelector(toOwnName(label))) {
    throw refusal('give the label as name=value, such as site=north');
  }
  if (device !== undefined && toOwnName(device).endsWith('/*')) {
    throw refusal('mute all devices of a product with product');
  }
  return { rule, device: device && toName(device), product, label };
}

function readWindow(request: unknown, nowMs: number): Pick<Mute, 'fromMs' | 'untilMs'> {
  const [fromMs = nowMs, endMs, forMs] = ['fromMs', 'untilMs', 'forMs'].map((name) => findMs(request, name));
  if ((endMs === undefined) === (forMs === undefined)) {
    throw refusal('give the end of the mute, with either until or for');
  }
  const untilMs = endMs ?? fromMs + (forMs ?? 0);
  if (untilMs <= Math.max(fromMs, nowMs)) throw refusal('a mute must end in the future, and after its beginning');
  if (untilMs > nowMs + aheadMsMax) throw refusal('a mute must end within a year');
  return { fromMs, untilMs };
}

function findMs(request: unknown, name: string): number | undefined {
  const value = readField(request, name) ?? undefined;
  if (value === undefined) return undefined;
  if (typeof value === 'number' && value >= 0 && value <= Number.MAX_SAFE_INTEGER) return Math.floor(value);
  throw refusal(`${name} must be a number of milliseconds`);
}

function refusal(why: string): ClusterError {
  return new ClusterError('invalid-value', why, { ran: false });
}
