/**
 * The format in which resources, the YAML documents that nodes run, are stored in the registry. They are a log of
 * commits, from which the current resources, the history and rollbacks are derived. The JSON of each commit is split
 * into *parts* of one registry key each, and the *head* key lists the commits.
 *
 * A revision here is the number of such a commit, and not a revision of the registry. A grace period is the time for
 * which data that a commit has discarded stays on disk, so that a rollback can restore it.
 */
import { must } from '../../base/assert.ts';
import { ClusterError } from '../../base/errors.ts';
import type { DataKeys } from '../../host/data-keys.ts';
import type { ResourceChange } from './api.ts';
import type { ResourceSet, StoredResource } from './stored-resource.ts';
import type { GracePeriod } from '../../host/data-owners.ts';

/** All registry keys of resources are below this path. See docs/decisions/0018-resources.md. */
export const resourceRoot = '/resources';
/** The key that lists the commits. Writing it makes a commit visible. */
export const headPath = '/resources/head';

/** One commit. The first commit of a log may be the merge of many old ones. */
export interface LogCommit {
  readonly revision: number;
  readonly atMs: number;
  readonly note: string;
  readonly changes: readonly ResourceChange[];
  /** The resources that the commit creates or changes. */
  readonly resources: readonly StoredResource[];
  /**
   * The grace periods that the commit begins. An entry without `limits` is a purge instead, which ends the earlier
   * grace periods of its resource, so that the data is deleted immediately.
   */
  readonly graces?: readonly GracePeriod[];
}

/**
 * An entry of the head, which refers to the registry keys with the JSON of one commit. The id begins with the revision
 * of the commit with which those keys were written. That is a later commit if this one was rewritten.
 */
interface CommitRef {
  readonly id: string;
  /** The number of registry keys that hold the JSON. */
  readonly parts: number;
  /** The id of the encryption key, if the JSON is encrypted. */
  readonly key?: string | undefined;
}

interface StoredCommit extends CommitRef {
  readonly commit: LogCommit;
}

/** The keys to write for a commit. The head is written last. */
export interface LogWrites {
  readonly parts: readonly (readonly [path: string, value: string])[];
  readonly head: string;
}

/** How `append` encrypts commits. */
export interface Encryption {
  /** The node's encryption keys. `seal` encrypts a string with one of them. */
  readonly keys: Pick<DataKeys, 'seal'>;
  /** The id of the encryption key to use. */
  readonly key: string;
  /** If true, the stored commits that have another encryption key, or none, are rewritten too. */
  readonly rewritesOldCommits?: boolean;
}

/** Whether the resource with this id is to be erased from the history. */
export type IsErased = (id: string) => boolean;

/** The newest head format, written only if a commit is encrypted. */
const newestFormat = 2;
/**
 * Characters of a commit in one registry key. That is at most 300 KB in UTF-8, which every backend accepts by default.
 */
const partLength = 100_000;
/**
 * When the history reaches this many parts, the oldest commits are merged into the first one until about half remain.
 */
const historyPartsMax = 200;
/**
 * Limit on the grace periods of one resource. Beyond it, a new one replaces the newest rather than the oldest. Each
 * records the retention limits from before a commit that lowered them, so the oldest retain the most data.
 */
const gracesMax = 250;

/** The commits that one head lists, and the resources that result from them. Immutable. */
export class ResourceLog {
  readonly commits: readonly LogCommit[];
  readonly revision: number;
  readonly resources: ResourceSet;
  /** Grace periods by resource id, oldest first. Some may have expired. */
  readonly graces: ReadonlyMap<string, readonly GracePeriod[]>;
  readonly #storedCommits: readonly StoredCommit[];

  constructor(storedCommits: readonly StoredCommit[] = []) {
    this.#storedCommits = storedCommits;
    this.commits = storedCommits.map(({ commit }) => commit);
    this.revision = this.commits.at(-1)?.revision ?? 0;
    this.resources = this.at(this.revision);
    this.graces = collectGraces(this.commits);
  }

  /** The resources as they were at a revision. */
  at(revision: number): ResourceSet {
    const resources = new Map<string, StoredResource>();
    for (const commit of this.commits) {
      if (commit.revision > revision) break;
      for (const { id, action } of commit.changes) if (action === 'deleted') resources.delete(id);
      for (const resource of commit.resources) resources.set(resource.id, resource);
    }
    return resources;
  }

