/**
 * The stored form of the secrets in a device's directory entry. To seal a secret is to encrypt it with a data key,
 * whose id is the parameter `key`, and to open it is to decrypt it.
 *
 * A secret is stored in one of three forms. A _marked_ name is one that begins with `sealedMark`:
 *
 * - `password: value` is a plain secret.
 * - `\0password: ciphertext` is an encrypted one.
 * - `\0password: unsealed:value` is a plain secret that is hidden from older nodes, which look only for `password`.
 */
import { type DataKeys, keyIdOfSealed } from '../../../host/data-keys.ts';
import type { DeviceEntry } from '../api.ts';
import { isNoteName } from '../machine/secret-notes.ts';

/**
 * Prefix of the name of an encrypted secret. An older node thus preserves the value, but never mistakes it for the
 * password.
 */
export const sealedMark = '\0';

/** Prefix of a plain value under a marked name, in the position where an encrypted value has its key id. */
const plainPrefix = 'unsealed:';

/** The names of the secrets of a stored entry. */
export function secretNamesOf(secrets: Readonly<Record<string, string>>): readonly string[] {
  // Notes, which are metadata stored next to a secret, are omitted.
  return [...new Set(Object.keys(secrets).flatMap((name) => (isNoteName(name) ? [] : name.replace(sealedMark, ''))))];
}

/** Returns the entry with its secrets decrypted. Throws like `DataKeys.open`. */
export function openEntry(keys: DataKeys, device: string, entry: DeviceEntry): DeviceEntry {
  const stored = Object.entries(entry.secrets ?? {});
  const plain = stored.filter(([name]) => !name.startsWith(sealedMark));
  if (plain.length === stored.length) return entry;
  const opened = stored
    .filter(([name]) => name.startsWith(sealedMark))
    .map(([name, value]) => [
      name.slice(1),
      value.startsWith(plainPrefix)
        ? value.slice(plainPrefix.length)
        : keys.open(value, encryptionContextOf(device, name.slice(1))),
    ]);
  // If a secret has both a plain and an encrypted value, the plain one is newer: an older node has written it.
  return { ...entry, secrets: Object.fromEntries([...opened, ...plain]) };
}

/** Encrypts the secrets of a decrypted entry. */
export function sealEntry(keys: DataKeys, key: string, device: string, entry: DeviceEntry): DeviceEntry {
  if (entry.secrets === undefined) return entry;
  const sealed = Object.entries(entry.secrets).map(([name, value]) => [
    sealedMark + name,
    keys.seal(key, value, encryptionContextOf(device, name)),
  ]);
  return { ...entry, secrets: Object.fromEntries(sealed) };
}

/**
 * Converts the plain secrets of a tenant's device to the hidden form. An older node knows no tenants, and if it saw the
 * secrets, it would admit the device without confining it to its tenant.
 *
 * `what` says whether this is a whole entry, or a change that will be merged into one. A change also removes the
 * unmarked names, because the node that merges it may be such an older node, and would keep their old values.
 */
export function markEntry(entry: DeviceEntry, what: 'entry' | 'change'): DeviceEntry {
  if (entry.secrets === undefined) return entry;
  const plainSecrets = Object.entries(entry.secrets);
  // An empty string removes a secret.
  const marked = plainSecrets.map(([name, value]) => [sealedMark + name, value === '' ? '' : plainPrefix + value]);
  const removed = what === 'change' ? plainSecrets.map(([name]) => [name, '']) : [];
  return { ...entry, secrets: Object.fromEntries([...marked, ...removed]) };
}

/** Reverses `markEntry` for a change. */
export function unmarkChange(change: DeviceEntry): DeviceEntry {
  const marked = Object.entries(change.secrets ?? {}).filter(([name]) => name.startsWith(sealedMark));
  if (marked.length === 0) return change;
  const plainSecrets = marked.map(([name, value]) => [name.slice(1), value.slice(plainPrefix.length)]);
  return { ...change, secrets: Object.fromEntries(plainSecrets) };
}

/** Checks whether a stored entry has an unencrypted secret. */
export function hasPlainSecret({ secrets = {} }: DeviceEntry): boolean {
  return Object.entries(secrets).some(([name, value]) => !name.startsWith(sealedMark) || value.startsWith(plainPrefix));
}

/** Checks whether every secret of a stored entry is encrypted with this key. */
export function isSealedWith(key: string, entry: DeviceEntry | undefined): boolean {
  return Object.entries(entry?.secrets ?? {}).every(
    ([name, value]) => name.startsWith(sealedMark) && keyIdOfSealed(value) === key,
  );
}

/** The context to which an encrypted secret is bound, so that it cannot be decrypted under another device or name. */
function encryptionContextOf(device: string, name: string): string {
  return `secret ${JSON.stringify(name)} of device ${device}`;
}
