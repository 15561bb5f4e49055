/**
 * Defines how features plug into a node. A feature is a subsystem such as streams, the registry or the MQTT broker. It
 * declares itself with `defineFeature`, and the node loads its code and starts it when it is first needed. The feature
 * reaches the node and other features through `FeatureHost`. "Earlier" and "later" features refer to the order of the
 * list in `src/node/features.ts`, in which a feature may import only those before it.
 */
import type { CancelToken } from '../base/cancel.ts';
import type { ClusterError } from '../base/errors.ts';
import { loadOnce } from '../base/load-once.ts';
import type { Unlisten } from '../base/listeners.ts';
import type { ClusterParts } from './cluster-parts.ts';
import type { NodeEnvironment, OpenStorage } from './environment.ts';
import type { HostNode } from './host-node.ts';
import type { DocumentKind, ResourceKind } from './resource-kind.ts';
import type { FeatureEntry } from './operations/operation.ts';

/** The node as a feature sees it. `Options` is the part of the node's validated options that the feature reads. */
export interface FeatureHost<Options = unknown> extends HostNode {
  readonly options: Options;
  readonly environment: NodeEnvironment;
  /** Throws `not-started` until the node has joined. Unlike `bus` and `rpc`, it works during the rest of the start. */
  readonly clusterParts: ClusterParts;
  readonly storage: OpenStorage | undefined;
  /** Cancelled by `stop()`, to end a start that is still waiting for other nodes. */
  readonly stopRequested: CancelToken;
  /** Aborted when the shutdown begins. */
  readonly stopping: AbortSignal;
  /** Starts a feature once, after the features in its `needs`. The node stops it before them. */
  use<Running>(feature: FeatureRef<Running, unknown>): Promise<Running>;
  /** Returns the feature if it is running. Never starts it. */
  find<Running>(feature: FeatureRef<Running, unknown>): Running | undefined;
  /**
   * Returns the application-facing API of a feature, such as `node.streams`. The first call into that API starts the
   * feature.
   */
  api<Api>(feature: FeatureRef<unknown, Api>): Api;
  /** Creates the resource kinds of all features. */
  createKinds(context: KindContext): Promise<ReadonlyMap<string, ResourceKind>>;
  /** Loads the declarations of the resource kinds of all features. */
  loadDocumentKinds(): Promise<ReadonlyMap<string, DocumentKind>>;
  /**
   * Returns the values that later features contribute to an extension point. Loads their code, but starts none of them.
   */
  loadExtensions<Value>(point: ExtensionPoint<Value>): Promise<readonly Value[]>;
  /** Returns the node's singleton with this name, and creates it on first use. See `perNode`. */
  keep<Value>(name: string, create: () => Value): Value;
  /**
   * Delays a shutdown, for a short time at most, until the returned function is called, which must happen only once.
   * Meant for application work that may never end, such as holding a lock.
   */
  holdStop(): Unlisten;
  /** Aborted when a stop no longer waits for handlers. Work that needs `holdStop` must not begin afterwards. */
  readonly drained: AbortSignal;
  /** The node option `drain`: how long a shutdown waits for running handlers, in milliseconds. */
  readonly drainMs: number;
  /**
   * Lets the running handlers finish, and accepts no new work from other nodes. The node keeps running for its own
   * calls and events. Meant for a framework that is about to destroy its objects.
   */
  endHandlers(): Promise<void>;
  /** Stops the node on its own initiative. Later calls by the application fail with this reason. */
  stopFor(reason: string): void;
  /** Logs an error that the node cannot run with, and stops the node. A start that is still pending rejects with it. */
  fail(error: ClusterError): void;
  /** The error that was passed to `fail`. */
  readonly failure: ClusterError | undefined;
}

/**
 * A typed reference to a feature. Every `Feature` is one. The files of a feature use such a reference, because
 * importing their own `feature.ts` would be circular.
 */
export interface FeatureRef<Running, Api> {
  readonly name: string;
  /** Never set: it only carries the types. */
  readonly types?: { readonly running: Running; readonly api: Api };
}

/**
 * The shutdown stage in which a feature stops. The application's modules, listeners and rules stop after the stage
 * `first`. Within a stage, features stop in reverse list order.
 * - `first`: the feature runs application code, which may use everything else. It stops when the running handlers have
 *   ended.
 * - `work`: the default stage.
 * - `storage`: the feature records events, which other features may publish until they have stopped.
 * - `last`: other features may hold its locks.
 */
export type StopStage = 'first' | 'work' | 'storage' | 'last';

/**
 * Lets resource kinds query the documents of the cluster. A resource is a document that nodes run, such as a rule, and
 * its kind is the code that checks and runs it.
 */
export interface KindContext {
  /** Says whether there is a document such as `rule/cool`, on any node. */
  readonly exists: (id: string) => boolean;
  /** The wall time of the newest commit that this node knows. */
  readonly findCommitMs: () => number | undefined;
}

/** Lets later features contribute values to an earlier feature, which must not import them. */
export interface ExtensionPoint<Value> {
  readonly name: string;
  /** Never set: it only carries the type. */
  readonly type?: Value;
}

/** A feature's contribution to an `ExtensionPoint`. Created by `extend`. */
export interface Extension<Options> {
  readonly point: string;
  readonly load: () => Promise<{ readonly createExtension: (host: FeatureHost<Options>) => unknown }>;
}

