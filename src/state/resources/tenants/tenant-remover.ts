import { errorText, withoutCode } from '../../../base/errors.ts';
import { retryDelayMs } from '../../../base/time/backoff.ts';
import { retryWhile } from '../../../base/time/retry.ts';
import { nextTurn, waitFor } from '../../../base/time/waiting.ts';
import { type Concern, healthOf } from '../../../host/node-health.ts';
import type { FeatureHost } from '../../../host/feature.ts';
import { nodesOf } from '../../../host/operations/call-nodes.ts';
import { registry } from '../../registry/feature.ts';
import { resourceService } from '../api/resource-changes.ts';
import type { ResourceEditor } from '../resource-editor.ts';
import type { ResourceLog } from '../resource-log.ts';
import type { ResourceMirror } from '../resource-mirror.ts';
import type { ResourceRunner } from '../resource-runner.ts';
import { kindOf, tenantOf } from '../stored-resource.ts';
import { searchCluster, tenantNodesPath } from './search-cluster.ts';
import { type FoundItem, type NodeSearchResult, searchNode } from './search-node.ts';
import { ownerOf } from './tenant-phases.ts';
import { type TenantQuery } from './tenant-wires.ts';

/**
 * Dependencies shared by the classes that manage the lifecycle of tenants. `mirror` is this node's replica of the
 * resources, `runner` runs them here, and `editor` commits changes to them.
 */
export interface TenantDeps {
  readonly host: FeatureHost;
  readonly mirror: ResourceMirror;
  readonly runner: ResourceRunner;
  readonly editor: ResourceEditor;
}

/**
 * The progress of one tenant's removal on this node. It is not persisted: after a restart, a new search finds the
 * remaining data.
 */
interface Removal {
  readonly tenant: string;
  /**
   * Revision of the commit that started the removal. It distinguishes this tenant from a later one with the same name.
   */
  readonly revision: number;
  /** True while a round is deleting items. */
  isRemoving: boolean;
  /** The error that kept the last round from removing everything. */
  lastError: string | undefined;
  /** Messages about the nodes that could not be queried. Only the node that completes the removal sets them. */
  obstacles: readonly string[];
}

/**
 * Backoff between rounds. A search reads all keys of a node, so a removal that waits for another node must not repeat
 * it often.
 */
const backoff = { backoffMs: 250, backoffMaxMs: 10_000 };
const removalConcurrency = 32;
const searchTimeoutMs = 60_000;

/**
 * Carries out `scalebus tenant remove`, which only sets the phase of the tenant's resource to `removing`. Every node
 * has a remover, which sees that phase and deletes the tenant's data on its own node.
 *
 * Each node repeats rounds of searching and deleting until the tenant's resource is gone or has another revision. A
 * node deletes nothing until it has stopped the tenant's resources. The first node that runs resources also
 * completes the removal: it erases the tenant's resource once no node reports any data or obstacle. An obstacle is a
 * reason why a search may be incomplete, such as an offline node.
 */
export class TenantRemover {
  readonly #deps: TenantDeps;
  readonly #removals = new Map<string, Removal>();
  /**
   * True once this node has started to register itself under `tenantNodesPath`. A removal waits for every node in that
   * list, even an offline one, because its disk may have tenant data.
   */
  #isRegistered = false;

