import { findRendezvous } from '../../../base/rendezvous.ts';
import type { RegistryEntry } from '../../../state/registry/api/registry-backend.ts';
import type { RegistryEvent } from '../../../state/registry/api.ts';
import { JobQueue, type RunHead, toHead } from '../machine/job-queue.ts';
import { findEnded, findRun } from '../machine/run-records.ts';

/** Maximum number of runs in one commit. Each needs two conditions or two writes, and etcd accepts 128 in total. */
export const runsPerCommit = 32;
/** Releases up to 0.4.0 store a dummy worker of this name with each job that moves to a stream. It is no worker. */
const dummyWorker = '%moved';

/** The names of the keys that exist at most once per job. `JobBoard` has a field of the same name for each. */
const singleKeys = ['schedule', 'full', 'fullOfDelayed', 'rate', 'moved', 'paused'] as const;

/**
 * A local mirror of the "live" registry keys of a job, which are those that its workers watch: the workers, the
 * unfinished runs and their claims, the schedule and some markers. Every worker computes from its board which worker
 * takes which run. A claim is an ephemeral key that gives a run to a worker, and a head is the entry for a run in
 * `queue`.
 */
export class JobBoard {
  queue: JobQueue = new JobQueue();
  /** The claims by run key. The value of a claim is the name of its worker. */
  readonly claims: Map<string, RegistryEntry> = new Map();
  /** The registered workers by name. The value of an entry is the worker's concurrency. */
  readonly nodes: Map<string, RegistryEntry> = new Map();
  /**
   * The ephemeral keys of the workers that take runs from the job's stream. A worker loses those runs when its key
   * disappears.
   */
  readonly leases: Map<string, RegistryEntry> = new Map();
  schedule: RegistryEntry | undefined;
  /** The marker that exists while the job has too many unfinished runs to accept more. */
  full: RegistryEntry | undefined;
  /** The marker that exists while the job has too many delayed runs to accept more of them. */
  fullOfDelayed: RegistryEntry | undefined;
  /** The recent claims, for the rate limit. */
  rate: RegistryEntry | undefined;
  /** The marker that exists once the runs have moved from the registry to a stream. */
  moved: RegistryEntry | undefined;
  /** The marker that exists while no run may begin. */
  paused: RegistryEntry | undefined;
  /** Characters of the runs that wait for their start time. */
  delayedSize = 0;
  readonly #runs = new Map<string, RegistryEntry>();
  readonly #root: string;
  readonly #onUnreadable: ((path: string) => void) | undefined;

  constructor(root: string, onUnreadable?: (path: string) => void) {
    this.#root = root;
    this.#onUnreadable = onUnreadable;
  }

  apply(event: RegistryEvent): void {
    if (event.type === 'changes') {
      for (const change of event.changes) this.#set(change.path, change.type === 'put' ? change : undefined);
      return;
    }
    for (const map of [this.#runs, this.claims, this.nodes, this.leases]) map.clear();
    for (const name of singleKeys) this[name] = undefined;
    this.queue = new JobQueue();
    this.delayedSize = 0;
    for (const entry of event.entries) this.add(entry);
  }

  /**
   * Adds one entry of the job. It may also be the record of an ended run, which is not among the live keys. Listings
   * add those to count all runs.
   */
  add(entry: RegistryEntry): void {
    if (entry.path.startsWith(this.#root)) {
      this.#set(entry.path, entry);
      return;
    }
    const head = findEndedHead(entry);
    if (head !== undefined) this.queue.set(head);
  }

  listNodes(): readonly string[] {
    return [...new Set(Array.from(this.nodes.keys(), workerToNode))].toSorted();
  }

  /** True for the one worker that deletes old runs. */
  isCleaner(self: string): boolean {
    const names = [...this.nodes.keys()];
    return names[findRendezvous(this.#root, names)] === self;
  }

  #set(path: string, entry: RegistryEntry | undefined): void {
    // Below the root, the paths are `<single key>`, `nodes/<worker>`, `leases/<worker>`, `runs/<key>` and
    // `runs/<key>/claim`.
    const [kind, key = '', subkey] = path.slice(this.#root.length + 1).split('/');
    const single = singleKeys.find((name) => name === kind);
    if (single !== undefined) this[single] = entry;
    else if ((kind === 'nodes' || kind === 'leases') && key !== dummyWorker) setOrDelete(this[kind], key, entry);
    else if (kind === 'runs' && (subkey === undefined || subkey === 'claim')) {
      setOrDelete(subkey === undefined ? this.#runs : this.claims, key, entry);
      this.#update(key);
    }
  }

  #update(key: string): void {
    const entry = this.#runs.get(key);
    const head = entry && findOpenHead(entry, this.claims.get(key));
    if (entry !== undefined && head === undefined) this.#onUnreadable?.(entry.path);
    this.delayedSize += toDelayedSize(head) - toDelayedSize(this.queue.get(key));
    if (head === undefined) this.queue.delete(key);
    else this.queue.set(head);
  }
}

/** Builds the head of an open run from its registry entries. Returns `undefined` for an unknown format. */
export function findOpenHead(entry: RegistryEntry, claim: RegistryEntry | undefined): RunHead | undefined {
  const record = findRun(entry.value);
  if (record === undefined) return undefined;
  // Runs are ordered by the revision that created them, and then by their position in that commit.
  const order = entry.created * runsPerCommit + (Number(record.index) || 0);
  const claimed = claim && { version: claim.revision, claim: { node: workerToNode(claim.value), worker: claim.value } };
  return toHead(record, { ...toHeadFields(entry), order, ...claimed });
}

/** Builds the head of an ended run from its registry entry. Returns `undefined` for an unknown format. */
export function findEndedHead(entry: RegistryEntry): RunHead | undefined {
  const record = findEnded(entry.value);
  return record && toHead(record, toHeadFields(entry));
}

function toHeadFields({ path, value, revision }: RegistryEntry): Parameters<typeof toHead>[1] {
  const key = path.slice(path.lastIndexOf('/') + 1);
  return { key, version: revision, order: 0, claim: undefined, size: path.length + value.length, body: value };
}

/**
 * The size of a run that waits for its start time, and 0 for any other, including one that waits between two attempts.
 */
function toDelayedSize(head: RunHead | undefined): number {
  return head?.state === 'delayed' && head.attempt === 0 ? head.size : 0;
}

/**
 * Returns the node of a worker. A worker that acts for another process is named like `node-a #2`, and any other like
 * its node.
 */
export function workerToNode(worker: string): string {
  return worker.replace(/ #\d+$/, '');
}

function setOrDelete<T>(map: Map<string, T>, key: string, value: T | undefined): void {
  if (value === undefined) map.delete(key);
  else map.set(key, value);
}
