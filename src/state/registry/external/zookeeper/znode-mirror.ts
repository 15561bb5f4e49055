import type { CommitPlan, Revision } from '../../machine/commit-plan.ts';
import { findParent, KeyTree } from '../../machine/key-tree.ts';
import type { RegistryEntry } from '../../api/registry-backend.ts';
import type { HistoryPage } from '../followers.ts';
import { toEntry } from './znode-records.ts';

/** Number of recent transactions whose changes are retained, both in ZooKeeper and in each mirror. */
export const retainedTransactions = 500;

/** An operation on the znode of a path. A znode without an entry exists only as the parent of others. */
export interface ZnodeChange {
  readonly type: 'create' | 'update' | 'delete';
  readonly path: string;
  readonly entry: RegistryEntry | undefined;
}

/**
 * An in-memory mirror of a registry that is stored in ZooKeeper: its keys and their recent history. ZooKeeper itself
 * has no history, and cannot read a tree atomically, so the backend serves reads and watches from here. `ZnodeStore`
 * keeps it up to date.
 *
 * Each key is stored in a znode, which is a node of ZooKeeper's tree. A transaction is one atomic write to ZooKeeper,
 * and can hold several commits, each with its own revision.
 */
export class ZnodeMirror {
  readonly keys: KeyTree = new KeyTree();
  /** The session of each ephemeral key, by path. */
  readonly sessions: Map<string, string> = new Map();
  /** Number of the last transaction that was applied. */
  transactions = 0;
  revision = 0;
  /** The number of keys at or below each path. A path has a znode exactly if it is in this map. */
  readonly #keyCounts = new Map<string, number>();
  /** The commits of each retained transaction, oldest first. */
  readonly #retainedCommits: (readonly Revision[])[] = [];

  set(path: string, entry: RegistryEntry | undefined): void {
    this.#updateCounts(this.#keyCounts, path, entry);
    for (const ancestor of pathsUpFrom(path)) if (this.#keyCounts.get(ancestor) === 0) this.#keyCounts.delete(ancestor);
    if (entry === undefined) this.keys.delete(path);
    else this.keys.set(entry);
    if (entry?.session === undefined) this.sessions.delete(path);
    else this.sessions.set(path, entry.session);
  }

  /**
   * Applies the next transaction. Changes contain whole entries, so it is harmless if the keys already reflect some of
   * them.
   */
  apply(history: readonly Revision[]): void {
    for (const { revision, changes } of history) {
      for (const change of changes) this.set(change.path, change.type === 'put' ? toEntry(change) : undefined);
      this.revision = revision;
    }
    this.transactions += 1;
    if (this.#retainedCommits.push(history) > retainedTransactions) this.#retainedCommits.shift();
  }

  /**
   * Returns the retained commits, beginning with the transaction that contains revision `after`. `start` is the
   * revision just before the oldest retained commit.
   */
  history(after: number): HistoryPage {
    const first = this.#retainedCommits.findLastIndex(([commit]) => (commit?.revision ?? 0) <= after);
    const start = (this.#retainedCommits[0]?.[0]?.revision ?? this.revision + 1) - 1;
    return {
      start,
      end: this.revision,
      hasMore: false,
      history: this.#retainedCommits.slice(Math.max(0, first)).flat(),
    };
  }

  /** Returns the znode operations for a plan. Parents are created before their children, and deleted after them. */
  changesFor({ keys }: CommitPlan): ZnodeChange[] {
    const counts = new Map<string, number>();
    for (const [path, entry] of keys) this.#updateCounts(counts, path, entry);
    const writes: ZnodeChange[] = [];
    const deletions: ZnodeChange[] = [];
    for (const path of [...counts.keys()].toSorted()) {
      const [exists, isNeeded, entry] = [this.#keyCounts.has(path), counts.get(path) !== 0, keys.get(path)];
      if (exists && !isNeeded) deletions.push({ type: 'delete', path, entry });
      // An existing znode is updated if its own key changed. A missing one is created if a key at or below it needs it.
      else if (exists ? keys.has(path) : isNeeded) writes.push({ type: exists ? 'update' : 'create', path, entry });
    }
    return [...writes, ...deletions.toReversed()];
  }

  /**
   * Adds the effect of setting or deleting one key to the counts of its path and ancestors. `counts` is `#keyCounts`
   * itself, or an overlay of it for a plan that is not applied yet.
   */
  #updateCounts(counts: Map<string, number>, path: string, entry: RegistryEntry | undefined): void {
    const difference = Number(entry !== undefined) - Number(this.keys.get(path) !== undefined);
    for (const ancestor of pathsUpFrom(path)) {
      counts.set(ancestor, (counts.get(ancestor) ?? this.#keyCounts.get(ancestor) ?? 0) + difference);
    }
  }
}

/** Yields a path and its ancestors, except `/`. */
export function* pathsUpFrom(path: string): Generator<string> {
  for (let ancestor = path; ancestor !== '/'; ancestor = findParent(ancestor) ?? '/') yield ancestor;
}
