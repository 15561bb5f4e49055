import { type Cursor, type EntryChange, noCursor, type Page } from './shared-wire.ts';

/** A change that is visible to a program. A `delete` carries the last value. */
export interface ReplicaChange {
  readonly type: 'set' | 'delete';
  readonly key: string;
  readonly value: string;
}

/**
 * A local, read-only copy of a shared collection, for `changes$`, `local()` and `entries()`. It is built from the pages
 * that the owner of the collection sends: first a snapshot, and then batches of changes, in which an empty value means
 * a deletion. A new snapshot is reported as its difference from the old entries.
 */
export class Replica {
  readonly entries: Map<string, EntryChange> = new Map();
  /** How far this copy has read. `snapshotAt` is above 0 while a snapshot has further pages. */
  cursor: Cursor = noCursor;
  /** The snapshot that is being received, until its last page has arrived. */
  #snapshot: Map<string, EntryChange> | undefined;

  /** Applies a page and returns the visible changes, or `undefined` while a snapshot is incomplete. */
  apply({ beginsSnapshot, changes, cursor }: Page): readonly ReplicaChange[] | undefined {
    this.cursor = cursor;
    if (beginsSnapshot) this.#snapshot = new Map();
    const snapshot = this.#snapshot;
    if (snapshot === undefined) return this.#applyChanges(changes);
    for (const change of changes) snapshot.set(change.key, change);
    if (cursor.snapshotAt > 0) return undefined;
    this.#snapshot = undefined;
    // The snapshot is complete. An old key that it does not contain has been deleted.
    for (const key of this.entries.keys()) {
      if (!snapshot.has(key)) snapshot.set(key, { key, value: '', expiresAtMs: 0 });
    }
    return this.#applyChanges(snapshot.values());
  }

  #applyChanges(changes: Iterable<EntryChange>): readonly ReplicaChange[] {
    const visible: ReplicaChange[] = [];
    for (const change of changes) {
      const { key, value } = change;
      const old = this.entries.get(key)?.value ?? '';
      if (value === '') this.entries.delete(key);
      else this.entries.set(key, change);
      if (value !== old) visible.push(value === '' ? { type: 'delete', key, value: old } : { type: 'set', key, value });
    }
    return visible;
  }
}
