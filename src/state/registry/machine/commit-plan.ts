/**
 * Evaluates registry commits for the SQL and ZooKeeper backends, which then write the outcome in one transaction. A
 * commit is a list of writes that take effect together, and only if each of its conditions holds. A condition names the
 * revision that a key must have, where 0 means that the key must not exist. A put can bind its key to a session, which
 * must still be open.
 */
import type { CommitResult, RegistryChange, RegistryCommit, RegistryEntry } from '../api/registry-backend.ts';

/** The changes of one commit. */
export interface Revision {
  readonly revision: number;
  readonly changes: readonly RegistryChange[];
}

/** The state of a store before a batch of commits. It must cover all keys and sessions that they refer to. */
export interface StoreView {
  readonly revision: number;
  get(path: string): RegistryEntry | undefined;
  hasSession(id: string): boolean;
}

/** The results of a batch of commits, and the changes that the store must write in one transaction. */
export interface CommitPlan {
  readonly revision: number;
  readonly results: readonly CommitResult[];
  readonly history: readonly Revision[];
  /** The final state of each changed key, or `undefined` if it is deleted. */
  readonly keys: ReadonlyMap<string, RegistryEntry | undefined>;
}

/** Evaluates commits in order, without changing the store. Each accepted commit gets its own revision. */
export function planCommits(view: StoreView, commits: readonly RegistryCommit[]): CommitPlan {
  const keys = new Map<string, RegistryEntry | undefined>();
  const get = (path: string): RegistryEntry | undefined => (keys.has(path) ? keys.get(path) : view.get(path));
  const history: Revision[] = [];
  const results = commits.map((commit): CommitResult => {
    const conditionsHold = (commit.conditions ?? []).every(
      ({ path, revision }) => (get(path)?.revision ?? 0) === revision,
    );
    if (!conditionsHold || !sessionsOf([commit]).every((id) => view.hasSession(id))) return { committed: false };
    const revision = view.revision + history.length + 1;
    const changes: RegistryChange[] = [];
    for (const write of commit.writes) {
      const { path } = write;
      if (write.type === 'put') {
        const persistent = { path, value: write.value, revision, created: get(path)?.created ?? revision };
        const entry = write.session === undefined ? persistent : { ...persistent, session: write.session };
        keys.set(path, entry);
        changes.push({ type: 'put', ...entry });
      } else if (get(path) !== undefined) {
        keys.set(path, undefined);
        changes.push({ type: 'delete', path });
      }
    }
    history.push({ revision, changes });
    return { committed: true, revision };
  });
  return { revision: view.revision + history.length, results, history, keys };
}

/** Returns the distinct ids of the sessions that the commits refer to. */
export function sessionsOf(commits: readonly RegistryCommit[]): string[] {
  const ids = commits.flatMap(({ writes }) =>
    writes.flatMap((write) => (write.type === 'put' ? (write.session ?? []) : [])),
  );
  return [...new Set(ids)];
}

/** Builds a commit that deletes the given keys. */
export function deletionOf(paths: readonly string[]): RegistryCommit {
  return { writes: paths.map((path) => ({ type: 'delete', path })) };
}
