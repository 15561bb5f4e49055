import { bytesToText, textToBytes } from '../../../base/text.ts';
import { type DataOwners, dataOwnersOf } from '../../../host/data-owners.ts';
import { perNode } from '../../../host/host-of.ts';
import type { StateStore, StateTable } from '../../../io/storage/state-store.ts';
import { headTableOf, listRoleTables, tableToRole } from './stored-roles.ts';

/** The key that marks a role as ended, in its head table. Its value is the revision that ended the role. */
const endedRevisionKey = 'spared';
const deletionsPerStep = 2000;
const movedBytesPerWrite = 262_144;

/**
 * Makes it possible to undo the deletion or change of a rule or an alarm receiver together with its state. Both are
 * *resources* (configuration documents), and each change of the resources has a number, its *revision*. When a revision
 * discards state, that state is retained for a grace period, in which a rollback can restore it.
 *
 * Such a resource keeps its state in placement *roles* (sets of keys), each stored as tables of the state store. The
 * *head table* of a role has its metadata. State is retained in three ways:
 *
 * - When a role ends, its tables stay in place, and its head table is marked with the revision. After a rollback, the
 *   role loads them as it would after a restart.
 * - If a new role of the same name starts meanwhile, the marked tables are *archived*: moved to
 *   `spared/<revision>/<table>`.
 * - A single record that a changed rule replaces is copied to `spared/<revision>.<slot>/<resource id>`, where the slot
 *   is the group of keys to which it belongs.
 */
export class RetainedRecords {
  readonly #state: StateStore;
  /** Knows the grace periods and rollbacks of resources. `isUndone` says whether a rollback has reverted a revision. */
  readonly #resourceHistory: DataOwners;

  constructor(state: StateStore, owners: DataOwners) {
    this.#state = state;
    this.#resourceHistory = owners;
  }

