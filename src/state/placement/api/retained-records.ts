import { bytesToText, textToBytes } from '../../../base/text.js';
import { type DataOwners, dataOwnersOf } from '../../../host/data-owners.js';
import { perNode } from '../../../host/host-of.js';
import type { StateStore, StateTable } from '../../../io/storage/state-store.js';
import { headTableOf, listRoleTables, tableToRole } from './stored-roles.js';

/** A key in the head table of an ended role. Its value is the revision of the resources that ended the role. */
const retainedKey = 'spared';
const deletionsPerStep = 2000;
const movedBytesPerWrite = 262_144;

/**
 * Makes it possible to undo the deletion or change of a rule or an alarm receiver together with its state. Such a
 * resource keeps its state in placement *roles* (sets of keys), each stored as tables of the state store. The *head
 * table* of a role has its metadata.
 *
 * Discarded records are retained during the grace period in which a rollback can restore them. A `revision` identifies
 * the change of the resources that discarded them. An ended role leaves its tables as a killed node would, with a mark
 * in the head table, so a rollback works like a restart. Records that a changed rule or a new role of the same name
 * replaces are moved to tables whose names begin with `spared/`.
 */
export class RetainedRecords {
  readonly #state: StateStore;
  /** Knows the grace periods and rollbacks of resources. `isUndone` says whether a rollback has reverted a revision. */
  readonly #owners: DataOwners;

  constructor(state: StateStore, owners: DataOwners) {
    this.#state = state;
    this.#owners = owners;
  }

  /**
   * Called when a role ends for good. If a grace period applies, it marks the role's tables and returns true: they must
   * then not be deleted.
   */
  retainRole(role: string): boolean {
    const revision = this.#listRetainedRevisions(roleToResourceId(role)).at(-1);
    if (revision === undefined) return false;
    // `exempt` writes are accepted even by a full store.
    this.#state.write([{ table: headTableOf(role), key: retainedKey, value: textToBytes(`${revision}`) }], 'exempt');
    return true;
  }

  /** True if the tables of a role belong to an ended one, and no rollback has restored it. */
  isHidden(role: string): boolean {
    const revision = this.#findEndedRevision(role);
    return revision !== undefined && !this.#owners.isUndone(roleToResourceId(role), revision);
  }

  /**
   * Prepares the tables before a role starts. It gets the records of an ended role of that name only after a rollback.
   * Throws what the state store throws.
   */
  prepare(role: string): void {
    const [resourceId, endedRevision, headTable] = [
      roleToResourceId(role),
      this.#findEndedRevision(role),
      headTableOf(role),
    ];
    if (endedRevision === undefined) return;
    if (this.isHidden(role)) return this.#archive(role, endedRevision);
    // A rollback has restored the role. If it also reverted an earlier revision whose tables were archived, those are
    // the ones to restore, and the current tables are archived in their place.
    const isRestored = (revision: number): boolean =>
      revision < endedRevision &&
      this.#owners.isUndone(resourceId, revision) &&
      this.#state.table(archivePrefixOf(revision) + headTable).size > 0;
    const restoredRevision = this.#listRetainedRevisions(resourceId).find(isRestored);
    if (restoredRevision !== undefined) this.#archive(role, endedRevision);
    // The marked head table is moved away last and moved back first, so the next start completes a move that a crash
    // has interrupted.
    const prefix = archivePrefixOf(restoredRevision ?? endedRevision);
    for (const table of [prefix + headTable, ...this.#state.tables()]) {
      const originalName = table.slice(prefix.length);
      if (table.startsWith(prefix) && tableToRole(originalName) === role) this.#move(table, originalName);
    }
    this.#state.table(headTable).delete(retainedKey);
  }

  /** Retains a record that the newest version of a resource replaces. Throws what the state store throws. */
  retainRecord(id: string, slot: number, key: string, record: Uint8Array): void {
    const revision = this.#listRetainedRevisions(id).at(-1);
    if (revision !== undefined) this.#tableOf(id, revision, slot).put(key, record);
  }

  /** The tables written by `retainRecord` that a rollback must restore, the oldest first. */
  listUndone(id: string, slot: number): readonly StateTable[] {
    const undone = this.#listRetainedRevisions(id).filter((revision) => this.#owners.isUndone(id, revision));
    return undone.map((revision) => this.#tableOf(id, revision, slot));
  }

  /** The time of a rollback that has undone a destructive change of this resource. */
  findUndoneMs(id: string): number | undefined {
    const owners = this.#owners;
    const isUndone = owners.listGraces(id).some(({ revision }) => owners.isUndone(id, revision));
    return isUndone ? owners.source?.findRollback(id)?.atMs : undefined;
  }

  /** Deletes all records whose grace period has ended. It yields after each short step. */
  *sweep(): Generator<void, void> {
    const headTablePrefix = headTableOf('');
    for (const table of Array.from(this.#state.tables())) {
      const role = table.startsWith(headTablePrefix) ? table.slice(headTablePrefix.length) : undefined;
      if (role !== undefined) {
        while (this.#isExpired(role) && this.#deleteBatch(listRoleTables(this.#state, role))) yield;
      }
      // Archived tables are named `spared/<revision>/<table>` for a whole role, or `spared/<revision>.<slot>/<resource
      // id>` for single records.
      const [, revision, archivedName] = /^spared\/(\d+)(?:\.\d+)?\/(.+)$/.exec(table) ?? [];
      const archivedRole = tableToRole(archivedName ?? '');
      const id = archivedRole === undefined ? archivedName : roleToResourceId(archivedRole);
      if (id !== undefined && !this.#listRetainedRevisions(id).includes(Number(revision))) {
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
  #listRetainedRevisions(id: string): readonly number[] {
    const revisions = this.#owners.listRetainedRevisions(id);
    const size = revisions.length === 0 ? undefined : this.#state.size;
    return size !== undefined && size.bytes > 0.75 * size.bytesMax ? [] : revisions;
  }

  #findEndedRevision(role: string): number | undefined {
    const bytes = this.#state.table(headTableOf(role)).get(retainedKey);
    return bytes && Number(bytesToText(bytes));
  }

  #tableOf(id: string, revision: number, slot: number): StateTable {
    return this.#state.table(`spared/${revision}.${slot}/${id}`);
  }

  /** Deletes one batch of keys. Returns false if the tables are empty. */
  #deleteBatch(tables: readonly string[]): boolean {
    const changes = [];
    for (const table of tables) {
      if (changes.length >= deletionsPerStep) break;
      // The heads are deleted in one write with their mark, so that whatever a crash leaves is still marked.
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
function roleToResourceId(role: string): string {
  const [, kind, name] = /^(?:messages\/)?(rule|receiver)[a-z-]*\/(.+)$/.exec(role) ?? [];
  return kind === undefined ? '' : `${kind}/${name}`;
}

/** The `RetainedRecords` of a node; `undefined` if it has no data directory. */
export const retainedRecordsOf = perNode(
  'spared records',
  (host) => host.storage && new RetainedRecords(host.storage.state, dataOwnersOf(host)),
);
