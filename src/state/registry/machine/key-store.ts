import { utf8Length } from '../../../base/text.ts';
import type { RegistryChange, RegistryCommit, RegistryEntry, RegistryListing } from '../api/registry-backend.ts';
import { ChangeFeed } from './change-feed.ts';
import { KeyTree } from './key-tree.ts';

/** Everything in a `KeyStore`, except its history. */
export interface KeyStoreContent extends RegistryListing {
  readonly sessions: readonly (readonly [id: string, sessionMs: number])[];
}

/**
 * The in-memory contents of the embedded registry: its keys, revisions and sessions. Each voter applies the Raft log to
 * one. The revision counts the commits. A session stands for a live client, and closing it deletes the keys that are
 * bound to it, such as locks.
 *
 * The store is deterministic: the same calls in the same order give the same state. It has no clock, so its owner must
 * close expired sessions.
 */
export class KeyStore {
  readonly feed: ChangeFeed;
  readonly #tree = new KeyTree();
  readonly #sessions = new Map<string, { readonly sessionMs: number; readonly paths: Set<string> }>();
  #revision: number;
  #bytes = 0;

  constructor(content?: KeyStoreContent) {
    this.#revision = content?.revision ?? 0;
    this.feed = new ChangeFeed(this.#revision);
    for (const [id, sessionMs] of content?.sessions ?? []) this.openSession(id, sessionMs);
    for (const entry of content?.entries ?? []) this.#set(entry);
  }

  get revision(): number {
    return this.#revision;
  }

  get keys(): number {
    return this.#tree.size;
  }

  /** Size of all entries, including a fixed overhead for each. */
  get bytes(): number {
    return this.#bytes;
  }

  get sessions(): ReadonlyMap<string, { readonly sessionMs: number }> {
    return this.#sessions;
  }

  content(): KeyStoreContent {
    return { ...this.list('/'), sessions: Array.from(this.#sessions, ([id, { sessionMs }]) => [id, sessionMs]) };
  }

  get(path: string): RegistryEntry | undefined {
    return this.#tree.get(path);
  }

  list(path: string): RegistryListing {
    return { revision: this.#revision, entries: this.#tree.list(path) };
  }

  /** Applies a commit and returns its revision, or 0 if a condition fails or a session does not exist. */
  commit(commit: RegistryCommit): number {
    if (!this.allows(commit)) return 0;
    this.#revision += 1;
    const revision = this.#revision;
    const changes: RegistryChange[] = [];
    for (const write of commit.writes) {
      const { path } = write;
      const old = this.#tree.get(path);
      if (old !== undefined) this.#untrack(old);
      if (write.type === 'put') {
        const { value, session } = write;
        const persistent = { path, value, revision, created: old?.created ?? revision };
        const entry = session === undefined ? persistent : { ...persistent, session };
        this.#set(entry);
        changes.push({ type: 'put', ...entry });
      } else if (old !== undefined) {
        this.#tree.delete(path);
        changes.push(write);
      }
    }
    if (changes.length > 0) this.feed.add(revision, changes);
    return revision;
  }

  openSession(id: string, sessionMs: number): void {
    if (!this.#sessions.has(id)) this.#sessions.set(id, { sessionMs, paths: new Set() });
  }

  closeSession(id: string): void {
    const paths = [...(this.#sessions.get(id)?.paths ?? [])].toSorted();
    this.#sessions.delete(id);
    if (paths.length > 0) this.commit({ writes: paths.map((path) => ({ type: 'delete', path })) });
  }

  /** By how many bytes a commit would grow the store. Negative if it would free space. */
  measureGrowth({ writes }: RegistryCommit): number {
    let growth = 0;
    for (const write of writes) {
      const old = this.#tree.get(write.path);
      growth += (write.type === 'put' ? entryBytes(write) : 0) - (old === undefined ? 0 : entryBytes(old));
    }
    return growth;
  }

  /** Whether the conditions of a commit hold, and its sessions exist. */
  allows({ conditions, writes }: RegistryCommit): boolean {
    for (const { path, revision } of conditions ?? []) {
      if ((this.#tree.get(path)?.revision ?? 0) !== revision) return false;
    }
    for (const write of writes) {
      if (write.type === 'put' && write.session !== undefined && !this.#sessions.has(write.session)) return false;
    }
    return true;
  }

  #set(entry: RegistryEntry): void {
    this.#tree.set(entry);
    this.#bytes += entryBytes(entry);
    if (entry.session !== undefined) this.#sessions.get(entry.session)?.paths.add(entry.path);
  }

  /** Removes an entry from the size total and from its session. The caller replaces or deletes it in the tree. */
  #untrack(entry: RegistryEntry): void {
    this.#bytes -= entryBytes(entry);
    if (entry.session !== undefined) this.#sessions.get(entry.session)?.paths.delete(entry.path);
  }
}

function entryBytes({ path, value }: Pick<RegistryEntry, 'path' | 'value'>): number {
  return utf8Length(path) + utf8Length(value) + 64;
}
