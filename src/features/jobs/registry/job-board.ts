import { findRendezvous } from '../../../base/rendezvous.js';
import type { RegistryEntry } from '../../../state/registry/api/registry-backend.js';
import type { RegistryEvent } from '../../../state/registry/api.js';
import { blockerName } from '../job-records.js';
import { JobQueue, type RunHead, toHead } from '../machine/job-queue.js';
import { findEnded, findRun } from '../machine/run-records.js';

/** Maximum number of runs in one commit. Each needs two conditions or two writes, and etcd accepts 128 in total. */
export const runsPerCommit = 32;
/**
 * Prefix of the concurrency in the key of a worker that supports the move to a stream. Earlier releases still parse the
 * value as the same number.
 */
export const streamSupportPrefix = '+';

const singleKeys = ['schedule', 'full', 'fullOfDelayed', 'rate', 'moved'] as const;

/**
 * A local mirror of the live registry keys of a job. Every worker computes from its board which worker takes which run.
 */
export class JobBoard {
  queue: JobQueue = new JobQueue();
  /** The claims by run key. The value of a claim is the name of its worker. */
  readonly claims: Map<string, RegistryEntry> = new Map();
  /** The registered workers by name. The value of an entry is the worker's concurrency. */
  readonly nodes: Map<string, RegistryEntry> = new Map();
  /** The leases of the workers that may hold claims in the stream. */
  readonly leases: Map<string, RegistryEntry> = new Map();
  schedule: RegistryEntry | undefined;
  full: RegistryEntry | undefined;
  fullOfDelayed: RegistryEntry | undefined;
  rate: RegistryEntry | undefined;
  moved: RegistryEntry | undefined;
  /** Characters of the runs that wait for their start time. */
  delayedSize = 0;
  readonly #runs = new Map<string, RegistryEntry>();
  readonly #root: string;
  readonly #onUnreadable: ((path: string) => void) | undefined;

  constructor(root: string, onUnreadable?: (path: string) => void) {
    this.#root = root;
    this.#onUnreadable = onUnreadable;
  }

  get hasLegacyWorker(): boolean {
    return [...this.nodes.values()].some(({ value }) => !value.startsWith(streamSupportPrefix));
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

  /** Adds a live key or the key of an ended run, which the watch does not cover. */
  add(entry: RegistryEntry): void {
    if (entry.path.startsWith(this.#root)) return this.#set(entry.path, entry);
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
    const [kind, key = '', below] = path.slice(this.#root.length + 1).split('/');
    const single = singleKeys.find((name) => name === kind);
    if (single !== undefined) this[single] = entry;
    else if ((kind === 'nodes' || kind === 'leases') && key !== blockerName) setOrDelete(this[kind], key, entry);
    else if (kind === 'runs' && (below === undefined || below === 'claim')) {
      setOrDelete(below === undefined ? this.#runs : this.claims, key, entry);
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

function toDelayedSize(head: RunHead | undefined): number {
  return head?.state === 'delayed' && head.attempt === 0 ? head.size : 0;
}

/** Removes the proxy suffix from the name of a worker. See `JobContext.workerName`. */
export function workerToNode(worker: string): string {
  return worker.replace(/ #\d+$/, '');
}

function setOrDelete<T>(map: Map<string, T>, key: string, value: T | undefined): void {
  if (value === undefined) map.delete(key);
  else map.set(key, value);
}