  /**
   * Called when a role ends for good. If a grace period applies, it marks the role's tables and returns true: they must
   * then not be deleted.
   */
  retainRole(role: string): boolean {
    const revision = this.#listRetainedRevisions(roleToResourceId(role)).at(-1);
    if (revision === undefined) return false;
    // `exempt` writes are accepted even by a full store.
    this.#state.write(
      [{ table: headTableOf(role), key: endedRevisionKey, value: textToBytes(`${revision}`) }],
      'exempt',
    );
    return true;
  }

  /** True if the tables of a role belong to an ended one, and no rollback has restored it. */
  isHidden(role: string): boolean {
    const revision = this.#findEndedRevision(role);
    return revision !== undefined && !this.#resourceHistory.isUndone(roleToResourceId(role), revision);
  }

  /**
   * Prepares the tables before a role starts. If an earlier role of this name has left tables, the new role gets them
   * only if a rollback has undone its end. Otherwise they are archived. Throws what the state store throws.
   */
  prepare(role: string): void {
    const [resourceId, endedRevision, headTable] = [
      roleToResourceId(role),
      this.#findEndedRevision(role),
      headTableOf(role),
    ];
    if (endedRevision === undefined) return;
    if (this.isHidden(role)) {
      this.#archive(role, endedRevision);
      return;
    }
    // A rollback has restored the role, and may have gone back further. For example, revision 5 deletes a rule, 6
    // creates it again and thereby archives the tables of 5, and 7 deletes it again. A rollback to 4 must restore the
    // archive of 5, and archive the current tables under 7.
    const isRestored = (revision: number): boolean =>
      revision < endedRevision &&
      this.#resourceHistory.isUndone(resourceId, revision) &&
      this.#state.table(archivePrefixOf(revision) + headTable).size > 0;
    const restoredRevision = this.#listRetainedRevisions(resourceId).find(isRestored);
    if (restoredRevision !== undefined) this.#archive(role, endedRevision);
    // Move the archived tables back. The head table with the mark is archived last and restored first, so after a crash
    // in between, the next start finds the mark and completes the move.
    const prefix = archivePrefixOf(restoredRevision ?? endedRevision);
    for (const table of [prefix + headTable, ...this.#state.tables()]) {
      const originalName = table.slice(prefix.length);
      if (table.startsWith(prefix) && tableToRole(originalName) === role) this.#move(table, originalName);
    }
    this.#state.table(headTable).delete(endedRevisionKey);
  }

  /** Retains a record that the newest version of a resource replaces. Throws what the state store throws. */
  retainRecord(resourceId: string, slot: number, key: string, record: Uint8Array): void {
    const revision = this.#listRetainedRevisions(resourceId).at(-1);
    if (revision !== undefined) this.#recordArchiveOf(resourceId, revision, slot).put(key, record);
  }

  /** The tables written by `retainRecord` that a rollback must restore, the oldest first. */
  listUndone(resourceId: string, slot: number): readonly StateTable[] {
    const undone = this.#listRetainedRevisions(resourceId).filter((revision) =>
      this.#resourceHistory.isUndone(resourceId, revision),
    );
    return undone.map((revision) => this.#recordArchiveOf(resourceId, revision, slot));
  }

  /** The time of a rollback that has undone a destructive change of this resource. */
  findRollbackMs(resourceId: string): number | undefined {
    const owners = this.#resourceHistory;
    const isUndone = owners.listGracePeriods(resourceId).some(({ revision }) => owners.isUndone(resourceId, revision));
    return isUndone ? owners.resources?.findRollback(resourceId)?.atMs : undefined;
  }

  /** Deletes all records whose grace period has ended. It yields after each short step. */
  *sweep(): Generator<void, void> {
    const headTablePrefix = headTableOf('');
    for (const table of Array.from(this.#state.tables())) {
      const role = table.startsWith(headTablePrefix) ? table.slice(headTablePrefix.length) : undefined;
      if (role !== undefined) {
        while (this.#isExpired(role) && this.#deleteBatch(listRoleTables(this.#state, role))) yield;
      }
      // The table may be the archive of a role or of single records. In the first case its name ends with the original
      // table name, and in the second with the resource id.
      const [, revision, archivedName] = /^spared\/(\d+)(?:\.\d+)?\/(.+)$/.exec(table) ?? [];
      const archivedRole = tableToRole(archivedName ?? '');
      const resourceId = archivedRole === undefined ? archivedName : roleToResourceId(archivedRole);
      if (resourceId !== undefined && !this.#listRetainedRevisions(resourceId).includes(Number(revision))) {
        while (this.#deleteBatch([table])) yield;
      }
    }
  }

  #archive(role: string, revision: number): void {
    const tables = listRoleTables(this.#state, role);
    if (this.#isExpired(role)) while (this.#deleteBatch(tables));
    else for (const table of tables) this.#move(table, archivePrefixOf(revision) + table);
  }

  #move(from: string, to: string): void {
    // A head table is moved in a single write, so that a crash cannot separate it from its mark.
    const bytesMax = [from, to].some((table) => table.startsWith(headTableOf(''))) ? Infinity : movedBytesPerWrite;
    while (this.#state.table(from).size > 0) {
      const changes = [];
      let bytes = 0;
      for (const [key, value] of this.#state.table(from).entries()) {
        changes.push({ table: from, key }, { table: to, key, value: new Uint8Array(value) });
        bytes += to.length + key.length + value.length;
        if (bytes >= bytesMax) break;
      }
      this.#state.write(changes, 'exempt');
    }
  }

  #isExpired(role: string): boolean {
    const revision = this.#findEndedRevision(role);
    return revision !== undefined && !this.#listRetainedRevisions(roleToResourceId(role)).includes(revision);
  }

  /**
   * The revisions of a resource whose discarded records are retained. None while the state store is more than 75% full:
   * it is held in memory too, and ended roles must not take the space of running ones.
   */
  #listRetainedRevisions(resourceId: string): readonly number[] {
    const revisions = this.#resourceHistory.listRetainedRevisions(resourceId);
    const size = revisions.length === 0 ? undefined : this.#state.size;
    return size !== undefined && size.bytes > 0.75 * size.bytesMax ? [] : revisions;
  }

  #findEndedRevision(role: string): number | undefined {
    const bytes = this.#state.table(headTableOf(role)).get(endedRevisionKey);
    return bytes && Number(bytesToText(bytes));
  }

  #recordArchiveOf(resourceId: string, revision: number, slot: number): StateTable {
    return this.#state.table(`spared/${revision}.${slot}/${resourceId}`);
  }

  /** Deletes one batch of keys. Returns false if the tables are empty. */
  #deleteBatch(tables: readonly string[]): boolean {
    const changes = [];
    for (const table of tables) {
      if (changes.length >= deletionsPerStep) break;
      // A head table comes last and is deleted in a single write, so that whatever a crash leaves of the role is still
      // marked as ended.
      const changesMax = table.startsWith(headTableOf('')) ? Infinity : deletionsPerStep;
      for (const [key] of this.#state.table(table).entries()) if (changes.push({ table, key }) >= changesMax) break;
    }
    this.#state.write(changes);
    return changes.length > 0;
  }
}

/** The prefix to which the tables of a role that this revision ended are moved, once a new role has its name. */
function archivePrefixOf(revision: number): string {
  return `spared/${revision}/`;
}

/**
 * The id of the resource that owns a role, such as `rule/hot` for `rule-strict/hot`. Empty for the role of another
 * feature.
 */
export function roleToResourceId(role: string): string {
  const [, kind, name] = /^(?:messages\/)?(rule|receiver)[a-z-]*\/(.+)$/.exec(role) ?? [];
  return kind === undefined ? '' : `${kind}/${name}`;
}

/** The `RetainedRecords` of a node; `undefined` if it has no data directory. */
export const retainedRecordsOf = perNode(
  'spared records',
  (host) => host.storage && new RetainedRecords(host.storage.state, dataOwnersOf(host)),
);
