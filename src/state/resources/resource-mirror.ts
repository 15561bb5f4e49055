import { after, type CancelTimer, type Clock } from '../../base/clock.ts';
import { ClusterError } from '../../base/errors.ts';
import { Listeners } from '../../base/listeners.ts';
import type { Logger } from '../../base/logger.ts';
import { bytesToText, textToBytes } from '../../base/text.ts';
import { waitUntil } from '../../base/time/waiting.ts';
import type { Registry, RegistryEvent } from '../registry/api.ts';
import type { DataKeys } from '../../host/data-keys.ts';
import { createExemptTable } from '../../io/storage/state/exempt-table.ts';
import type { StateStore } from '../../io/storage/state-store.ts';
import { headPath, ResourceLog, resourceRoot } from './resource-log.ts';
import { resourcesTable } from '../../host/data-owners.ts';

export interface MirrorDeps {
  readonly registry: Registry;
  readonly clock: Clock;
  readonly logger: Logger;
  /** The keys that decrypt the commits, if the cluster encrypts its stored secrets. */
  readonly dataKeys: DataKeys;
  /** Persists the mirror, so that the node can start without the registry. */
  readonly store: StateStore | undefined;
}

/** How long a starting node waits for the registry before it uses the resources stored on its disk. */
const firstResponseMs = 3000;
/** How long `current` waits for the watch to reach the revision that it has read from the registry. */
const catchUpTimeoutMs = 10_000;
const watchRetryDelayMs = 1000;
const saveRetryDelayMs = 2000;
/** Time that the voters get to start before their absence is logged. Other nodes may be faster in any restart. */
const votersStartMs = 30_000;

/**
 * A node's local replica of the resources, the YAML documents that the cluster runs. It watches their keys in the
 * registry, parses them into a `ResourceLog`, and saves them to disk, so that the node can start while the registry is
 * down. If the keys cannot be read, it keeps the last good log and sets `fault`.
 *
 * Each commit of the log is stored in one or more keys, its *parts*. The *head* key lists the commits.
 */
export class ResourceMirror {
  /** Notified when `log` or `fault` may have changed. */
  readonly changes: Listeners<void> = new Listeners();
  readonly #deps: MirrorDeps;
  /** The values of the registry keys under `resourceRoot`, by path. */
  readonly #valuesByPath = new Map<string, string>();
  #log = new ResourceLog();
  #error: ClusterError | undefined;
  /** Whether an error was logged since `#error` was last cleared. */
  #hasLoggedError = false;
  /** When the watch first found no voters, unless the registry has responded since then. */
  #votersMissingSince: number | undefined;
  /** The registry revision that `#valuesByPath` reflects, or -1 before the first event of the watch. */
  #seenRevision = -1;
  /** The registry revision of the head key, or 0 if it does not exist. Writes are conditional on it. */
  #headRevision = 0;
  #stopWatch: (() => void) | undefined;
  #saving = Promise.resolve();
  #cancelSave: CancelTimer | undefined;
  #isStopped = false;

  constructor(deps: MirrorDeps) {
    this.#deps = deps;
  }

  get log(): ResourceLog {
    return this.#log;
  }

  /** The error because of which `log` may be stale. */
  get fault(): ClusterError | undefined {
    return this.#error;
  }

