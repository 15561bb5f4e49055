import type { Unlisten } from '../../base/listeners.js';
import type { ResourceFile, ResourceKind } from '../../host/resource-kind.js';
import type { StartupPart } from '../../host/startup.js';
import type { Concern, RaisedConcern, WeakPoint } from '../../host/concerns.js';
import type { Lag } from '../../host/lag.js';

/** YAML with one or more documents. */
export interface ResourceSource {
  /** The name that errors and the history show. */
  readonly file: string;
  readonly text: string;
  /** The files that the text names with `!file`. */
  readonly files?: Readonly<Record<string, ResourceFile>>;
  /** All its documents belong to this tenant, whatever they say, and select no nodes. */
  readonly tenant?: string | undefined;
  /**
   * What resources must still have, by `kind/name`: the text as `get` and `diff` show it, or the `revision` of `get`, which also changes with a
   * hidden secret. With an empty text the resource must not exist. Else the error is `conflict`.
   */
  readonly before?: Readonly<Record<string, string | number>> | undefined;
}

/** A mistake in a document. Lines and columns begin at 1. */
export interface ResourceFault {
  readonly file: string;
  readonly line: number;
  readonly column: number;
  readonly message: string;
}

/** Nodes by name, or the nodes that have all of these tags. No tags select every node. */
export type NodeSelection = { readonly names: readonly string[] } | { readonly tags: Readonly<Record<string, string>> };

/** A document of the cluster. */
export interface ResourceInfo {
  /** `kind/name`. */
  readonly id: string;
  /** The revision of its last change. */
  readonly revision: number;
  readonly nodes: NodeSelection;
  /** Its YAML, without keys and passwords. */
  readonly text: string;
}

/** What a commit does to one resource. */
export interface ResourceChange {
  readonly id: string;
  readonly action: 'created' | 'changed' | 'deleted';
  /** The resources that do not fit it, each with the reason, such as the rules that read a property which a product no longer has. The history leaves it out. */
  readonly breaks?: readonly string[];
  /** The stored data that it discards, such as `readings older than 1d`. The history leaves it out. */
  readonly deletes?: readonly string[];
  /** With `deletes`: until then a rollback brings the data back, unless a disk runs low. Absent if it is deleted at once. */
  readonly undoUntilMs?: number;
  /** With `undoUntilMs`, for a tenant: it cannot roll back, but applying the earlier limits has the same effect. */
  readonly undoBy?: 'apply';
}

/** A change with the YAML before and after it, without keys and passwords. */
export interface ResourceDifference extends ResourceChange {
  readonly before: string;
  readonly after: string;
}

/** The result of a command. Without changes nothing was committed, and the revision is the current one. */
export interface ResourceCommit {
  readonly revision: number;
  readonly changes: readonly ResourceChange[];
  /** Nothing was committed, because it was a dry run. */
  readonly dryRun?: true;
  /** Only of `apply`: up to 20 resources that are valid, but probably do not do what their author expects. */
  readonly warnings?: readonly { readonly id: string; readonly message: string }[];
}

/** How a command commits. */
export interface CommitOptions {
  /** Returns the changes, and commits nothing. @defaultValue false */
  readonly dryRun?: boolean | undefined;
  /** Deletes at once what the changed or given resources discard, or have discarded during the last day. @defaultValue false */
  readonly purge?: boolean | undefined;
}

/** A commit in the history. */
export interface ResourceRevision extends Omit<ResourceCommit, 'dryRun'> {
  readonly atMs: number;
  /** The command, such as `apply plant.yaml`. */
  readonly note: string;
}

/** One resource on one node. `unused`: the node does not have its kind, or does not watch this config. */
export interface ResourceState {
  readonly id: string;
  readonly state: 'starting' | 'ready' | 'failed' | 'unused';
  /** The error, what it waits for, or a note about its last change. */
  readonly reason?: string;
  /** With `failed`: it runs, but something outside keeps it from its work. Its node and the resources that need it stay ready. */
  readonly running?: true;
}

/** What a node reports. `unused`: it has no registry, or is of an older release. */
export interface NodeReport {
  readonly node: string;
  readonly state: ResourceState['state'] | 'unreachable';
  /** The last revision of which the node has tried every document. */
  readonly revision: number;
  readonly parts: readonly StartupPart[];
  readonly resources: readonly ResourceState[];
  /** What has stopped, was lost or is at risk on this node. Absent if there is nothing. It does not change `state`. */
  readonly concerns?: readonly RaisedConcern[];
  /** What one failure can lose, as this node is set up. Absent if there is nothing, and in the answer to a wait for a commit. */
  readonly weakPoints?: readonly WeakPoint[];
  /** What waits at this node, for its 100 longest queues. Absent in the same cases. */
  readonly lags?: readonly Lag[];
  /** What will fail unless a person acts, such as a certificate that expires next week. Absent in the same cases. */
  readonly notices?: readonly Pick<Concern, 'subject' | 'message' | 'remedy'>[];
}

/**
 * Documents that change a running cluster. A string source is the path of a file or folder. Mistakes reject with `invalid-options`
 * before anything is written; its `details` are a list of `ResourceFault`.
 */
export interface Resources {
  /** Writes all documents as one commit. Other resources stay. */
  apply(sources: readonly (string | ResourceSource)[], options?: CommitOptions): Promise<ResourceCommit>;
  /** Checks the documents and says what `apply` would change. */
  diff(sources: readonly (string | ResourceSource)[]): Promise<readonly ResourceDifference[]>;
  /** All resources, or those of `kind` or `kind/name`. Without a majority, the copy of this node answers. */
  get(filter?: string): Promise<readonly ResourceInfo[]>;
  /** The commits that are kept, the oldest first. */
  history(filter?: string): Promise<readonly ResourceRevision[]>;
  /**
   * Restores the resources of a revision by a new commit. Default: the revision before their last change. Rejects with `not-found`, and
   * without a revision with `conflict` if that change is a tenant's, or a person's new password.
   */
  rollback(revision?: number, filter?: string, options?: CommitOptions): Promise<ResourceCommit>;
  /** Deletes resources, given as `kind/name`, in one commit. Rejects with `not-found`. */
  delete(ids: readonly string[], options?: CommitOptions): Promise<ResourceCommit>;
  /** The report of each member. It needs no registry. */
  status(): Promise<readonly NodeReport[]>;
  /**
   * Waits until each member has applied the revision or failed, at most `timeoutMs` (default 10000). The reports list only the resources that
   * are starting, have failed or have a note.
   */
  wait(revision: number, timeoutMs?: number): Promise<readonly NodeReport[]>;
  /** Adds a kind on this node. The returned function removes it and stops its resources. */
  define(name: string, kind: ResourceKind): Unlisten;
}
