import type { Clock } from '../../../base/clock.ts';
import type { ClusterError } from '../../../base/errors.ts';
import type { Unlisten } from '../../../base/listeners.ts';
import type { Logger } from '../../../base/logger.ts';

/** A key of the registry with its value. */
export interface RegistryEntry {
  /** Such as `/config/limits`. A key needs no parent, and may have keys below it. */
  readonly path: string;
  readonly value: string;
  /**
   * The revision of the commit that wrote this value. Revisions are above 0 and grow with each commit, not always by
   * one.
   */
  readonly revision: number;
  /** The revision of the commit that created the key. */
  readonly created: number;
  /** The id of the session that an ephemeral key belongs to. */
  readonly session?: string;
}

/** A path and all keys below it, as they were at one revision. */
export interface RegistryListing {
  readonly revision: number;
  readonly entries: readonly RegistryEntry[];
}

/** Holds if the key has this revision. Revision 0 means that the key does not exist. */
export interface RegistryCondition {
  /** The key to check. */
  readonly path: string;
  /** The revision that the key must have. 0 means that it must not exist. */
  readonly revision: number;
}

/**
 * Writes or deletes one key. With `session`, the key is deleted when that session ends. Deleting a missing key is not
 * an error.
 */
export type RegistryWrite =
  | { readonly type: 'put'; readonly path: string; readonly value: string; readonly session?: string }
  | { readonly type: 'delete'; readonly path: string };

/**
 * If all conditions hold, all writes happen at one revision. Otherwise none happens. A path is written at most once.
 */
export interface RegistryCommit {
  readonly conditions?: readonly RegistryCondition[];
  readonly writes: readonly RegistryWrite[];
}

/** The change of one key by a commit, or by the end of a session. */
export type RegistryChange =
  | ({ readonly type: 'put' } & RegistryEntry)
  | { readonly type: 'delete'; readonly path: string };

/** A commit is refused if a condition does not hold, or if a write names a session that has ended. */
export type CommitResult =
  | { readonly committed: true; readonly revision: number; readonly listing?: RegistryListing }
  | { readonly committed: false };

/** Receives the changes of a path. Its methods do not throw. */
export interface ChangeFollower {
  /**
   * Reports all changes of one revision that affect the path. An empty list MAY be sent to say that nothing has changed
   * up to this revision.
   */
  changed(revision: number, changes: readonly RegistryChange[]): void;
  /**
   * Ends the subscription; no call follows. `compacted`: the next changes are no longer known. After the error of an
   * outage, the caller follows again.
   */
  failed(error: ClusterError): void;
}

/**
 * The interface that a store implements to serve as the registry. Locks, elections, the directory, connection states
 * and the restoring of ephemeral keys are built on it. Paths and sizes are checked before they get here, and the caller
 * stops waiting after `timeoutMs`.
 *
 * Reads and commits MUST be linearizable. A call that certainly had no effect MUST reject with `unavailable` or
 * `quorum-lost`. A call with an unknown result MUST reject with `link-lost` or `deadline-exceeded`. A back end MUST
 * reconnect by itself. `checkRegistry` of `scalebus/testing` tests all this.
 */
export interface RegistryBackend {
  /** Reads one key. With `stale`, the result MAY be outdated. */
  get(path: string, stale: boolean): Promise<RegistryEntry | undefined>;
  /** The entries may have any order. The path `/` lists all keys. */
  list(path: string, stale: boolean): Promise<RegistryListing>;
  /**
   * Applies a commit. With `listPath`, the result MAY contain the listing of that path after the commit, which saves a
   * lock one round trip.
   */
  commit(commit: RegistryCommit, listPath?: string): Promise<CommitResult>;
  /** MUST report each change of the path and below it after `afterRevision`, in order, and never inside this call. */
  follow(path: string, afterRevision: number, follower: ChangeFollower): Unlisten;
  /**
   * Opens a session. The store MAY grant another timeout. It MUST NOT end the session earlier than that timeout after
   * the last renewal was sent.
   */
  openSession(sessionMs: number): Promise<{ readonly id: string; readonly sessionMs: number }>;
  /** Resolves with `false` if the session has ended. */
  renewSession(id: string): Promise<boolean>;
  /** Ends the session and deletes its keys. A session that has ended already is not an error. */
  closeSession(id: string): Promise<void>;
  close(): Promise<void>;
}

/** The parts of its node that a back end can use. */
export interface RegistryContext {
  readonly nodeName: string;
  readonly clock: Clock;
  readonly logger: Logger;
  /** The deadline of one call. */
  readonly timeoutMs: number;
}

/** Creates the back end for one node. */
export interface RegistryProvider {
  /** @internal True if the store never writes to a disk, so that secrets in it need no data key. */
  readonly isInMemory?: boolean;
  /** MUST NOT wait for the store: the calls fail while it cannot be reached. */
  connect(context: RegistryContext): RegistryBackend | Promise<RegistryBackend>;
}
