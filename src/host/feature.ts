import type { CancelToken } from '../base/cancel.js';
import type { Unlisten } from '../base/listeners.js';
import type { ClusterParts } from './cluster-parts.js';
import type { NodeEnvironment, OpenStorage } from './environment.js';
import type { HostNode } from './host-node.js';
import type { DocumentKind, ResourceKind } from './resource-kind.js';
import type { Entry } from './operations/operation.js';

/** What a feature gets from its node. `Options` is the part of the node's checked options that it reads. */
export interface FeatureHost<Options = unknown> extends HostNode {
  readonly options: Options;
  readonly environment: NodeEnvironment;
  /** Throws `not-started` until the node has joined. Unlike `bus` and `rpc`, it works during the rest of the start. */
  readonly clusterParts: ClusterParts;
  readonly storage: OpenStorage | undefined;
  /** Cancelled by `stop()`, so that a start which still waits for other nodes ends. */
  readonly stopAsked: CancelToken;
  /** Aborted when the shutdown begins. */
  readonly stopping: AbortSignal;
  /** Starts a feature, once and after its needs. The node stops it before them. */
  use<Running>(feature: FeatureRef<Running, unknown>): Promise<Running>;
  /** The feature if it has started. It starts nothing. */
  find<Running>(feature: FeatureRef<Running, unknown>): Running | undefined;
  /** What programs get of a feature, such as `node.streams`. Its first call starts the feature. */
  api<Api>(feature: FeatureRef<unknown, Api>): Api;
  /** The kinds of resources of all features. */
  createKinds(context: KindContext): Promise<ReadonlyMap<string, ResourceKind>>;
  /** The declarations of these kinds. */
  loadDocumentKinds(): Promise<ReadonlyMap<string, DocumentKind>>;
  /** What later features add at this point. It loads their code, and starts none of them. */
  loadExtensions<Value>(point: ExtensionPoint<Value>): Promise<readonly Value[]>;
  /** One value for each name, which lives as long as the node. See `perNode`. */
  keep<Value>(name: string, create: () => Value): Value;
  /** A stop waits a short time for this function's result to be called, once. For work of the program that may never end, such as a lock. */
  holdStop(): Unlisten;
  /** Aborted when a stop no longer waits for handlers. Work that needs `holdStop` must not begin afterwards. */
  readonly drained: AbortSignal;
  /** The node option `drain`. */
  readonly drainMs: number;
  /** Lets the running handlers end, and takes no new work from other nodes. The node runs on for its own calls and events. For a framework that destroys its objects next. */
  endHandlers(): Promise<void>;
  /** Stops the node by its own decision. Later calls of programs name the reason. */
  stopFor(reason: string): void;
}

/**
 * Names a feature and its types. Every `Feature` is one. The files of a feature cannot import their own `feature.ts`,
 * because it imports them, so they use such a reference.
 */
export interface FeatureRef<Running, Api> {
  readonly name: string;
  /** Never set: it only carries the types. */
  readonly types?: { readonly running: Running; readonly api: Api };
}

/**
 * When a feature stops. The modules of the program, listeners and rules stop after the stage `first`. Within a stage,
 * later features of the list stop first.
 * - `first`: it runs code of the program, which may use everything else. It stops when the running handlers have ended.
 * - `work`: the usual stage.
 * - `storage`: it records events, which the others may publish until they have stopped.
 * - `last`: the others may hold its locks.
 */
export type StopStage = 'first' | 'work' | 'storage' | 'last';

/** What the kinds of resources can ask about the documents of the cluster. */
export interface KindContext {
  /** Says whether there is a document such as `rule/cool`, on any node. */
  readonly exists: (id: string) => boolean;
  /** The wall time of the newest commit that this node knows. */
  readonly findCommitMs: () => number | undefined;
}

/** A place where later features add something to an earlier one, which may not import them. */
export interface ExtensionPoint<Value> {
  readonly name: string;
  /** Never set: it only carries the type. */
  readonly type?: Value;
}

/** See `extend`. */
export interface Extension<Options> {
  readonly point: string;
  readonly load: () => Promise<{ readonly extend: (host: FeatureHost<Options>) => unknown }>;
}

