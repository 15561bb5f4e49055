/**
 * Validates and applies the changes that `devices.put` makes to an entry: the stored parent, labels, settings, secrets
 * and disabled flag of a device. The name of an encrypted secret begins with `sealedMark`.
 */
import { isRecord } from '../../../config/field-errors.ts';
import { boolean, code, map, secret, text } from '../../../config/kinds.ts';
import { methodOptions } from '../../../config/method-options.ts';
import { dataDepthMax, isPlainObject } from '../../../base/data.ts';
import { ClusterError, readField } from '../../../base/errors.ts';
import { findJsonError } from '../../../base/json-data.ts';
import { optionError, withoutUndefined } from '../../../base/option-checks.ts';
import { utf8Length } from '../../../base/text.ts';
import type { DeviceEntry } from '../api.ts';
import { withRemovedNotes } from '../machine/secret-notes.ts';
import { toName } from './device-name.ts';
import type { DirectoryWire } from './device-record.ts';
import { sealedMark } from './sealed-secrets.ts';

const entryOptions = methodOptions({
  parent: text({ min: 0 }),
  displayName: text({ min: 0 }),
  labels: map(text({ min: 0 })),
  settings: code<object>('an object', isRecord),
  secrets: map(secret({ min: 0 })),
  disabled: boolean(),
});
const entryBytesMax = 16_384;
const typicalSecretsBytes = 256;
/**
 * Maximum number of nested fields in one change, which bounds the work of validating it. It is enough to clear a full
 * entry and fill it again. A list item counts as a third of a field, because it has no name, so an entry can hold about
 * three times as many.
 */
const changedFieldsMax = 6000;

/**
 * Throws `invalid-options` or `invalid-value` for an invalid entry, and `too-large` for one with far too many fields.
 */
export function checkEntry(name: string, entry: DeviceEntry): void {
  const maps = ['labels', 'secrets', 'settings'].map((field) => readField(entry, field));
  if (subtractFields(maps, changedFieldsMax + 1, 0) < 0) {
    const why = `the entry of a device has at most ${entryBytesMax} bytes, and a change at most ${changedFieldsMax} fields`;
    throw new ClusterError('too-large', why);
  }
  const { parent = '', secrets, settings = {} } = entryOptions.read('a device', entry);
  if (parent !== '' && toName(parent) === name) {
    throw optionError('parent', 'give product/id of another device', parent);
  }
  if (Object.keys(secrets ?? {}).some((one) => one.includes(sealedMark))) {
    throw new ClusterError('invalid-options', 'option secrets: give names without the character U+0000');
  }
  const jsonError = findJsonError(settings, () => false);
  if (jsonError !== undefined) throw new ClusterError('invalid-value', `settings.${jsonError.path}: ${jsonError.why}`);
}

/** Subtracts the number of nested fields of a value from `fieldsLeft`. Stops as soon as the result is negative. */
function subtractFields(value: unknown, fieldsLeft: number, depth: number): number {
  if (depth > dataDepthMax || !(Array.isArray(value) || isFields(value))) return fieldsLeft;
  let left = fieldsLeft - (Array.isArray(value) ? value.length / 3 : Object.keys(value).length);
  if (left < 0) return left;
  for (const part of Object.values(value)) {
    left = subtractFields(part, left, depth + 1);
    if (left < 0) break;
  }
  return left;
}

/**
 * Applies a change, merging labels, settings and secrets by name. An empty string removes one. Returns `current` itself
 * if nothing changes.
 */
export function changeEntry(current: DeviceEntry | undefined, change: DeviceEntry): DeviceEntry {
  const secrets = current?.secrets;
  const parent = change.parent ?? current?.parent;
  const entry: DeviceEntry = withoutUndefined({
    parent: parent === '' ? undefined : parent,
    labels: changeFields(current?.labels, change.labels),
    settings: changeFields(current?.settings, change.settings),
    // The map of secrets also has metadata about a secret, such as its previous value during a rotation. That is
    // removed when the secret changes.
    secrets: changeFields(secrets, withRemovedNotes(secrets, change.secrets)),
    disabled: (change.disabled ?? current?.disabled) === true ? true : undefined,
  });
  const json = JSON.stringify(entry);
  // Encrypted secrets do not count towards the limit. Encryption makes them longer, so an entry that was just within
  // the limit could otherwise never be changed again, not even to disable the device.
  const plain = Object.entries(entry.secrets ?? {}).filter(([name]) => !name.startsWith(sealedMark));
  const counted = entry.secrets === undefined ? json : JSON.stringify({ ...entry, secrets: Object.fromEntries(plain) });
  if (utf8Length(counted) > entryBytesMax) {
    throw new ClusterError('too-large', `the entry of a device has at most ${entryBytesMax} bytes`);
  }
  return current !== undefined && JSON.stringify(current) === json ? current : entry;
}

/**
 * Returns the size by which the node decides whether a change makes an entry grow, which it refuses while memory is
 * short. The size ignores `disabled` and counts secrets with at least their typical length, so that disabling a device
 * or replacing its secret is never refused.
 */
export function sizeOfEntry(entry: DeviceEntry | undefined, wire: DirectoryWire): number {
  const { parent, labels, settings, secrets } = entry ?? {};
  return wire.encode([parent, labels, settings]).length + Math.max(typicalSecretsBytes, wire.encode(secrets).length);
}

/** Checks whether a change may invalidate existing logins. Adding another secret does not. */
export function invalidatesLogins(before: DeviceEntry | undefined, { secrets }: DeviceEntry): boolean {
  if (before?.secrets === undefined) return secrets !== undefined;
  return Object.entries(before.secrets).some(([name, value]) => secrets?.[name] !== value);
}

function changeFields<T>(
  current?: Readonly<Record<string, T>>,
  change?: Readonly<Record<string, T>>,
): Record<string, T> | undefined {
  const remaining = Object.entries({ ...current, ...change }).filter(([, value]) => value !== '');
  return remaining.length === 0 ? undefined : Object.fromEntries(remaining);
}

function isFields(value: unknown): value is object {
  return typeof value === 'object' && value !== null && isPlainObject(value);
}