  /** Resolves when the registry has responded, or when the resources stored on disk are in use instead. */
  async start(): Promise<void> {
    const { clock, store, logger } = this.#deps;
    this.#watch();
    await waitUntil(
      clock,
      firstResponseMs,
      () => this.#seenRevision >= 0 || this.#isStopped,
      (check) => this.changes.add(check),
    );
    if (this.#seenRevision >= 0 || this.#isStopped) return;
    for (const [path, value] of store?.table(resourcesTable).entries() ?? []) {
      this.#valuesByPath.set(path, bytesToText(value));
    }
    this.#parseLog();
    logger.info('the registry does not respond yet: this node starts with the resources that it has', {
      revision: this.#log.revision,
    });
  }

  /**
   * Resolves with a log that has every commit confirmed before this call, and with the registry revision of its head.
   */
  async current(): Promise<{ readonly log: ResourceLog; readonly headRevision: number }> {
    const { registry, clock } = this.#deps;
    const head = await registry.get(headPath).catch((error: unknown) => Promise.reject(explainMissingRegistry(error)));
    const revision = head?.revision ?? 0;
    const isCurrent = await waitUntil(
      clock,
      catchUpTimeoutMs,
      () => this.#seenRevision >= revision,
      (check) => this.changes.add(check),
    );
    if (this.#error !== undefined) throw this.#error;
    if (!isCurrent) throw new ClusterError('unavailable', 'this node has not read the newest resources yet: try again');
    return { log: this.#log, headRevision: this.#headRevision };
  }

  /**
   * Whether both the registry and the local disk have only commits that are encrypted with this key. Rejects with
   * `fault` if that is set.
   */
  async isEncryptedWith(key: string): Promise<boolean> {
    await this.#saving;
    if (this.#error !== undefined) throw this.#error;
    return this.#seenRevision >= 0 && this.#log.isEncryptedWith(key) && this.findUnused().length === 0;
  }

  /** Returns the registry keys of parts that the log does not need, or none while the log may be stale. */
  findUnused(): string[] {
    return this.#error === undefined ? this.#log.findUnused(this.#valuesByPath.keys()) : [];
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#stopWatch?.();
    this.#cancelSave?.();
    this.changes.tell();
    await this.#saving;
  }

  #watch(): void {
    const { registry, clock } = this.#deps;
    const watch = registry.watch(resourceRoot).subscribe({
      next: (event) => this.#applyEvent(event),
      error: (error: unknown) => {
        this.#onWatchError(ClusterError.from(error, 'internal'));
        this.#stopWatch = clock.setTimer(after(clock.now(), watchRetryDelayMs), () => this.#watch());
      },
    });
    if (!watch.closed) this.#stopWatch = () => watch.unsubscribe();
  }

  #onWatchError(error: ClusterError): void {
    if (error.code !== 'not-found') {
      this.#fail(error);
      return;
    }
    const now = this.#deps.clock.now();
    this.#votersMissingSince ??= now;
    if (now - this.#votersMissingSince < votersStartMs) this.#error = explainMissingRegistry(error);
    else this.#fail(explainMissingRegistry(error));
  }

  #applyEvent(event: RegistryEvent): void {
    this.#votersMissingSince = undefined;
    const isSnapshot = event.type === 'snapshot';
    if (isSnapshot) {
      this.#valuesByPath.clear();
      this.#headRevision = 0;
    }
    const changes = isSnapshot ? event.entries : event.changes;
    for (const change of changes) {
      if ('value' in change) this.#valuesByPath.set(change.path, change.value);
      else this.#valuesByPath.delete(change.path);
      if (change.path === headPath) this.#headRevision = 'value' in change ? change.revision : 0;
    }
    this.#seenRevision = event.revision;
    // A new part matters only once the head lists it. A deleted part may contain plain-text secrets, so it must be
    // removed from the disk immediately.
    const isRelevant = changes.some((change) => change.path === headPath || !('value' in change));
    if (!isSnapshot && this.#error === undefined && !isRelevant) return;
    this.#parseLog();
    if (this.#error === undefined) this.#save(new Map(this.#valuesByPath), true);
  }

  /** Saves the keys to disk, and retries until that succeeds or newer keys supersede them. */
  #save(keys: ReadonlyMap<string, string>, isFirstTry: boolean): void {
    const { store, clock, logger } = this.#deps;
    if (store === undefined) return;
    this.#saving = this.#saving
      .then(() => {
        this.#cancelSave?.();
        return save(store, keys);
      })
      .catch((error: unknown) => {
        if (isFirstTry) logger.warn('the copy of the resources stays old until the disk takes it', { error });
        if (this.#isStopped) return;
        this.#cancelSave = clock.setTimer(after(clock.now(), saveRetryDelayMs), () => this.#save(keys, false));
      });
  }

  #parseLog(): void {
    try {
      const log = this.#log.read(this.#valuesByPath, this.#deps.dataKeys);
      if (log.revision < this.#log.revision) {
        this.#deps.logger.warn('the registry has older resources than before, and this node follows it', {
          revision: log.revision,
        });
      }
      this.#log = log;
      this.#error = undefined;
      this.#hasLoggedError = false;
    } catch (error) {
      this.#fail(error);
    }
    this.changes.tell();
  }

  #fail(error: unknown): void {
    if (!this.#hasLoggedError) {
      this.#hasLoggedError = true;
      this.#deps.logger.error('resources cannot be read; those already running continue', { error });
    }
    this.#error = ClusterError.from(error, 'internal');
  }
}

/**
 * Replaces the `not-found` error of a missing registry, whose message advises starting a new one. This cluster already
 * had a registry, so following that advice would delete all resources.
 */
function explainMissingRegistry(error: unknown): ClusterError {
  const clusterError = ClusterError.from(error, 'internal');
  if (clusterError.code !== 'not-found') return clusterError;
  return new ClusterError(
    'unavailable',
    'no member knows the registry: start its voters again, with their data directories',
  );
}

/**
 * Writes the new parts, then the head, then the deletions, so that the stored log is complete after a crash at any
 * point. Parts are immutable, so one that is already stored is skipped.
 */
async function save(store: StateStore, keys: ReadonlyMap<string, string>): Promise<void> {
  const table = createExemptTable(store, resourcesTable);
  const added = [...keys.keys()].filter((path) => path !== headPath && !table.has(path));
  const removed = Array.from(table.entries(), ([path]) => path).filter((path) => !keys.has(path));
  for (const path of [...added, headPath, ...removed]) {
    await store.ready();
    const value = keys.get(path);
    if (value === undefined) table.delete(path);
    else table.put(path, textToBytes(value));
  }
  await store.stored();
}
