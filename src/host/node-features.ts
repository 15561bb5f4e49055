import { beginOutsideCalls } from '../cluster/rpc/call-scope.ts';
import { must } from '../base/assert.ts';
import { ClusterError } from '../base/errors.ts';
import type {
  ExtensionPoint,
  Feature,
  FeatureHost,
  FeatureRef,
  KindContext,
  RunningFeature,
  StopStage,
} from './feature.ts';
import type { ResourceKind } from './resource-kind.ts';

type HostedFeature<Options> = Feature<RunningFeature, unknown, Options>;

/** Runs one step of a stop. It reports a failure and does not reject. */
export type StopStep = (name: string, stop: () => Promise<void>) => Promise<void>;

/**
 * Manages the features of one node, which are its subsystems such as streams or the broker. `use` starts a feature
 * once, after those that it needs, and `find` returns it only if it is running. `api` returns its application-facing
 * object, and `keep` holds per-node singletons. A shutdown stops the features stage by stage (`StopStage`), and in
 * reverse list order within a stage. This class implements the `FeatureHost` methods of the same names.
 */
export class NodeFeatures<Options> {
  readonly #host: FeatureHost<Options>;
  readonly #features: readonly HostedFeature<Options>[];
  readonly #starts = new Map<string, Promise<RunningFeature>>();
  readonly #running = new Map<string, RunningFeature>();
  readonly #singletons = new Map<string, unknown>();
  /** Features whose stop stage has been reached, whether or not they were started. */
  readonly #stopped = new Set<string>();

  constructor(host: FeatureHost<Options>, features: readonly HostedFeature<Options>[]) {
    this.#host = host;
    this.#features = features;
  }

  use<Running>(feature: FeatureRef<Running, unknown>): Promise<Running>;
  use({ name }: FeatureRef<unknown, unknown>): Promise<unknown> {
    const existingStart = this.#starts.get(name);
    if (existingStart !== undefined) return existingStart;
    const feature = this.#getDeclaration(name);
    const { state } = this.#host;
    // These rejections are not cached in `#starts`, because the node may start later.
    if (state === 'idle') {
      return Promise.reject(new ClusterError('not-started', `node ${this.#host.name} is idle; await start() first`));
    }
    if (state === 'stopped' || (this.#stopped.has(name) && feature.startsWhileDraining !== true)) {
      return Promise.reject(new ClusterError('stopped', 'the node has stopped', { ran: false }));
    }
    // A handler may be the first to use a feature, and the feature must not inherit the context of that call.
    const start = beginOutsideCalls(() => this.#start(feature));
    this.#starts.set(name, start);
    return start;
  }

  find<Running>(feature: FeatureRef<Running, unknown>): Running | undefined;
  find({ name }: FeatureRef<unknown, unknown>): unknown {
    return this.#running.get(name);
  }

  api<Api>(feature: FeatureRef<unknown, Api>): Api;
  api({ name }: FeatureRef<unknown, unknown>): unknown {
    return this.keep(name, () => must(this.#getDeclaration(name).api, `an api of ${name}`)(this.#host));
  }

  keep<Value>(name: string, create: () => Value): Value;
  keep(name: string, create: () => unknown): unknown {
    if (!this.#singletons.has(name)) this.#singletons.set(name, create());
    return this.#singletons.get(name);
  }

  async createKinds(context: KindContext): Promise<ReadonlyMap<string, ResourceKind>> {
    const modules = await Promise.all(this.#features.flatMap(({ kinds }) => kinds?.() ?? []));
    return new Map(modules.flatMap(({ createKinds }) => Object.entries(createKinds(this.#host, context))));
  }

  loadExtensions<Value>(point: ExtensionPoint<Value>): Promise<readonly Value[]>;
  async loadExtensions({ name }: ExtensionPoint<unknown>): Promise<readonly unknown[]> {
    const contributions = this.#features.flatMap(({ extensions = [] }) =>
      extensions.filter(({ point }) => point === name),
    );
    const modules = await Promise.all(contributions.map(({ load }) => load()));
    return modules.map(({ createExtension }) => createExtension(this.#host));
  }

  /** Says whether a feature of these stages has begun to start. */
  hasStarted(...stages: readonly StopStage[]): boolean {
    return this.#features.some(({ name, stops = 'work' }) => stages.includes(stops) && this.#starts.has(name));
  }

  /**
   * Stops the features of these stages sequentially. A feature that is still starting is stopped once its start has
   * finished.
   */
  async stop(stages: readonly StopStage[], step: StopStep): Promise<void> {
    for (const stage of stages) {
      for (const { name, stops = 'work' } of this.#features.toReversed()) {
        if (stops !== stage || this.#stopped.has(name)) continue;
        this.#stopped.add(name);
        const start = this.#starts.get(name);
        if (start === undefined) continue;
        await step(name, async () => {
          // A failed start was already reported to its caller.
          await Promise.allSettled([start]);
          await this.#running.get(name)?.stop?.();
        });
      }
    }
  }

  /** Runs one shutdown step for all running features concurrently. */
  runAll(step: StopStep, run: (feature: RunningFeature) => Promise<void> | undefined): Promise<unknown> {
    return Promise.all(Array.from(this.#running, ([name, running]) => step(name, async () => run(running))));
  }

  /**
   * Lets each running feature prepare for its stop, after the features of the stage `first` have stopped. They keep
   * working afterwards.
   */
  async prepareStop(): Promise<void> {
    for (const running of this.#running.values()) await running.prepareStop?.();
  }

  /** Closes the running features in reverse start order, after the node has left the cluster. */
  close(): void {
    for (const running of [...this.#running.values()].toReversed()) running.close?.();
  }

  async #start({ name, needs = [], load }: HostedFeature<Options>): Promise<RunningFeature> {
    const [module] = await Promise.all([load?.(), ...needs.map((need) => this.use(need))]);
    const running = (await module?.start(this.#host)) ?? {};
    this.#running.set(name, running);
    return running;
  }

  #getDeclaration(name: string): HostedFeature<Options> {
    return must(
      this.#features.find((feature) => feature.name === name),
      `${name} in the list of features`,
    );
  }
}