  /**
   * Parses a log from registry keys, and reuses the commits that this log already has. Throws `incompatible` or
   * `damaged`.
   */
  read(valuesByPath: ReadonlyMap<string, string>, dataKeys?: Pick<DataKeys, 'open'>): ResourceLog {
    const text = valuesByPath.get(headPath);
    if (text === undefined) return new ResourceLog();
    const cached = new Map(this.#storedCommits.map((stored) => [stored.id, stored]));
    try {
      const head: { format: number; commits: readonly CommitRef[] } = JSON.parse(text);
      if (head.format > newestFormat) {
        throw new ClusterError(
          'incompatible',
          `the resources have format ${head.format}: update scalebus on this node`,
        );
      }
      return new ResourceLog(head.commits.map((ref) => cached.get(ref.id) ?? readCommit(ref, valuesByPath, dataKeys)));
    } catch (cause) {
      if (cause instanceof ClusterError) throw cause;
      const advice = `restore them, or delete ${headPath} and apply all files again`;
      throw new ClusterError('damaged', `the keys below ${resourceRoot} cannot be read: ${advice}`, { cause });
    }
  }

  /** Whether every commit is encrypted with this key. */
  isEncryptedWith(key: string): boolean {
    return this.#storedCommits.every((stored) => stored.key === key);
  }

  /**
   * Returns the writes that append a commit. `uniqueId` keeps their paths apart from those of a concurrent writer. The
   * resources that `isErased` selects are removed from all earlier commits.
   */
  append(commit: LogCommit, uniqueId: string, encryption?: Encryption, isErased: IsErased = () => false): LogWrites {
    const parts: [string, string][] = [];
    const store = (id: string, stored: LogCommit): CommitRef => {
      const json = JSON.stringify(stored);
      const chunks = splitIntoParts(encryption?.keys.seal(encryption.key, json, encryptionContextOf(id)) ?? json);
      for (const [index, text] of chunks.entries()) parts.push([partPath(id, index), text]);
      return { id, parts: chunks.length, key: encryption?.key };
    };
    const id = `${commit.revision}-${uniqueId}`;
    const mergedCount = this.#countCommitsToMerge();
    const commits = this.#storedCommits.slice(mergedCount).map(({ commit: stored, ...ref }, index): CommitRef => {
      const remaining = eraseFrom(stored, isErased);
      const isSame = remaining === stored && (encryption?.rewritesOldCommits !== true || ref.key === encryption.key);
      return isSame ? ref : store(`${id}-${index}`, remaining);
    });
    // Replace the merged commits with one base commit that has all resources at that revision, and the grace periods
    // that are still running.
    const lastMerged = this.commits[mergedCount - 1];
    if (lastMerged !== undefined) {
      const graces = [...collectGraces(this.commits.slice(0, mergedCount)).values()]
        .flat()
        .filter(({ untilMs }) => untilMs > commit.atMs);
      commits.unshift(
        store(
          `${id}-base`,
          eraseFrom({ ...lastMerged, graces, resources: [...this.at(lastMerged.revision).values()] }, isErased),
        ),
      );
    }
    commits.push(store(id, commit));
    const isPlain = commits.every(({ key }) => key === undefined);
    return { parts, head: JSON.stringify({ format: isPlain ? 1 : newestFormat, commits }) };
  }

  /**
   * Returns the paths that no head will refer to again: those of merged commits, and those of writers that lost a race
   * or crashed.
   */
  findUnused(paths: Iterable<string>): string[] {
    const used = new Set(this.#storedCommits.map(({ id }) => id));
    return [...paths].filter((path) => {
      const [, id, revision] = /^\/resources\/commits\/((\d+)-[\w-]+)\.\d+$/.exec(path) ?? [];
      return id !== undefined && Number(revision) <= this.revision && !used.has(id);
    });
  }

  /**
   * Returns how many of the oldest commits to merge into one, or 0. The first commit is the previous base, and does not
   * count towards the limit.
   */
  #countCommitsToMerge(): number {
    const sizes = this.#storedCommits.slice(1).map(({ parts }) => parts);
    let size = sizes.reduce((sum, parts) => sum + parts, 0);
    if (size < historyPartsMax) return 0;
    let merged = 1;
    for (; size > historyPartsMax / 2; merged += 1) size -= sizes[merged - 1] ?? size;
    return merged;
  }
}

/**
 * Removes the erased resources from a commit, or returns the same object if it has none. If no change remains, the note
 * is erased too, because it may name the user who made the commit.
 */
function eraseFrom(commit: LogCommit, isErased: IsErased): LogCommit {
  const changes = commit.changes.filter(({ id }) => !isErased(id));
  const resources = commit.resources.filter(({ id }) => !isErased(id));
  const { graces: all = [] } = commit;
  const graces = all.filter(({ id }) => !isErased(id));
  const isSame = changes.length === commit.changes.length && resources.length === commit.resources.length;
  if (isSame && graces.length === all.length) return commit;
  return { ...commit, changes, resources, graces, note: changes.length === 0 ? 'erased' : commit.note };
}

function collectGraces(commits: readonly LogCommit[]): ReadonlyMap<string, readonly GracePeriod[]> {
  const byId = new Map<string, readonly GracePeriod[]>();
  for (const grace of commits.flatMap(({ graces = [] }) => graces)) {
    // A purge, which has no `limits`, cancels the earlier grace periods.
    const earlier = grace.limits === undefined ? [] : (byId.get(grace.id) ?? []);
    byId.set(grace.id, [...earlier.slice(0, gracesMax - 1), grace]);
  }
  return byId;
}

function partPath(id: string, index: number): string {
  return `${resourceRoot}/commits/${id}.${index}`;
}

/**
 * Returns the string to which the encryption of a commit is bound. Decrypting needs the same string, so the ciphertext
 * of one commit cannot pass for another's.
 */
function encryptionContextOf(id: string): string {
  return `commit ${id} of the resources`;
}

function readCommit(
  { id, parts, key }: CommitRef,
  valuesByPath: ReadonlyMap<string, string>,
  dataKeys?: Pick<DataKeys, 'open'>,
): StoredCommit {
  let text = '';
  for (let index = 0; index < parts; index += 1) {
    const part = valuesByPath.get(partPath(id, index));
    if (part === undefined) throw new RangeError(`${partPath(id, index)} is missing`);
    text += part;
  }
  return {
    id,
    parts,
    key,
    commit: JSON.parse(key === undefined ? text : must(dataKeys, 'data keys').open(text, encryptionContextOf(id))),
  };
}

function splitIntoParts(text: string): readonly string[] {
  const parts: string[] = [];
  for (let start = 0; start < text.length;) {
    // Do not split a surrogate pair.
    const end = start + partLength + ((text.codePointAt(start + partLength - 1) ?? 0) > 0xffff ? 1 : 0);
    parts.push(text.slice(start, end));
    start = end;
  }
  return parts;
}