  constructor(deps: TenantDeps) {
    this.#deps = deps;
    deps.runner.changes.add(() => this.#startRemovals());
    healthOf(deps.host).addCheck(() => [...this.#removals.values()].flatMap(toWarnings));
  }

  /**
   * Handles a search request from another node. The result has the tenants' item counts on this node, and the reasons
   * why those may be incomplete.
   */
  async search({ tenants, revision }: TenantQuery): Promise<NodeSearchResult> {
    const pendingWork = tenants.flatMap((tenant) =>
      revision === undefined ? [] : (this.#findPendingWork(tenant, revision) ?? []),
    );
    const { counts, doubts: localObstacles } = await searchNode(this.#deps.host, tenants);
    return { counts, doubts: [...pendingWork, ...localObstacles] };
  }

  /**
   * Returns the reason why this node may still change the tenant's data. The removal must wait for that, or a later
   * tenant with the same name could be affected.
   */
  #findPendingWork(tenant: string, revision: number): string | undefined {
    if (!this.#hasStopped(tenant, revision)) return 'it still runs resources of the tenant';
    const removal = this.#removals.get(tenant);
    return removal?.isRemoving === true ? 'it is removing data' : removal?.lastError;
  }

  #hasStopped(tenant: string, revision: number): boolean {
    const { runner } = this.#deps;
    return runner.revision >= revision && runner.states().every(({ id }) => tenantOf(id) !== tenant);
  }

  #startRemovals(): void {
    const { host, mirror } = this.#deps;
    for (const { id, phase, revision } of mirror.log.resources.values()) {
      const tenant = kindOf(id) === 'tenant' ? ownerOf(id) : undefined;
      if (tenant === undefined) continue;
      if (!this.#isRegistered && host.storage !== undefined) void this.#registerNode();
      if (phase !== 'removing' || this.#removals.get(tenant)?.revision === revision) continue;
      void this.#run({ tenant, revision, isRemoving: false, lastError: undefined, obstacles: [] });
    }
  }

  async #registerNode(): Promise<void> {
    const { host } = this.#deps;
    this.#isRegistered = true;
    const { clock, logger } = host.parts;
    // Retry until the node stops. `wake` ends a backoff delay early.
    const retryPolicy = {
      budget: 'registry',
      pause: backoff,
      isWanted: () => !host.stopRequested.cancelled,
      wake: (done: () => void) => host.stopRequested.listen(done),
      onRetry: (error: unknown) => logger.debug('this node is not listed for the removal of tenants yet', { error }),
    };
    await retryWhile(clock, retryPolicy, () => host.api(registry).put(`${tenantNodesPath}/${host.name}`, ''));
  }

  async #run(removal: Removal): Promise<void> {
    const { host, mirror } = this.#deps;
    this.#removals.set(removal.tenant, removal);
    // The backoff grows only while the number of remaining items stays the same.
    for (
      let roundsWithoutProgress = 0, lastCount = 0;
      this.#isActive(removal, mirror.log);
      roundsWithoutProgress += 1
    ) {
      try {
        const count = await this.#removeLocalData(removal);
        if (count !== lastCount) roundsWithoutProgress = 0;
        lastCount = count;
        if (count === 0) await this.#completeIfDone(removal);
      } catch (error) {
        removal.lastError = withoutCode(errorText(error));
        host.parts.logger.debug('a round of the removal of a tenant has failed', { tenant: removal.tenant, error });
      }
      await this.#pause(roundsWithoutProgress);
    }
    if (this.#removals.get(removal.tenant) === removal) this.#removals.delete(removal.tenant);
  }

  /** Runs one round of deletions on this node. Resolves with the number of items found. */
  async #removeLocalData(removal: Removal): Promise<number> {
    const { host, mirror } = this.#deps;
    if (!this.#hasStopped(removal.tenant, removal.revision)) return 0;
    const { items: things, counts } = await searchNode(host, [removal.tenant]);
    if (things.length === 0) {
      removal.lastError = undefined;
      return 0;
    }
    removal.isRemoving = true;
    try {
      // Check again after the search, with the registry's current state. The mirror of a node that was offline can
      // predate a new tenant with the same name.
      if (this.#isActive(removal, (await mirror.current()).log)) {
        removal.lastError = await this.#removeAll(removal, things);
      }
    } finally {
      removal.isRemoving = false;
    }
    return counts.reduce((sum, { count }) => sum + count, 0);
  }

  /** Removes the items in batches. Resolves with the message of the first failure, if any. */
  async #removeAll(removal: Removal, items: readonly FoundItem[]): Promise<string | undefined> {
    const { host, mirror } = this.#deps;
    let firstError: string | undefined;
    const tryRemove = async ({ what: itemType, remove }: FoundItem): Promise<void> => {
      try {
        await remove();
      } catch (error) {
        firstError ??= `it cannot remove ${itemType}: ${withoutCode(errorText(error))}`;
      }
    };
    for (let at = 0; at < items.length && this.#isActive(removal, mirror.log); at += removalConcurrency) {
      await Promise.all(items.slice(at, at + removalConcurrency).map(tryRemove));
      await nextTurn(host.parts.clock);
    }
    return firstError;
  }

  /**
   * Erases the tenant's resource if no node has data left. It takes two empty searches in a row, because replicated
   * data moves between nodes. A single search would miss data that moves from a node that has not responded yet to one
   * that already has.
   */
  async #completeIfDone(removal: Removal): Promise<void> {
    const { host, editor } = this.#deps;
    const { tenant, revision } = removal;
    // Only the first of the nodes that offer the search method completes the removal.
    if (nodesOf(host.rpc, resourceService)[0] !== host.name) {
      removal.obstacles = [];
      return;
    }
    for (let round = 0; round < 2; round += 1) {
      await this.#pause(0);
      const {
        counts,
        doubts: transientObstacles,
        obstacles,
      } = await searchCluster(host, { tenants: [tenant], revision }, searchTimeoutMs);
      // `obstacles` includes those that responding nodes have reported themselves, such as "it is removing data". They
      // usually clear within seconds, so the health warning omits them.
      removal.obstacles = obstacles.filter((one) => !transientObstacles.includes(one));
      // Stop if any data is left, or if the search may have missed some.
      if (counts.size + obstacles.length > 0) return;
    }
    const { changes } = await editor.erase(tenant, (log) => this.#isActive(removal, log));
    if (changes.length > 0) host.parts.logger.info('a tenant was removed with all its data', { tenant });
  }

  #isActive({ tenant, revision }: Removal, { resources }: ResourceLog): boolean {
    const resource = resources.get(`tenant/${tenant}`);
    return resource?.phase === 'removing' && resource.revision === revision && !this.#deps.host.stopRequested.cancelled;
  }

  #pause(tries: number): Promise<unknown> {
    const { parts, stopRequested } = this.#deps.host;
    return waitFor(parts.clock, retryDelayMs(backoff, tries), (end) => stopRequested.listen(end));
  }
}

function toWarnings({ tenant, lastError: trouble, obstacles }: Removal): readonly Concern[] {
  const message = trouble ?? obstacles[0];
  if (message === undefined) return [];
  return [
    { kind: 'stopped', subject: `removal of tenant ${tenant}`, message, remedy: `see scalebus tenant info ${tenant}` },
  ];
}
