import { type DataKeys, keyOfSealed } from '../../../host/data-keys.js';
import type { DeviceEntry } from '../api.js';
import { isNoteName } from '../machine/secret-notes.js';

/** It stands before the name of an encrypted secret. So an older node keeps the value, and never takes it for the password. */
export const sealedMark = '\0';

/** It stands where an encrypted value has the id of its key. */
const unsealed = 'unsealed:';

/** The names of the secrets of a stored entry. */
export function secretNamesOf(secrets: Readonly<Record<string, string>>): readonly string[] {
  return [...new Set(Object.keys(secrets).flatMap((name) => (isNoteName(name) ? [] : name.replace(sealedMark, ''))))];
}

/** The entry with its secrets as plain text. Throws like `DataKeys.open`. */
export function openEntry(keys: DataKeys, device: string, entry: DeviceEntry): DeviceEntry {
  const stored = Object.entries(entry.secrets ?? {});
  const plain = stored.filter(([name]) => !name.startsWith(sealedMark));
  if (plain.length === stored.length) return entry;
  const opened = stored
    .filter(([name]) => name.startsWith(sealedMark))
    .map(([name, value]) => [
      name.slice(1),
      value.startsWith(unsealed) ? value.slice(unsealed.length) : keys.open(value, placeOf(device, name.slice(1))),
    ]);
  // A plain value beside an encrypted one is newer: an older node has written it.
  return { ...entry, secrets: Object.fromEntries([...opened, ...plain]) };
}

/** An open entry with its secrets encrypted. */
export function sealEntry(keys: DataKeys, key: string, device: string, entry: DeviceEntry): DeviceEntry {
  if (entry.secrets === undefined) return entry;
  const sealed = Object.entries(entry.secrets).map(([name, value]) => [
    sealedMark + name,
    keys.seal(key, value, placeOf(device, name)),
  ]);
  return { ...entry, secrets: Object.fromEntries(sealed) };
}

/**
 * An open entry, or a change of one, with its plain secrets under the names of encrypted ones. A node that knows no tenants would admit their
 * devices as those of the operator. A change removes the plain names too, because its owner may be such a node.
 */
export function markEntry(entry: DeviceEntry, what: 'entry' | 'change'): DeviceEntry {
  if (entry.secrets === undefined) return entry;
  const given = Object.entries(entry.secrets);
  const marked = given.map(([name, value]) => [sealedMark + name, value === '' ? '' : unsealed + value]);
  const removed = what === 'change' ? given.map(([name]) => [name, '']) : [];
  return { ...entry, secrets: Object.fromEntries([...marked, ...removed]) };
}

/** A change as it was before `markEntry`. */
export function unmarkChange(change: DeviceEntry): DeviceEntry {
  const marked = Object.entries(change.secrets ?? {}).filter(([name]) => name.startsWith(sealedMark));
  if (marked.length === 0) return change;
  const given = marked.map(([name, value]) => [name.slice(1), value.slice(unsealed.length)]);
  return { ...change, secrets: Object.fromEntries(given) };
}

/** Says whether a stored entry has a secret that is not encrypted. */
export function hasPlainSecret({ secrets = {} }: DeviceEntry): boolean {
  return Object.entries(secrets).some(([name, value]) => !name.startsWith(sealedMark) || value.startsWith(unsealed));
}

/** Says whether each secret of a stored entry is encrypted with this key. */
export function isSealedWith(key: string, entry: DeviceEntry | undefined): boolean {
  return Object.entries(entry?.secrets ?? {}).every(
    ([name, value]) => name.startsWith(sealedMark) && keyOfSealed(value) === key,
  );
}

function placeOf(device: string, name: string): string {
  return `secret ${JSON.stringify(name)} of device ${device}`;
}
