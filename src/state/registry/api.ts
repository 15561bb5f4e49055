import type { Observable } from 'rxjs';
import type {
  CommitResult,
  RegistryChange,
  RegistryCommit,
  RegistryCondition,
  RegistryEntry,
  RegistryListing,
} from './api/registry-backend.ts';
import type { ProcessFacts } from '../../base/process-info.ts';
import type { Given } from '../../config/field.ts';
import type { lockOptions, putOptions, readOptions, watchOptions, writeOptions } from './method-options.ts';

/**
 * The state of the connection to the registry. `connecting`: no session yet. `suspended`: the registry does not
 * respond, but the session is still valid. `lost`: the session has ended, with its locks and ephemeral keys.
 * `reconnected`: the registry responds again, and the ephemeral keys are restored.
 */
export type RegistryState = 'connecting' | 'connected' | 'suspended' | 'lost' | 'reconnected';

/** Options of a read. */
export interface RegistryReadOptions extends Given<typeof readOptions> {}

/** Conditions of a write. If one does not hold, the write rejects with `conflict`. */
export interface RegistryWriteOptions extends Given<typeof writeOptions> {}

/** Options of `put`. */
export interface RegistryPutOptions extends Given<typeof putOptions> {}

/**
 * An event of a watch. A `snapshot` is complete and replaces all that came before. `changes` are those of one commit.
 */
export type RegistryEvent =
  | ({ readonly type: 'snapshot' } & RegistryListing)
  | { readonly type: 'changes'; readonly revision: number; readonly changes: readonly RegistryChange[] };

/** Options of `watch`. */
export interface RegistryWatchOptions extends Given<typeof watchOptions> {}

/** The proof that this node is alive. Locks and ephemeral keys belong to it. */
export interface RegistrySession {
  readonly id: string;
  /**
   * True while the session is valid. It reads the clock, turns false before the registry can end the session, and stays
   * false.
   */
  readonly isValid: boolean;
  readonly lost: AbortSignal;
}

/** Options of `lock` and `elect`. A wait that ends without the lock leaves the queue. */
export interface LockOptions extends Given<typeof lockOptions> {}

/** A lock that was granted. `await using` releases it. */
export interface RegistryLock extends AsyncDisposable {
  readonly name: string;
  /** The fencing token. Each later holder of the lock has a higher one. */
  readonly token: number;
  /**
   * True while the lock is held. It reads the clock, so it is accurate even directly after a pause of the process. Once
   * false, it stays false.
   */
  readonly isHeld: boolean;
  /** Aborted when the lock is lost or released. */
  readonly lost: AbortSignal;
  /** A condition for `commit`, which holds as long as the registry has not given the lock to another holder. */
  readonly condition: RegistryCondition;
  /**
   * Releases the lock. Idempotent, and never rejects: if the registry cannot be reached, the release is retried in the
   * background.
   */
  release(): Promise<void>;
}

/** The winner of an election. */
export interface Leader {
  readonly value: string;
  readonly token: number;
}

/** The metadata that a program attaches to its entry in the directory. It must be JSON. */
export type DirectoryFacts = Readonly<Record<string, unknown>>;

/** One instance of a service in the directory. */
export interface DirectoryEntry extends ProcessFacts {
  readonly service: string;
  readonly id: string;
  readonly node: string;
  /** Where the node listens. */
  readonly host: string;
  readonly port: number;
  readonly facts: DirectoryFacts;
}

/** A change of the directory. `remove` has the last known entry. */
export interface DirectoryEvent {
  readonly type: 'add' | 'update' | 'remove';
  readonly entry: DirectoryEntry;
}

/** An entry of this node in the directory. `await using` removes it. */
export interface DirectoryHandle extends AsyncDisposable {
  readonly id: string;
  /** Replaces the entry's metadata (its field `facts`). */
  update(metadata: DirectoryFacts): Promise<void>;
  leave(): Promise<void>;
}

/**
 * Keys that all nodes agree on, with locks, elections and a directory. Calls are linearizable. They reject with
 * `quorum-lost` or `unavailable` if they had no effect, and with `deadline-exceeded` or `link-lost` if the result is
 * unknown. Observables outlast a lost connection, and complete when the node stops.
 */
export interface Registry {
  readonly state: RegistryState;
  /** Emits the current state, and then each change. */
  readonly state$: Observable<RegistryState>;
  get(path: string, options?: RegistryReadOptions): Promise<RegistryEntry | undefined>;
  /** The path and all keys below it, sorted by path. */
  list(path: string, options?: RegistryReadOptions): Promise<RegistryListing>;
  /** The names directly below a path, sorted. */
  children(path: string, options?: RegistryReadOptions): Promise<readonly string[]>;
  /** Resolves with the new revision of the key. */
  put(path: string, value: string, options?: RegistryPutOptions): Promise<number>;
  /** Deletes one key, not the keys below it. */
  delete(path: string, options?: RegistryWriteOptions): Promise<void>;
  /** Changes several keys atomically. Ephemeral keys that it writes are not restored by the next session. */
  commit(commit: RegistryCommit): Promise<CommitResult>;
  /**
   * A snapshot of the path and all below it, then each change. If changes are no longer known after an outage, a new
   * snapshot follows.
   */
  watch(path: string, options?: RegistryWatchOptions): Observable<RegistryEvent>;
  /** The current session. It opens one if there is none. */
  session(): Promise<RegistrySession>;
  /** Waits for a lock. Waiters get it in the order of their arrival. It is not reentrant. */
  lock(name: string, options?: LockOptions): Promise<RegistryLock>;
  /** Waits until this candidate leads. `release()` resigns. */
  elect(name: string, value: string, options?: LockOptions): Promise<RegistryLock>;
  /** Emits the current leader, and then each change; `undefined` if there is no candidate. */
  leader$(name: string): Observable<Leader | undefined>;
  /** Lists this node in the directory until it leaves, stops or dies. */
  register(service: string, metadata?: DirectoryFacts): Promise<DirectoryHandle>;
  instances(service: string): Promise<readonly DirectoryEntry[]>;
  /** Emits an `add` for each current instance, and then each change. */
  instances$(service: string): Observable<DirectoryEvent>;
}
