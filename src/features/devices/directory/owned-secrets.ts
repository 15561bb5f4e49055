import type { DataKeys, SecretHolder } from '../../../host/data-keys.ts';
import type { DeviceEntry } from '../api.ts';
import { changeSecrets, isNoteName, type SecretChange } from '../machine/secret-notes.ts';
import { changeEntry } from './device-entry.ts';
import type { DirectoryContext } from './directory-context.ts';
import type { OwnedRecords } from './owned-records.ts';
import { forEachConcurrently } from './directory-budget.ts';
import { isSealedWith, keyForNewSecret, openEntry, sealEntry } from './sealed-secrets.ts';

/** Maximum number of records in one write. An entry has up to 16 KiB. */
const recordsPerWrite = 50;

/**
 * Encrypts (seals) the secrets in the device records that this node owns, with its data key, the key that protects
 * stored secrets. After a key change, the node's secret converter calls `isConverted` and `convert` with the id of the
 * new key until all records are re-encrypted. Progress is tracked per slot, the unit in which records move between
 * nodes.
 */
export class OwnedSecrets implements SecretHolder {
  readonly #context: DirectoryContext;
  readonly #keys: DataKeys;
  readonly #records: OwnedRecords;
  /** Slots that need no re-encryption. The data key of a node never changes while it runs. */
  readonly #converted = new Set<number>();

  constructor(context: DirectoryContext, records: OwnedRecords) {
    this.#context = context;
    this.#keys = context.dataKeys;
    this.#records = records;
  }

  /**
   * Converts a decrypted entry to its stored form. `present` is the decrypted entry that it replaces. Without a data
   * key, the secrets of that one stay as they are, and a new one is refused with `incompatible`.
   */
  seal(name: string, entry: DeviceEntry, present: DeviceEntry | undefined): DeviceEntry {
    if (entry.secrets === undefined) return entry;
    const keyId = this.chooseKey(name, entry, present);
    // If that is not this node's newest key, the slot will need re-encryption later.
    if (keyId !== this.#keys.ids[0]) this.onLoaded(this.#records.role.slotOf(name));
    return keyId === undefined ? entry : sealEntry(this.#keys, keyId, name, entry);
  }

  /** Returns the id of the key that `seal` uses, if any, or throws its refusal. */
  chooseKey(name: string, { secrets = {} }: DeviceEntry, present: DeviceEntry | undefined): string | undefined {
    const stored = new Set(Object.values(present?.secrets ?? {}));
    // A note only repeats the current secret and earlier ones.
    const hasNew = Object.entries(secrets).some(([one, secret]) => !isNoteName(one) && !stored.has(secret));
    return hasNew ? keyForNewSecret(this.#keys, name) : this.#keys.keyChoice?.keyToWrite();
  }

  /**
   * Changes a secret. Nothing is awaited between reading and writing the record, so the second of two changes sees the
   * first.
   */
  async change(name: string, change: SecretChange): Promise<{ readonly refusal?: string }> {
    const before = this.#records.read(name);
    const entry = before.entry && openEntry(this.#keys, name, before.entry);
    const secrets = changeSecrets({ entry, claim: before.claim }, change);
    if (typeof secrets === 'string') return { refusal: secrets };
    // Write even if the secrets are unchanged. This may be the retry of a change whose first write is not confirmed
    // yet, and the caller must wait for that confirmation.
    const after = { ...before, entry: this.seal(name, changeEntry({ ...entry, secrets }, {}), entry) };
    await this.#records.write([{ name, before, after }]);
    return {};
  }

  /** Marks a slot as possibly having records that need re-encryption. */
  onLoaded(slot: number): void {
    this.#converted.delete(slot);
  }

  async isConverted(keyId: string): Promise<boolean> {
    for (const slot of this.#listUnconvertedSlots()) {
      // Mark the slot before the scan, so that a change during the scan clears the mark.
      this.#converted.add(slot);
      let isDone = false;
      try {
        isDone = (await this.#findUnconverted(slot, keyId)).length === 0;
      } finally {
        if (!isDone) this.#converted.delete(slot);
      }
      if (isDone) continue;
      // Notify the converter that there are values left to re-encrypt.
      this.#keys.oldValueListeners.tell();
      return false;
    }
    return this.#listUnconvertedSlots().length === 0;
  }

  /** Re-encrypts the records that need it, and returns whether any was written. */
  async convert(keyId: string): Promise<boolean> {
    let hasWritten = false;
    // An unreadable record must not prevent the others from being encrypted.
    const errors: unknown[] = [];
    await forEachConcurrently(this.#listUnconvertedSlots(), 32, async (slot) => {
      const names = await this.#findUnconverted(slot, keyId);
      while (names.length > 0) {
        const batch = names.splice(-recordsPerWrite);
        await this.#context.throttle.awaitTurn(batch.length);
        const changes = batch.flatMap((name) => this.#reencrypt(name, keyId, errors));
        if (changes.length === 0) continue;
        hasWritten = true;
        await this.#records.role.writeSlot(slot, changes);
      }
    });
    if (errors.length > 0) throw errors[0];
    return hasWritten;
  }

  #listUnconvertedSlots(): number[] {
    return [...this.#records.role.owned()].filter((slot) => !this.#converted.has(slot));
  }

  async #findUnconverted(slot: number, keyId: string): Promise<string[]> {
    const names: string[] = [];
    await this.#context.throttle.awaitTurn(0.5);
    await this.#records.walk(slot, (name, { hasEntry }) => {
      if (hasEntry && !isSealedWith(keyId, this.#records.read(name).entry)) names.push(name);
    });
    return names;
  }

  /**
   * Re-encrypts one record. Its revisions do not change, so watchers get no event, and a real change on the other side
   * of a partition wins the merge.
   */
  #reencrypt(name: string, key: string, errors: unknown[]): { key: string; value: Uint8Array }[] {
    const record = this.#records.read(name);
    if (record.entry === undefined) return [];
    try {
      const entry = sealEntry(this.#keys, key, name, openEntry(this.#keys, name, record.entry));
      return [{ key: name, value: this.#records.wire.writeRecord(name, { ...record, entry }) }];
    } catch (error) {
      errors[0] ??= error;
      return [];
    }
  }
}
