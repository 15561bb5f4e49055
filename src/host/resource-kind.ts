/**
 * The interface between the cluster's resources and the features that run them. A resource is a YAML document, such as
 * a rule or a bridge, that `scalebus apply` commits to the registry. Its `kind` field selects the `ResourceKind` that
 * checks it and runs it on the nodes.
 */
import type { Unlisten } from '../base/listeners.ts';
import type { TenantPhase } from '../cluster/access/tenant.ts';
import type { Field } from '../config/field.ts';

/** A file that a document names with `!file`. */
export interface ResourceFile {
  readonly base64: string;
  /** Proves that the sender of a JavaScript file had the code key. */
  readonly signature?: string;
}

/** One document, as its kind gets it. */
export interface ResourceDocument {
  /** Its name in the cluster. For a tenant it is `tenant--TENANT.NAME`. */
  readonly name: string;
  /** The tenant that it belongs to. Only some built-in kinds get such documents. */
  readonly tenant?: string;
  /** @internal Lifecycle phase of the tenant. Set only for the kind `tenant`. */
  readonly phase?: TenantPhase;
  /** True if the document is being checked before its commit, and not before a start. */
  readonly isDraft?: boolean;
  /** The revision of its last change. A draft has none. */
  readonly revision?: number;
  /**
   * All fields except `kind`, `name`, `nodes` and `needs`. A field with `!file` holds the text of the file, or its
   * bytes if it is binary.
   */
  readonly fields: Readonly<Record<string, unknown>>;
  /**
   * Like `fields`, but with each value as it was typed: `0123` stays `'0123'`. A field with `!file` holds the name of
   * the file.
   */
  readonly texts: Readonly<Record<string, unknown>>;
  /** The files of the document, by name. */
  readonly files: ReadonlyMap<string, ResourceFile>;
  /** The YAML of the document. */
  readonly source: string;
  /**
   * True if the document was stored before `${NAME}` in a secret referred to a variable, so that such a string is taken
   * literally.
   */
  readonly keepsPlaceholders?: boolean;
  /** Called for a `${NAME}` that is taken literally, to report it in the log and in the status of the resource. */
  readonly warn?: ((message: string) => void) | undefined;
}

/** A resource that runs on a node. A call never begins before the previous call has ended. */
export interface RunningResource {
  /**
   * Takes a new version. If it throws, the old version SHOULD keep running. Without this method, the resource is
   * stopped and started.
   */
  update?(document: ResourceDocument): void | Promise<void>;
  /** A note for the person who applied the running version. */
  note?(): string | undefined;
  /**
   * Why the resource cannot do its work now, for an external cause. Reports then show it as failed, but the resources
   * that need it keep running.
   */
  trouble?(): string | undefined;
  /** @internal Sets the function to call if the effect of the start is lost. The resource is then applied again. */
  onReverted?(listener: () => void): void;
  /** `removed`: the document was deleted, or no longer selects this node. */
  stop(reason: 'removed' | 'replaced' | 'node-stops'): void | Promise<void>;
}

/** Resources start in this order, and stop in the opposite order. */
export type ResourceStage = 'settings' | 'storage' | 'work' | 'listener';

/** The result of a connection test for one server. It contains no secrets. */
export interface ServerTest {
  readonly server: string;
  readonly isReached: boolean;
  /** Why the test failed, or what it could not verify. */
  readonly note?: string;
  readonly tookMs: number;
}

/** A `ServerTest` with the id of its resource and the node that ran the test. */
export interface ConnectionTest extends ServerTest {
  readonly id: string;
  readonly node: string;
}

/** The versions of a resource before and after a commit. */
export interface DocumentChange {
  readonly isCreated: boolean;
  readonly before: ResourceDocument | undefined;
  readonly after: ResourceDocument | undefined;
}

/** Retention limits of stored data, by name. A missing limit means unlimited. */
export type RetentionLimits = Readonly<Record<string, number | undefined>>;

/** The stored data that a change of a resource discards. */
export interface DataLoss {
  /** Descriptions such as `readings older than 1d`. Empty if nothing is discarded. */
  readonly texts: readonly string[];
  /**
   * The earlier limits, which still apply on disk for a grace period so that a rollback can restore the data. If
   * undefined, the data is deleted immediately.
   */
  readonly limits?: RetentionLimits | undefined;
}

/** How documents of one kind are checked and run. Each call has ten seconds. */
export interface ResourceKind {
  /** @defaultValue 'work' */
  readonly stage?: ResourceStage;
  /**
   * Throws if the document is wrong, and MUST NOT change anything. It runs before the commit, and on each node before
   * the start. The error is shown at the first field that its message names.
   */
  check(document: ResourceDocument): void | Promise<void>;
  /** Resources that must exist and start first, such as `role/hall`. */
  needs?(document: ResourceDocument): readonly string[];
  /**
   * Values that must be unique among the documents of this kind and tenant that one node checks for an `apply`. Each
   * string begins with its field, as in `port: 1883`.
   */
  claims?(document: ResourceDocument): readonly string[];
  /**
   * @internal Tests the connection to each server of a document. It MUST NOT write there, or disturb the running
   * resource of this name.
   */
  test?(document: ResourceDocument): Promise<readonly ServerTest[]>;
  /**
   * @internal Set if documents of this kind refer to documents of another kind, which is named by `kind`. `open` reads
   * a referenced (`followed`) document. It returns a check that takes a referring document, and resolves with the
   * reason why the two do not match, or with `undefined`.
   */
  readonly follows?: {
    readonly kind: string;
    open(followed: ResourceDocument): Promise<(document: ResourceDocument) => Promise<string | undefined>>;
    /**
     * Creates a reviewer that warns of documents that are valid but probably mistaken. `take` is first called with each
     * referenced document of the same `apply`, and then `findWarning` with the YAML of each referring one.
     */
    review(tenant: string | undefined): {
      take(followed: ResourceDocument): Promise<void>;
      findWarning(source: string): Promise<string | undefined>;
    };
  };
  /**
   * @internal Returns the data that a commit discards. For a recreated resource, `before` is its last version in the
   * history.
   */
  findLoss?(change: DocumentChange): DataLoss | undefined | Promise<DataLoss | undefined>;
  /**
   * @internal Calls `listener` when something has changed that may let a failed start of the named resource succeed.
   * The start is then retried without waiting for its backoff.
   */
  listenForRetry?(name: string, listener: () => void): Unlisten | undefined;
  /**
   * After an error nothing may stay open: the start is retried. The code `unavailable` means that it waits for
   * something.
   */
  start(document: ResourceDocument): RunningResource | Promise<RunningResource>;
}

/** The declaration of a resource kind, which is usable without a node. */
export interface DocumentKind {
  /** All fields except `kind`, `name`, `nodes` and `needs`. */
  readonly fields: Field;
  /**
   * Throws if the document is invalid. Runs no code from the document and reads no variable. `resources` is the node
   * option of that name.
   */
  check(document: ResourceDocument, resources?: object): void | Promise<void>;
}
