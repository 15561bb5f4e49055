import { outsideCalls } from '../../cluster/rpc/call-scope.ts';
import type { CancelTimer, Clock, MonotonicMs } from '../../base/clock.ts';
import { Listeners } from '../../base/listeners.ts';
import type { Logger } from '../../base/logger.ts';
import { createYield } from '../../base/time/turns.ts';
import type { ResourceKind, ResourceStage } from '../../host/resource-kind.ts';
import type { ResourceState } from './api.ts';
import type { Startup } from '../../host/startup.ts';
import { LocalResource } from './local-resource.ts';
import { sortByNeeds } from './sort-by-needs.ts';
import { isSelected, type ResourceSet, type SelectableNode } from './stored-resource.ts';

export interface RunnerDeps {
  readonly self: SelectableNode;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly startup: Pick<Startup, 'parts'>;
  readonly findKind: (id: string) => ResourceKind | undefined;
  /**
   * If true, resources of the stage `listener` are not started. The node must not contact the outside world, and some
   * of them connect to devices and other brokers.
   */
  readonly isIsolated?: boolean;
  /**
   * Ids of resources that nobody deleted, but that are missing from a new registry. They stop without losing their
   * data.
   */
  readonly missingFromNewRegistry: ReadonlySet<string>;
  readonly target: () => { readonly revision: number; readonly resources: ResourceSet };
}

const stages: readonly ResourceStage[] = ['settings', 'storage', 'work', 'listener'];

/**
 * Starts, updates and stops the resources on this node, such as rules and brokers, until they match the newest commit
 * (`target`). It never waits for another node.
 *
 * The kind of a resource is the code that runs it, and has one of the `stages`. A *listener* is a resource of the last
 * stage, which lets clients or devices in. The *parts* of the node are the other things that must be ready before it
 * accepts devices.
 *
 * Each `refresh` causes a pass, and passes never overlap. A pass first stops removed resources in reverse order, and
 * then starts or updates the others one at a time, by stage and dependencies. A resource waits until those that it
 * needs are ready. A listener also waits for the parts of the node, and for resources that are still starting. A timer
 * runs another pass when a failed resource is due for a retry.
 */
export class ResourceRunner {
  /** Notified after each pass over the resources. */
  readonly changes: Listeners<void> = new Listeners();
  readonly #deps: RunnerDeps;
  /** The resources on this node by id, in start order. */
  #locals = new Map<string, LocalResource>();
  #revision = 0;
  /** The running loop of passes, or `undefined` while the runner is idle. */
  #passes: Promise<void> | undefined;
  /** Whether another pass is needed. */
  #needsPass = false;
  #isStopped = false;
  #hasTriedListeners = false;
  #cancelRetry: CancelTimer | undefined;

  constructor(deps: RunnerDeps) {
    this.#deps = deps;
  }

  /** The revision of the last complete pass. */
  get revision(): number {
    return this.#revision;
  }

  /**
   * Whether each listener has started, has failed, or needs a resource that will not start soon. Once true, it stays
   * true.
   */
  get hasTriedListeners(): boolean {
    return this.#hasTriedListeners;
  }

