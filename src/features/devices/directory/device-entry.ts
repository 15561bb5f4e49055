/**
 * Validates and applies the changes that `devices.put` makes to an entry: the stored parent, labels, settings, secrets
 * and disabled flag of a device. The name of an encrypted secret begins with `sealedMark`.
 */
import { dataDepthMax, isPlainObject } from '../../../base/data.ts';
import { ClusterError } from '../../../base/errors.ts';
import { findJsonError } from '../../../base/json-data.ts';
import {
  checkFlag,
  checkObject,
  checkOptionNames,
  optionError,
  withoutUndefined,
} from '../../../base/option-checks.ts';
import { utf8Length } from '../../../base/text.ts';
import type { DeviceEntry } from '../api.ts';
import { withRemovedNotes } from '../machine/secret-notes.ts';
import { toName } from './device-name.ts';
import type { DirectoryWire } from './device-record.ts';
import { sealedMark } from './sealed-secrets.ts';

const fields: ReadonlySet<string> = new Set(['parent', 'displayName', 'labels', 'settings', 'secrets', 'disabled']);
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
  checkOptionNames(entry, fields, 'a device');
  const { parent = '', displayName = '', labels, secrets, settings = {}, disabled = false } = entry;
  if (parent !== '' && (typeof parent !== 'string' || toName(parent) === name)) {
    throw optionError('parent', 'give product/id of another device', parent);
  }
  if (typeof displayName !== 'string') throw optionError('displayName', 'give a string', displayName);
  if (subtractFields([labels, secrets, settings], changedFieldsMax + 1, 0) < 0) {
    const text = `the entry of a device has at most ${entryBytesMax} bytes, and a change at most ${changedFieldsMax} fields`;
    throw new ClusterError('too-large', text);
  }
  checkStringMap('labels', labels);
  checkStringMap('secrets', secrets);
  if (Object.keys(secrets ?? {}).some((one) => one.includes(sealedMark))) {
    throw new ClusterError('invalid-options', 'option secrets: give names without the character U+0000');
  }
  checkObject('settings', 'give an object', settings);
  checkFlag('disabled', disabled);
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

/** Throws `invalid-options` unless all values are strings. The message shows no value, because it may be a secret. */
export function checkStringMap(option: string, strings: unknown = {}): void {
  if (isFields(strings) && Object.values(strings).every((text) => typeof text === 'string')) return;
  throw new ClusterError('invalid-options', `option ${option}: give an object whose values are strings`);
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
  const text = JSON.stringify(entry);
  // Encrypted secrets do not count towards the limit. Encryption makes them longer, so an entry that was just within
  // the limit could otherwise never be changed again, not even to disable the device.
  const plain = Object.entries(entry.secrets ?? {}).filter(([name]) => !name.startsWith(sealedMark));
  const counted = entry.secrets === undefined ? text : JSON.stringify({ ...entry, secrets: Object.fromEntries(plain) });
  if (utf8Length(counted) > entryBytesMax) {
    throw new ClusterError('too-large', `the entry of a device has at most ${entryBytesMax} bytes`);
  }
  return current !== undefined && JSON.stringify(current) === text ? current : entry;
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
  return Object.entries(before.secrets).some(([name, secret]) => secrets?.[name] !== secret);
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
