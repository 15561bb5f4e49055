import { ClusterError } from '../../../base/errors.ts';
import type { Unlisten } from '../../../base/listeners.ts';
import type { Revision } from '../machine/commit-plan.ts';
import { isWithin } from '../machine/key-tree.ts';
import type { ChangeFollower } from '../api/registry-backend.ts';

/** One page of a store's change history. */
export interface HistoryPage {
  /** The store has all changes after this revision. */
  readonly start: number;
  /** The page is complete up to this revision. */
  readonly end: number;
  readonly hasMore: boolean;
  readonly history: readonly Revision[];
}

/** One watch, and the revision up to which it has received the changes. */
interface Cursor {
  readonly path: string;
  readonly follower: ChangeFollower;
  revision: number;
}

/**
 * Serves all registry watches of a node from a single reader of the store's change history. The SQL and ZooKeeper
 * backends use it, and call `poll` whenever there may be new commits. A follower is the callback of one watch, and has
 * nothing to do with Raft. Each gets the changes at or below its path, in revision order.
 */
export class Followers {
  readonly #read: (afterRevision: number) => Promise<HistoryPage>;
  readonly #cursors = new Set<Cursor>();
  #isReading = false;
  /** Whether another read is needed, because `poll` was called or the last page was not the end. */
  #isPollPending = false;

  constructor(read: (afterRevision: number) => Promise<HistoryPage>) {
    this.#read = read;
  }

  add(path: string, revision: number, follower: ChangeFollower): Unlisten {
    const cursor = { path, revision, follower };
    this.#cursors.add(cursor);
    void this.poll();
    return () => void this.#cursors.delete(cursor);
  }

  /** Reads new changes and delivers them. Never rejects: errors go to the watchers. */
  async poll(): Promise<void> {
    this.#isPollPending = true;
    if (this.#isReading) return;
    this.#isReading = true;
    while (this.#isPollPending && this.#cursors.size > 0) {
      const cursors = [...this.#cursors];
      this.#isPollPending = false;
      try {
        const page = await this.#read(cursors.reduce((min, { revision }) => Math.min(min, revision), Infinity));
        if (page.hasMore) this.#isPollPending = true;
        for (const cursor of cursors) this.#advance(cursor, page);
      } catch (error) {
        for (const cursor of cursors) this.#fail(cursor, ClusterError.from(error, 'unavailable'));
      }
    }
    this.#isReading = false;
  }

  #advance(cursor: Cursor, { start, end, history }: HistoryPage): void {
    if (cursor.revision < start) {
      this.#fail(cursor, new ClusterError('compacted', `the changes after revision ${cursor.revision} are gone`));
      return;
    }
    for (const { revision, changes } of history) {
      const matching = revision > cursor.revision ? changes.filter(({ path }) => isWithin(path, cursor.path)) : [];
      if (matching.length > 0 && this.#cursors.has(cursor)) cursor.follower.changed(revision, matching);
    }
    cursor.revision = Math.max(cursor.revision, end);
  }

  #fail(cursor: Cursor, error: ClusterError): void {
    if (this.#cursors.delete(cursor)) cursor.follower.failed(error);
  }
}
