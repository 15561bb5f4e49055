import { BehaviorSubject } from 'rxjs/internal/BehaviorSubject';
import { Observable } from 'rxjs/internal/Observable';
import { defer } from 'rxjs/internal/observable/defer';
import { takeUntil } from 'rxjs/internal/operators/takeUntil';
import { onAbort } from '../../../base/abort-listener.ts';
import { ClusterError } from '../../../base/errors.ts';
import { lockOptions, putOptions, readOptions, watchOptions, writeOptions } from '../method-options.ts';
import type {
  CommitResult,
  RegistryBackend,
  RegistryCommit,
  RegistryContext,
  RegistryEntry,
  RegistryListing,
  RegistryWrite,
} from '../api/registry-backend.ts';
import type {
  DirectoryEntry,
  DirectoryEvent,
  DirectoryFacts,
  DirectoryHandle,
  Leader,
  LockOptions,
  Registry,
  RegistryEvent,
  RegistryLock,
  RegistryPutOptions,
  RegistryReadOptions,
  RegistrySession,
  RegistryState,
  RegistryWatchOptions,
  RegistryWriteOptions,
} from '../api.ts';
import type { ClientContext } from './client-context.ts';
import { EphemeralKeys } from './ephemeral-keys.ts';
import { guardBackend } from './guarded-backend.ts';
import { UserLocks } from './user-locks.ts';
import { Locks } from './locks.ts';
import { type NodeMetadata, ServiceDirectory } from './service-directory.ts';
import { SessionManager } from './session-manager.ts';
import { watchPath } from './watch-path.ts';

export interface RegistryClientOptions extends RegistryContext {
  readonly sessionMs: number;
  readonly heartbeatMs: number;
  /** Returns this node's details for its entries in the service directory. */
  readonly describe: () => NodeMetadata;
  /** Called when an attempt to open a session fails. */
  readonly onNoSession?: ((error: Error) => void) | undefined;
  /**
   * When aborted, cancels pending waits for locks and elections, and rejects new ones. Locks that are held stay held.
   */
  readonly drained?: AbortSignal;
}

/**
 * Implements `Registry` for one process, on top of any backend: the embedded registry or an external store. A backend
 * has only keys, commits, watches and sessions. This class adds locks, elections, the service directory, the renewal of
 * the session, and the restoring of ephemeral keys after a session was lost. It starts opening a session on
 * construction.
 */
export class RegistryClient implements Registry {
  /** The locks that this node takes on behalf of users of the console. */
  readonly userLocks: UserLocks;
  readonly #context: ClientContext;
  readonly #nodeName: string;
  readonly #stopped = new AbortController();
  readonly #state = new BehaviorSubject<RegistryState>('connecting');
  readonly #ephemeral: EphemeralKeys;
  readonly #sessions: SessionManager;
  readonly #locks: Locks;
  readonly #directory: ServiceDirectory;
  #closing: Promise<void> | undefined;