  states(): readonly ResourceState[] {
    return Array.from(this.#locals.values(), ({ state }) => state);
  }

  /** Like `states`, but including the runtime problems of running resources, which change without a pass. */
  shownStates(): readonly ResourceState[] {
    return Array.from(this.#locals.values(), ({ shownState }) => shownState);
  }

  /**
   * Schedules a pass. Call it when resources, kinds or parts of the node have changed. Resolves when everything has
   * been attempted.
   */
  refresh(): Promise<void> {
    this.#needsPass = true;
    // A pass must not inherit the deadline or the context of the RPC call that triggered it.
    this.#passes ??= outsideCalls(() => this.#runPasses());
    return this.#passes;
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#cancelRetry?.();
    for (const local of [...this.#locals.values()].toReversed()) await local.stop();
  }

  async #runPasses(): Promise<void> {
    try {
      while (this.#needsPass && !this.#isStopped) {
        this.#needsPass = false;
        await this.#pass();
        this.changes.tell();
      }
    } catch (error) {
      this.#deps.logger.error('the resources cannot be applied', { error });
    }
    this.#passes = undefined;
  }

  async #pass(): Promise<void> {
    const { clock, target } = this.#deps;
    const { revision, resources } = target();
    const yieldToEventLoop = createYield(clock);
    let retryAt: MonotonicMs | undefined;
    let starting: ResourceState | undefined;
    this.#cancelRetry?.();
    for (const local of this.#plan(resources)) {
      // `dueAt` is undefined if the resource has nothing to apply, or is being applied already.
      if (local.dueAt !== undefined) await yieldToEventLoop();
      if (this.#isStopped) return;
      const dueAt = local.dueAt === undefined ? undefined : await this.#applyIfDue(local, starting);
      if (dueAt === undefined) continue;
      if (retryAt === undefined || dueAt < retryAt) retryAt = dueAt;
      if (local.state.state === 'starting') starting ??= local.state;
    }
    this.#dropStoppedResources(resources);
    this.#revision = revision;
    this.#hasTriedListeners ||= !this.#mayOpenListener(starting);
    if (retryAt !== undefined) this.#cancelRetry = clock.setTimer(retryAt, () => void this.refresh());
  }

  /**
   * Whether a listener may still start soon, as of the end of a pass. A part that changed during the pass has set
   * `#needsPass`.
   */
  #mayOpenListener(starting: ResourceState | undefined): boolean {
    if (this.#needsPass || this.#deps.startup.parts().some(({ state }) => state !== 'ready')) return true;
    return starting !== undefined && [...this.#locals.values()].some(isStartingListener);
  }

  /**
   * Applies one resource if it is due, and returns the time of its next attempt. A resource that waits for another one
   * has none. `starting` is the first earlier resource of this pass that is still starting and will be retried.
   */
  async #applyIfDue(local: LocalResource, starting: ResourceState | undefined): Promise<MonotonicMs | undefined> {
    const blocker = this.#findBlocker(local, starting);
    if (blocker !== undefined) {
      local.report(blocker.state === 'failed' ? 'failed' : 'starting', `it waits for ${blocker.id}`);
      return undefined;
    }
    if (local.dueAt !== undefined && local.dueAt <= this.#deps.clock.now()) await local.apply();
    return local.dueAt;
  }

  /** Returns the resources in the order of this pass. Removed ones come first, to free their ports and names. */
  #plan(resources: ResourceSet): readonly LocalResource[] {
    const { self, clock, logger, findKind, missingFromNewRegistry: forgotten } = this.#deps;
    const deps = { clock, logger, missingFromNewRegistry: forgotten, requestPass: () => void this.refresh() };
    const selected: [string, LocalResource][] = [];
    for (const [id, resource] of resources) {
      if (!isSelected(resource, self)) continue;
      const local = this.#locals.get(id) ?? new LocalResource(deps, resource);
      const kind = findKind(id);
      // A desired kind of `undefined` keeps the resource from running.
      local.setDesired(this.#deps.isIsolated === true && kind?.stage === 'listener' ? undefined : kind, resource);
      selected.push([id, local]);
    }
    const sorted = sortByNeeds(new Map(selected.toSorted(([, left], [, right]) => stageOf(left) - stageOf(right))));
    const removed = [...this.#locals].filter(([id]) => !sorted.has(id)).toReversed();
    for (const [, local] of removed) local.setDesired(undefined);
    this.#locals = new Map([...removed, ...sorted]);
    return [...this.#locals.values()];
  }

  #dropStoppedResources(resources: ResourceSet): void {
    for (const [id, local] of this.#locals) {
      const resource = resources.get(id);
      if (local.isIdle && (resource === undefined || !isSelected(resource, this.#deps.self))) this.#locals.delete(id);
    }
  }

  /** Returns what a resource must wait for. A dependency that does not select this node is ignored. */
  #findBlocker({ kind, needs }: LocalResource, starting: ResourceState | undefined): ResourceState | undefined {
    if (kind === undefined) return undefined;
    const unreadyDependency = needs
      .flatMap((id) => this.#locals.get(id)?.state ?? [])
      .find(({ state }) => state !== 'ready');
    if (unreadyDependency !== undefined || kind.stage !== 'listener') return unreadyDependency;
    const part = this.#deps.startup.parts().find(({ state }) => state !== 'ready');
    return part === undefined ? starting : { id: part.name, state: part.state };
  }
}

function isStartingListener({ kind, state }: LocalResource): boolean {
  return kind?.stage === 'listener' && state.state === 'starting';
}

function stageOf({ kind }: LocalResource): number {
  return stages.indexOf(kind?.stage ?? 'work');
}
