import { must } from '../../base/assert.js';
import { ClusterError } from '../../base/errors.js';
import type { DataKeys } from '../../host/data-keys.js';
import type { ResourceChange } from './api.js';
import type { ResourceSet, StoredResource } from './stored-resource.js';
import type { Grace } from '../../host/data-owners.js';

/** All keys of resources are below this path. See docs/decisions/0018-resources.md. */
export const resourceRoot = '/resources';
/** The key that names the commits. Writing it makes a commit visible. */
export const headPath = '/resources/head';

/** One commit. The first commit of a log may be the sum of many old commits. */
export interface LogCommit {
  readonly revision: number;
  readonly atMs: number;
  readonly note: string;
  readonly changes: readonly ResourceChange[];
  /** The resources that it creates or changes. */
  readonly resources: readonly StoredResource[];
  /** The grace periods that it begins or purges. */
  readonly graces?: readonly Grace[];
}

/** Names the keys that hold the JSON of a commit. The id begins with the revision for which they were written. */
interface CommitName {
  readonly id: string;
  readonly parts: number;
  /** The id of the data key, if the JSON is encrypted. */
  readonly key?: string | undefined;
}

interface NamedCommit extends CommitName {
  readonly commit: LogCommit;
}

/** The keys to write for a commit. The head is written last. */
export interface LogWrites {
  readonly parts: readonly (readonly [path: string, value: string])[];
  readonly head: string;
}

/** How new commits are encrypted. With `isForAll`, the stored ones that have another key or none are written again. */
export interface Sealing {
  readonly keys: Pick<DataKeys, 'seal'>;
  readonly key: string;
  readonly isForAll?: boolean;
}

/** Gets the id of a resource. */
export type IsErased = (id: string) => boolean;

/** A head has the format 2 only if a commit is encrypted. Older nodes then keep what they run, and write nothing. */
const format = 2;
/** At most 300 KB in UTF-8, which every back end takes at its default settings. */
const partLength = 100_000;
/** When the history has more parts, all but about half of them are merged into the first commit. */
const historyPartsMax = 200;
/** For one resource. Beyond it, a new grace period replaces the one before, because the oldest ones have the widest limits. */
const gracesMax = 250;

/** The commits that one head names, and the resources that follow from them. It never changes. */
export class ResourceLog {
  readonly commits: readonly LogCommit[];
  readonly revision: number;
  readonly resources: ResourceSet;
  /** By the id of their resource, the oldest first. Some may have expired. */
  readonly graces: ReadonlyMap<string, readonly Grace[]>;
  readonly #named: readonly NamedCommit[];

  constructor(named: readonly NamedCommit[] = []) {
    this.#named = named;
    this.commits = named.map(({ commit }) => commit);
    this.revision = this.commits.at(-1)?.revision ?? 0;
    this.resources = this.at(this.revision);
    this.graces = sumGraces(this.commits);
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

  /** The log that these keys hold. Only new commits are parsed. Throws `incompatible` or `damaged`. */
  read(keys: ReadonlyMap<string, string>, dataKeys?: Pick<DataKeys, 'open'>): ResourceLog {
    const text = keys.get(headPath);
    if (text === undefined) return new ResourceLog();
    const known = new Map(this.#named.map((named) => [named.id, named]));
    try {
      const head: { format: number; commits: readonly CommitName[] } = JSON.parse(text);
      if (head.format > format) {
        throw new ClusterError(
          'incompatible',
          `the resources have format ${head.format}: update scalebus on this node`,
        );
      }
      return new ResourceLog(head.commits.map((name) => known.get(name.id) ?? readCommit(name, keys, dataKeys)));
    } catch (cause) {
      if (cause instanceof ClusterError) throw cause;
      const todo = `restore them, or delete ${headPath} and apply all files again`;
      throw new ClusterError('damaged', `the keys below ${resourceRoot} cannot be read: ${todo}`, { cause });
    }
  }

  /** Says whether every commit is encrypted with this key. */
  isSealedWith(key: string): boolean {
    return this.#named.every((named) => named.key === key);
  }

  /** The keys that append a commit. `unique` keeps them apart from those of another writer. The resources that `isErased` names leave all earlier commits. */
  append(commit: LogCommit, unique: string, sealing?: Sealing, isErased: IsErased = () => false): LogWrites {
    const parts: [string, string][] = [];
    const store = (id: string, stored: LogCommit): CommitName => {
      const json = JSON.stringify(stored);
      const texts = cut(sealing?.keys.seal(sealing.key, json, placeOf(id)) ?? json);
      for (const [index, text] of texts.entries()) parts.push([partPath(id, index), text]);
      return { id, parts: texts.length, key: sealing?.key };
    };
    const id = `${commit.revision}-${unique}`;
    const merged = this.#countMerged();
    const commits = this.#named.slice(merged).map(({ commit: stored, ...name }, index): CommitName => {
      const kept = eraseFrom(stored, isErased);
      const isSame = kept === stored && (sealing?.isForAll !== true || name.key === sealing.key);
      return isSame ? name : store(`${id}-${index}`, kept);
    });
    const last = this.commits[merged - 1];
    if (last !== undefined) {
      const graces = [...sumGraces(this.commits.slice(0, merged)).values()]
        .flat()
        .filter(({ untilMs }) => untilMs > commit.atMs);
      commits.unshift(
        store(`${id}-base`, eraseFrom({ ...last, graces, resources: [...this.at(last.revision).values()] }, isErased)),
      );
    }
    commits.push(store(id, commit));
    const isPlain = commits.every(({ key }) => key === undefined);
    return { parts, head: JSON.stringify({ format: isPlain ? 1 : format, commits }) };
  }

