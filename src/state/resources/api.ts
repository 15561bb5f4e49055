/**
 * The public types of `node.resources`. A resource is a YAML document, such as a rule or an account, that is stored in
 * the registry and run by the nodes that it selects. Its id is `kind/name`, and its kind is the code that checks and
 * runs it. Each command that changes resources is one commit, whose number is its revision.
 */
import type { Unlisten } from '../../base/listeners.ts';
import type { Given } from '../../config/field.ts';
import type { Duration } from '../../config/units.ts';
import type { commitOptions, waitOptions } from './method-options.ts';
import type { ResourceFile, ResourceKind } from '../../host/resource-kind.ts';
import type { StartupPart } from '../../host/startup.ts';
import type { Concern, RaisedConcern, WeakPoint } from '../../host/node-health.ts';
import type { Lag } from '../../host/lag.ts';

/** YAML with one or more documents. */
export interface ResourceSource {
  /** The name that errors and the history show. */
  readonly file: string;
  readonly text: string;
  /** The files that the YAML references with `!file`. */
  readonly files?: Readonly<Record<string, ResourceFile>>;
  /** Assigns all documents to this tenant, whatever they say. They cannot select nodes. */
  readonly tenant?: string | undefined;
  /**
   * The expected current state of resources, by `kind/name`: the YAML as `get` and `diff` show it, or the `revision` of
   * `get`, which also changes with a hidden secret. An empty string means that the resource must not exist. A mismatch
   * fails with `conflict`.
   */
  readonly before?: Readonly<Record<string, string | number>> | undefined;
}

/** An error in a document. Lines and columns begin at 1. */
export interface ResourceFault {
  readonly file: string;
  readonly line: number;
  readonly column: number;
  readonly message: string;
}

/** Nodes by name, or the nodes that have all of these tags. An empty set of tags selects every node. */
export type NodeSelection = { readonly names: readonly string[] } | { readonly tags: Readonly<Record<string, string>> };

/** A stored resource. */
export interface ResourceInfo {
  /** `kind/name`. */
  readonly id: string;
  /** The revision of the resource's last change. */
  readonly revision: number;
  readonly nodes: NodeSelection;
  /** The resource's YAML, without keys and passwords. */
  readonly text: string;
}

/** The effect of a commit on one resource. */
export interface ResourceChange {
  readonly id: string;
  readonly action: 'created' | 'changed' | 'deleted';
  /**
   * The resources that the change breaks, each with the reason, such as rules that read a property which a product no
   * longer has. Omitted in the history.
   */
  readonly breaks?: readonly string[];
  /** The stored data that the change discards, such as `readings older than 1d`. Omitted in the history. */
  readonly deletes?: readonly string[];
  /**
   * The time until which a rollback restores the data in `deletes`, unless a disk runs low. Absent if the data is
   * deleted immediately.
   */
  readonly undoUntilMs?: number;
  /**
   * Set with `undoUntilMs` for a tenant, which cannot roll back but can apply the earlier limits to the same effect.
   */
  readonly undoBy?: 'apply';
}

/** A change with the YAML before and after it, without keys and passwords. */
export interface ResourceDifference extends ResourceChange {
  readonly before: string;
  readonly after: string;
}

/** The result of a command. If there are no changes, nothing was committed, and the revision is the current one. */
export interface ResourceCommit {
  readonly revision: number;
  readonly changes: readonly ResourceChange[];
  /** Nothing was committed, because it was a dry run. */
  readonly dryRun?: true;
  /** Up to 20 resources that are valid, but probably do not do what their author expects. Only `apply` returns them. */
  readonly warnings?: readonly { readonly id: string; readonly message: string }[];
}

/** Options of the commands that commit. */
export interface CommitOptions extends Given<typeof commitOptions> {}

/** A commit in the history. */
export interface ResourceRevision extends Omit<ResourceCommit, 'dryRun'> {
  readonly atMs: number;
  /** The command, such as `apply plant.yaml`. */
  readonly note: string;
}

/** The state of one resource on one node. `unused`: the node does not have its kind, or does not watch this config. */
export interface ResourceState {
  readonly id: string;
  readonly state: 'starting' | 'ready' | 'failed' | 'unused';
  /** The error, what the resource is waiting for, or a note about its last change. */
  readonly reason?: string;
  /**
   * Set with `failed` if the resource runs, but an external problem keeps it from working. Its node and the resources
   * that need it stay ready.
   */
  readonly running?: true;
}

/** The status of one node. `unused`: it has no registry. */
export interface NodeReport {
  readonly node: string;
  readonly state: ResourceState['state'] | 'unreachable';
  /** The last revision of which the node has tried every document. */
  readonly revision: number;
  readonly parts: readonly StartupPart[];
  readonly resources: readonly ResourceState[];
  /**
   * Warnings about what has stopped, was lost or is at risk on this node. Absent if there are none. They do not affect
   * `state`.
   */
  readonly concerns?: readonly RaisedConcern[];
  /**
   * The single points of failure in this node's setup. Absent if there are none, and in the result of a wait for a
   * commit.
   */
  readonly weakPoints?: readonly WeakPoint[];
  /** The lag of this node's 100 longest queues. Absent if there is none, and in the result of a wait for a commit. */
  readonly lags?: readonly Lag[];
  /**
   * Things that will fail unless a person acts, such as a certificate that expires next week. Absent if there are none,
   * and in the result of a wait for a commit.
   */
  readonly notices?: readonly Pick<Concern, 'subject' | 'message' | 'remedy'>[];
}

/**
 * Documents that change a running cluster. A string source is the path of a file or directory. Invalid documents reject
 * with `invalid-options` before anything is written; its `details` are a list of `ResourceFault`.
 */
export interface Resources {
  /** Writes all documents as one commit. Other resources stay. */
  apply(sources: readonly (string | ResourceSource)[], options?: CommitOptions): Promise<ResourceCommit>;
  /** Checks the documents and returns what `apply` would change. */
  diff(sources: readonly (string | ResourceSource)[]): Promise<readonly ResourceDifference[]>;
  /** All resources, or those of `kind` or `kind/name`. Without a majority, they come from this node's local replica. */
  get(filter?: string): Promise<readonly ResourceInfo[]>;
  /** The retained commits, oldest first. */
  history(filter?: string): Promise<readonly ResourceRevision[]>;
  /**
   * Restores the resources of a revision with a new commit. Default: the revision before their last change. Rejects
   * with `not-found`. Without a revision, it rejects with `conflict` if that change is a tenant's, or set a person's
   * new password.
   */
  rollback(revision?: number, filter?: string, options?: CommitOptions): Promise<ResourceCommit>;
  /** Deletes resources, given as `kind/name`, in one commit. Rejects with `not-found`. */
  delete(ids: readonly string[], options?: CommitOptions): Promise<ResourceCommit>;
  /** The report of each member. It needs no registry. */
  status(): Promise<readonly NodeReport[]>;
  /**
   * Waits until each member has applied the revision or failed, for at most `timeout` (default 10 s). The reports list
   * only the resources that are starting, have failed or have a note.
   */
  wait(
    revision: number,
    timeout?: Duration | number,
    options?: Given<typeof waitOptions>,
  ): Promise<readonly NodeReport[]>;
  /** Adds a kind on this node. The returned function removes it and stops its resources. */
  define(name: string, kind: ResourceKind): Unlisten;
}
