/**
 * The stored form of the secrets in a device's directory entry. To seal a secret is to encrypt it with a data key,
 * whose id is the parameter `key`, and to open it is to decrypt it.
 *
 * A secret is stored in one of three forms. A _marked_ name is one that begins with `sealedMark`:
 *
 * - `password: value` is a plain secret, in memory or from before the cluster had a data key.
 * - `\0password: ciphertext` is an encrypted one.
 * - `\0password: unsealed:value` is a plain secret of a tenant's device, as 0.4.0 has written it.
 */
import { type DataKeys, keyIdOfSealed } from '../../../host/data-keys.ts';
import type { DeviceEntry } from '../api.ts';
import { isNoteName } from '../machine/secret-notes.ts';

/** Prefix of the name of an encrypted secret. */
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
  // A stored secret can have both values. The plain one is then newer: a release without encryption has written it.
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
 * Returns the id of the key with which to store a new secret of a device, or `undefined` if there is none and the
 * cluster has no disk. Throws like `DataKeys.requireKey`.
 */
export function keyForNewSecret(keys: DataKeys, device: string): string | undefined {
  return keys.reachesDisk() ? keys.requireKey(`a secret of device ${device}`) : keys.keyChoice?.keyToWrite();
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