  /** The keys that no head will name again: those of merged commits, and of writers that lost or died. */
  findUnused(paths: Iterable<string>): string[] {
    const used = new Set(this.#named.map(({ id }) => id));
    return [...paths].filter((path) => {
      const [, id, revision] = /^\/resources\/commits\/((\d+)-[\w-]+)\.\d+$/.exec(path) ?? [];
      return id !== undefined && Number(revision) <= this.revision && !used.has(id);
    });
  }

  #countMerged(): number {
    const sizes = this.#named.slice(1).map(({ parts }) => parts);
    let size = sizes.reduce((sum, parts) => sum + parts, 0);
    if (size < historyPartsMax) return 0;
    let merged = 1;
    for (; size > historyPartsMax / 2; merged += 1) size -= sizes[merged - 1] ?? size;
    return merged;
  }
}

/** Returns the commit itself if it has none of these resources. A note names the author, so it goes with the last change. */
function eraseFrom(commit: LogCommit, isErased: IsErased): LogCommit {
  const changes = commit.changes.filter(({ id }) => !isErased(id));
  const resources = commit.resources.filter(({ id }) => !isErased(id));
  const { graces: all = [] } = commit;
  const graces = all.filter(({ id }) => !isErased(id));
  const isSame = changes.length === commit.changes.length && resources.length === commit.resources.length;
  if (isSame && graces.length === all.length) return commit;
  return { ...commit, changes, resources, graces, note: changes.length === 0 ? 'erased' : commit.note };
}

function sumGraces(commits: readonly LogCommit[]): ReadonlyMap<string, readonly Grace[]> {
  const byId = new Map<string, readonly Grace[]>();
  for (const grace of commits.flatMap(({ graces = [] }) => graces)) {
    const earlier = grace.limits === undefined ? [] : (byId.get(grace.id) ?? []);
    byId.set(grace.id, [...earlier.slice(0, gracesMax - 1), grace]);
  }
  return byId;
}

function partPath(id: string, index: number): string {
  return `${resourceRoot}/commits/${id}.${index}`;
}

function placeOf(id: string): string {
  return `commit ${id} of the resources`;
}

function readCommit(
  { id, parts, key }: CommitName,
  keys: ReadonlyMap<string, string>,
  dataKeys?: Pick<DataKeys, 'open'>,
): NamedCommit {
  let text = '';
  for (let index = 0; index < parts; index += 1) {
    const part = keys.get(partPath(id, index));
    if (part === undefined) throw new RangeError(`${partPath(id, index)} is missing`);
    text += part;
  }
  return {
    id,
    parts,
    key,
    commit: JSON.parse(key === undefined ? text : must(dataKeys, 'data keys').open(text, placeOf(id))),
  };
}

function cut(text: string): readonly string[] {
  const parts: string[] = [];
  for (let start = 0; start < text.length;) {
    // The two halves of a surrogate pair stay together.
    const end = start + partLength + ((text.codePointAt(start + partLength - 1) ?? 0) > 0xffff ? 1 : 0);
    parts.push(text.slice(start, end));
    start = end;
  }
  return parts;
}