  constructor(backend: RegistryBackend, options: RegistryClientOptions) {
    const { clock, logger, sessionMs, heartbeatMs } = options;
    const context = { backend: guardBackend(backend, options), clock, logger, stopped: this.#stopped.signal };
    this.#context = context;
    this.#nodeName = options.nodeName;
    this.#ephemeral = new EphemeralKeys(context);
    this.#sessions = new SessionManager(context, {
      sessionMs,
      heartbeatMs,
      restore: (session) => this.#ephemeral.restore(session),
      onState: (state) => this.#state.next(state),
      onNoSession: options.onNoSession,
    });
    this.#locks = new Locks(context, () => this.session(), options.drained);
    this.userLocks = new UserLocks(context.backend);
    this.#directory = new ServiceDirectory(context, this, options.describe);
  }

  get state(): RegistryState {
    return this.#state.value;
  }

  get state$(): Observable<RegistryState> {
    return this.#state.asObservable();
  }

  async get(path: string, options?: RegistryReadOptions): Promise<RegistryEntry | undefined> {
    return this.#context.backend.get(path, readOptions.read('registry.get', options).stale);
  }

  async list(path: string, options?: RegistryReadOptions): Promise<RegistryListing> {
    return this.#context.backend.list(path, readOptions.read('registry.list', options).stale);
  }

  async children(path: string, options?: RegistryReadOptions): Promise<readonly string[]> {
    const { entries } = await this.#context.backend.list(path, readOptions.read('registry.children', options).stale);
    const level = path === '/' ? 1 : path.split('/').length;
    return [...new Set(entries.flatMap((entry) => entry.path.split('/')[level] ?? []))].toSorted();
  }

  async put(path: string, value: string, given?: RegistryPutOptions): Promise<number> {
    const options = putOptions.read('registry.put', given);
    if (options.ephemeral !== true) return this.#write({ type: 'put', path, value }, options);
    const write = async (): Promise<number> =>
      this.#write({ type: 'put', path, value, session: (await this.session()).id }, options);
    // A lock ends with its session, so a key that was written under a lock must not be restored in the next session.
    return options.lock === undefined ? this.#ephemeral.remember(path, value, write) : write();
  }

  async delete(path: string, options?: RegistryWriteOptions): Promise<void> {
    await this.#write({ type: 'delete', path }, writeOptions.read('registry.delete', options));
  }

  async commit(commit: RegistryCommit): Promise<CommitResult> {
    const result = await this.#context.backend.commit(commit);
    // A key that this commit has overwritten or deleted must not be restored with its old value in the next session.
    for (const { path } of result.committed ? commit.writes : []) {
      if (this.#ephemeral.has(path)) await this.#ephemeral.forget(path);
    }
    return result;
  }

  watch(path: string, options?: RegistryWatchOptions): Observable<RegistryEvent> {
    return defer(() => {
      const { afterRevision, signal } = watchOptions.read('registry.watch', options);
      const events = watchPath(this.#context, path, afterRevision);
      if (signal === undefined) return events;
      return events.pipe(takeUntil(new Observable<void>((aborted) => onAbort(signal, () => aborted.next()))));
    });
  }

  session(): Promise<RegistrySession> {
    return this.#sessions.session();
  }

  async lock(name: string, options?: LockOptions): Promise<RegistryLock> {
    return this.#locks.acquire('/locks', name, this.#nodeName, lockOptions.read('registry.lock', options));
  }

  async elect(name: string, value: string, options?: LockOptions): Promise<RegistryLock> {
    return this.#locks.acquire('/elections', name, value, lockOptions.read('registry.elect', options));
  }

  leader$(name: string): Observable<Leader | undefined> {
    return this.#locks.holder$('/elections', name);
  }

  register(service: string, metadata: DirectoryFacts = {}): Promise<DirectoryHandle> {
    return this.#directory.register(service, metadata);
  }

  instances(service: string): Promise<readonly DirectoryEntry[]> {
    return this.#directory.instances(service);
  }

  instances$(service: string): Observable<DirectoryEvent> {
    return this.#directory.instances$(service);
  }

  /** Cancels waits and watches, ends the session, and closes the backend. Idempotent. */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    this.#stopped.abort(new ClusterError('stopped', `node ${this.#nodeName} has stopped`));
    this.#state.complete();
    await this.#sessions.close();
    await this.#context.backend.close();
  }

  async #write(write: RegistryWrite, { ifRevision, lock, ephemeral }: RegistryPutOptions): Promise<number> {
    const { path } = write;
    const conditions = ifRevision === undefined ? [] : [{ path, revision: ifRevision }];
    if (lock !== undefined) conditions.push(lock.condition);
    // A write that replaces a restorable ephemeral key with anything else ends its restoring. That happens before the
    // commit, so that a concurrent restore cannot bring the old value back, and is undone if the commit is refused.
    const endsRestoring = (ephemeral !== true || lock !== undefined) && this.#ephemeral.has(path);
    const undo = endsRestoring ? await this.#ephemeral.forget(path) : undefined;
    const result = await this.#context.backend.commit({ conditions, writes: [write] });
    if (result.committed) return result.revision;
    undo?.();
    // A commit without conditions is refused only if the session that it names has ended.
    if (conditions.length === 0) throw new ClusterError('unavailable', 'the session has ended; try again');
    const reasons = lock === undefined ? [] : ['the lock is no longer held'];
    if (ifRevision !== undefined) reasons.push(ifRevision === 0 ? 'it exists' : `its revision is not ${ifRevision}`);
    throw new ClusterError('conflict', `${path} was not changed: ${reasons.join(', or ')}`);
  }
}