/** What `start` returns. */
export type RunningFeature = object & {
  /** The first step of a stop: resolves when the running handlers of the program have ended. The node waits up to `drain`. */
  drain?(): Promise<void>;
  /** Then: moves to other nodes what those handlers might have needed. `drainMs` is what is left of `drain`. */
  handOver?(drainMs: number): Promise<void>;
  /** Runs while bus and calls still work. The node waits up to 15 s for it. */
  stop?(): void | Promise<void>;
  /** Runs when only the features of the stage `first` have stopped. The feature MUST go on working afterwards. */
  prepareStop?(): Promise<void>;
  /** Runs when the node has left the cluster. */
  close?(): void;
};

/** The declaration of a feature. It is loaded with every node, so all that has weight comes by `import()`. */
export interface Feature<Running = RunningFeature, Api = unknown, Options = never> extends FeatureRef<Running, Api> {
  /** Features that start before this one. */
  readonly needs?: readonly Feature[];
  /** Features that this one starts when it first needs them, or whose `api` it only imports. */
  readonly uses?: readonly Feature[];
  /** @defaultValue 'work' */
  readonly stops?: StopStage;
  /** Calls that a stopping node still serves may use the feature for the first time. */
  readonly startsWhileDraining?: boolean;
  /** Loads `start.ts`. A feature without it has nothing that runs by itself. */
  readonly load?: () => Promise<{ readonly start: (host: FeatureHost<Options>) => Running | Promise<Running> }>;
  /** See `FeatureHost.api`. It must work before the node has started. */
  readonly api?: (host: FeatureHost<Options>) => Api;
  /** Loads `kinds.ts`, on every node of a cluster that has a registry. */
  readonly kinds?: () => Promise<{
    readonly createKinds: (host: FeatureHost<Options>, context: KindContext) => Readonly<Record<string, ResourceKind>>;
  }>;
  /** Loads the fields of its kinds, for `scalebus schema` and `scalebus check`. They need no node. */
  readonly documents?: () => Promise<{ readonly documentKinds: Readonly<Record<string, DocumentKind>> }>;
  /** Loads `operations.ts`, for a console and for the command line. */
  readonly operations?: () => Promise<{ readonly operations: readonly Entry[] }>;
  readonly extensions?: readonly Extension<Options>[];
  /** Runs in `node.start()` before the node waits for the tables of the others, so they know its services when it ends. */
  readonly onLinked?: (host: FeatureHost<Options>) => void;
  /** Runs in `node.start()` when the node knows the cluster. If it rejects, the start fails. */
  readonly onJoined?: (host: FeatureHost<Options>) => Promise<void>;
  /** Runs as the last step of `node.start()`. */
  readonly onRunning?: (host: FeatureHost<Options>) => void;
}

/** Declares a feature. `src/node/features.ts` lists them all. */
export function defineFeature<Running extends RunningFeature, Api, Options>(
  feature: Feature<Running, Api, Options>,
): Feature<Running, Api, Options> {
  const { load, kinds, documents } = feature;
  return {
    ...feature,
    ...(load && { load: loadOnce(load) }),
    ...(kinds && { kinds: loadOnce(kinds) }),
    ...(documents && { documents: loadOnce(documents) }),
  };
}

/** Adds what a module makes to the extension point of an earlier feature. */
export function extend<Value, Options>(
  point: ExtensionPoint<Value>,
  load: () => Promise<{ readonly extend: (host: FeatureHost<Options>) => NoInfer<Value> }>,
): Extension<Options> {
  return { point: point.name, load: loadOnce(load) };
}

/** Loads the code of features now. The simulator does that first, because loading takes real time. */
export async function loadFeatures(features: readonly Feature[]): Promise<void> {
  const loaders = features.flatMap(({ load, kinds, documents, extensions = [] }) => [
    load,
    kinds,
    documents,
    ...extensions.map((one) => one.load),
  ]);
  await Promise.all(loaders.map(async (load) => load?.()));
}

/** The declarations of the kinds of resources that these features have. */
export async function documentKindsOf(
  features: readonly Pick<Feature, 'documents'>[],
): Promise<ReadonlyMap<string, DocumentKind>> {
  const modules = await Promise.all(features.map(async ({ documents }) => documents?.()));
  return new Map(modules.flatMap((module) => Object.entries(module?.documentKinds ?? {})));
}

/** Even `import()` of a loaded module may take a turn of the real event loop. */
function loadOnce<Module>(load: () => Promise<Module>): () => Promise<Module> {
  let loading: Promise<Module> | undefined;
  return () => (loading ??= load());
}
