import type { TenantPhase } from '../cluster/access/tenant.js';
import type { Field } from '../config/field.js';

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
  /** @internal Only for the kind `tenant`. */
  readonly phase?: TenantPhase;
  /** The document is checked before its commit, and not before a start. */
  readonly isDraft?: boolean;
  /** The revision of its last change. A draft has none. */
  readonly revision?: number;
  /** All fields except `kind`, `name`, `nodes` and `needs`. A field with `!file` holds the text of the file, or its bytes if it is binary. */
  readonly fields: Readonly<Record<string, unknown>>;
  /** The same fields, with each value as it was typed: `0123` stays `'0123'`. A field with `!file` holds the name of the file. */
  readonly texts: Readonly<Record<string, unknown>>;
  /** The files of the document, by name. */
  readonly files: ReadonlyMap<string, ResourceFile>;
  /** The YAML of the document. */
  readonly source: string;
  /** It was stored before `${NAME}` in a secret named a variable, so such a string stays the secret. */
  readonly keepsPlaceholders?: boolean;
  /** Names such a string in the log and in the status of the resource. */
  readonly warn?: ((message: string) => void) | undefined;
}

/** A resource that runs on a node. A call never begins before the previous call has ended. */
export interface RunningResource {
  /** Takes a new version. If it throws, the old version SHOULD keep running. Without this method, the resource is stopped and started. */
  update?(document: ResourceDocument): void | Promise<void>;
  /** What the person who applied the running version should know. */
  note?(): string | undefined;
  /** Why it cannot do its work now, because of something outside. Reports then show it as failed, but the resources that need it keep running. */
  trouble?(): string | undefined;
  /** `removed`: the document was deleted, or no longer selects this node. */
  stop(reason: 'removed' | 'replaced' | 'node-stops'): void | Promise<void>;
}

/** Resources start in this order, and stop in the opposite order. */
export type ResourceStage = 'settings' | 'storage' | 'work' | 'listener';

/** What a test has found at one server. It holds no secrets. */
export interface ServerTest {
  readonly server: string;
  readonly isReached: boolean;
  /** Why it has failed, or what the test could not show. */
  readonly note?: string;
  readonly tookMs: number;
}

/** The same with its resource, and with the node that has tried. */
export interface ConnectionTest extends ServerTest {
  readonly id: string;
  readonly node: string;
}

/** Two versions of a resource. */
export interface DocumentChange {
  readonly isCreated: boolean;
  readonly before: ResourceDocument | undefined;
  readonly after: ResourceDocument | undefined;
}

/** Limits of stored data, by name. A missing one is unlimited. */
export type KeptLimits = Readonly<Record<string, number | undefined>>;

/** The stored data that a change of a resource gives up. */
export interface DataLoss {
  /** Such as `readings older than 1d`. Empty if it gives up nothing. */
  readonly texts: readonly string[];
  /** The limits that the disk keeps during the grace period. Without them, the data is deleted at once. */
  readonly limits?: KeptLimits | undefined;
}

/** How documents of one kind are checked and run. Each call has ten seconds. */
export interface ResourceKind {
  /** @defaultValue 'work' */
  readonly stage?: ResourceStage;
  /**
   * Throws if the document is wrong, and MUST NOT change anything. It runs before the commit, and on each node before the start. The error is
   * shown at the first field that its message names.
   */
  check(document: ResourceDocument): void | Promise<void>;
  /** Resources that must exist and start first, such as `role/hall`. */
  needs?(document: ResourceDocument): readonly string[];
  /** What no other document of this kind and tenant may have, of those that one node checks for an `apply`. Each text begins with its field, as in `port: 1883`. */
  claims?(document: ResourceDocument): readonly string[];
  /** @internal Tries each server of a document. It MUST NOT write there, or disturb the running resource of this name. */
  test?(document: ResourceDocument): Promise<readonly ServerTest[]>;
  /** @internal Its documents name those of another kind. `open` reads one of those, and returns a check that says why a document does not fit it. */
  readonly follows?: {
    readonly kind: string;
    open(followed: ResourceDocument): Promise<(document: ResourceDocument) => Promise<string | undefined>>;
    /** Looks for valid documents that will surprise their author. `take` first gets the followed documents of the same `apply`. */
    review(tenant: string | undefined): {
      take(followed: ResourceDocument): Promise<void>;
      findWarning(source: string): Promise<string | undefined>;
    };
  };
  /** @internal What a commit gives up. For a resource that is created again, `before` is its last version in the history. */
  findLoss?(change: DocumentChange): DataLoss | undefined | Promise<DataLoss | undefined>;
  /** After an error nothing may stay open: the start is retried. The code `unavailable` means that it waits for something. */
  start(document: ResourceDocument): RunningResource | Promise<RunningResource>;
}

/** What is known about the documents of one kind without a node. */
export interface DocumentKind {
  /** All fields except `kind`, `name`, `nodes` and `needs`. */
  readonly fields: Field;
  /** Throws if the document is wrong. It runs no code of the document and reads no variable. `resources` is that option of a node. */
  check(document: ResourceDocument, resources?: object): void | Promise<void>;
}