/** A started feature, as returned by its `start`. All shutdown hooks are optional. */
export type RunningFeature = object & {
  /**
   * The first step of a stop. Resolves when the application's running handlers have ended. The node waits up to the
   * option `drain`.
   */
  drain?(): Promise<void>;
  /**
   * Runs after `drain`, and hands over to other nodes the state that had to stay while handlers were running. `drainMs`
   * is the remaining drain time.
   */
  handOver?(drainMs: number): Promise<void>;
  /** Runs while bus and calls still work. The node waits up to 15 s for it. */
  stop?(): void | Promise<void>;
  /** Runs when only the features of the stage `first` have stopped. The feature MUST go on working afterwards. */
  prepareStop?(): Promise<void>;
  /** Runs when the node has left the cluster. */
  close?(): void;
};

/** The declaration of a feature. Every node loads it, so anything heavy must be loaded with `import()`. */
export interface Feature<Running = RunningFeature, Api = unknown, Options = never> extends FeatureRef<Running, Api> {
  /** Features that start before this one. */
  readonly needs?: readonly Feature[];
  /** Features that this one starts when it first needs them, or whose `api` it only imports. */
  readonly uses?: readonly Feature[];
  /** @defaultValue 'work' */
  readonly stops?: StopStage;
  /** If true, calls that a stopping node still serves may start the feature. */
  readonly startsWhileDraining?: boolean;
  /** Loads `start.ts`. A feature without it has nothing that runs by itself. */
  readonly load?: () => Promise<{ readonly start: (host: FeatureHost<Options>) => Running | Promise<Running> }>;
  /** Creates the object that `FeatureHost.api` returns. It must work before the node has started. */
  readonly api?: (host: FeatureHost<Options>) => Api;
  /** Loads `kinds.ts`, on every node of a cluster that has a registry. */
  readonly kinds?: () => Promise<{
    readonly createKinds: (host: FeatureHost<Options>, context: KindContext) => Readonly<Record<string, ResourceKind>>;
  }>;
  /**
   * Loads the declarations of the feature's resource kinds, for `scalebus schema` and `scalebus check`, which run
   * without a node.
   */
  readonly documents?: () => Promise<{ readonly documentKinds: Readonly<Record<string, DocumentKind>> }>;
  /** Loads `operations.ts`, for a console and for the command line. */
  readonly operations?: () => Promise<{ readonly operations: readonly FeatureEntry[] }>;
  readonly extensions?: readonly Extension<Options>[];
  /**
   * Runs in `node.start()` before the node exchanges its replicated tables, such as its list of services, with the
   * other nodes. They therefore know a service that is registered here by the time the start ends.
   */
  readonly onLinked?: (host: FeatureHost<Options>) => void;
  /**
   * Loads a check that may refuse the start of a node with a data directory. It runs when the node knows the cluster,
   * and before it stores anything.
   */
  readonly loadJoinCheck?: () => Promise<(host: FeatureHost<Options>) => Promise<void>>;
  /** Runs in `node.start()` after the checks of `loadJoinCheck`. If it rejects, the start fails. */
  readonly onJoined?: (host: FeatureHost<Options>) => Promise<void>;
  /** Runs as the last step of `node.start()`. */
  readonly onRunning?: (host: FeatureHost<Options>) => void;
}

/** Declares a feature. `src/node/features.ts` lists them all. */
export function defineFeature<Running extends RunningFeature, Api, Options>(
  feature: Feature<Running, Api, Options>,
): Feature<Running, Api, Options> {
  const { load, kinds, documents, loadJoinCheck } = feature;
  // Even `import()` of an already loaded module may take a turn of the real event loop, so the loaders are memoized.
  return {
    ...feature,
    ...(load && { load: loadOnce(load) }),
    ...(kinds && { kinds: loadOnce(kinds) }),
    ...(documents && { documents: loadOnce(documents) }),
    ...(loadJoinCheck && { loadJoinCheck: loadOnce(loadJoinCheck) }),
  };
}

/** Declares that the module returned by `load` contributes a value to the extension point of an earlier feature. */
export function extend<Value, Options>(
  point: ExtensionPoint<Value>,
  load: () => Promise<{ readonly createExtension: (host: FeatureHost<Options>) => NoInfer<Value> }>,
): Extension<Options> {
  return { point: point.name, load: loadOnce(load) };
}

/** Preloads the code of features. The simulator does this first, because loading takes real time. */
export async function loadFeatures(features: readonly Feature[]): Promise<void> {
  const loaders = features.flatMap(({ load, loadJoinCheck, kinds, documents, extensions = [] }) => [
    load,
    loadJoinCheck,
    kinds,
    documents,
    ...extensions.map((one) => one.load),
  ]);
  await Promise.all(loaders.map(async (load) => load?.()));
}

/** Loads the declarations of the resource kinds of these features. */
export async function documentKindsOf(
  features: readonly Pick<Feature, 'documents'>[],
): Promise<ReadonlyMap<string, DocumentKind>> {
  const modules = await Promise.all(features.map(async ({ documents }) => documents?.()));
  return new Map(modules.flatMap((module) => Object.entries(module?.documentKinds ?? {})));
}
