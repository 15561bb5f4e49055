import { after, type CancelTimer } from '../../../base/clock.ts';
import { WarningLog } from '../../../base/warning-log.ts';
import { nodesOf } from '../../../host/operations/call-nodes.ts';
import { wasDrained } from '../../../host/operations-service/drain.ts';
import { devicesItemType } from '../../../host/tenant-part.ts';
import { registry } from '../../registry/feature.ts';
import { resourceService } from '../api/resource-changes.ts';
import { kindOf } from '../stored-resource.ts';
import { searchCluster, tenantNodesPath } from './search-cluster.ts';
import { ownerOf } from './tenant-phases.ts';
import type { TenantDeps } from './tenant-remover.ts';
import { handOverUsage } from './usage-handover.ts';
import { ledgerOf } from './usage-ledger.ts';

/** Interval between saves. A crash loses at most this much of the counted traffic. */
const saveIntervalMs = 60_000;
/**
 * Interval between measurements of devices and storage. It is long, because a measurement reads all keys on every node.
 */
const measureIntervalMs = 3_600_000;
const searchTimeoutMs = 60_000;
/** Measurements in one hour that may lack a node. They outlast a restart, and limit the work for a node that stays away. */
const partialMeasurementsMax = 5;

/**
 * Records what `scalebus tenant usage` reports. Every minute it saves the traffic that this node has counted to the
 * node's ledger, which has one row for each tenant and day. Every hour it measures the devices and the storage of all
 * tenants. The timer starts only once a tenant exists.
 */
export class UsageRecorder {
  readonly #deps: TenantDeps;
  readonly #errorLog: WarningLog;
  #cancelTimer: CancelTimer | undefined;
  /** The hour, counted from the Unix epoch, of the last measurement. `undefined` makes the next save measure. */
  #measuredHour: number | undefined;
  /** Consecutive measurements that lacked a node and were therefore repeated. */
  #partialCount = 0;

  constructor(deps: TenantDeps) {
    const { clock, logger } = deps.host.parts;
    this.#deps = deps;
    this.#errorLog = new WarningLog(clock, logger);
    deps.runner.changes.add(() => {
      if (this.#cancelTimer === undefined && this.#listTenants().size > 0) this.#save();
    });
  }

  /** Hands the usage over if the node was drained. Call it after all clients have disconnected. */
  async stop(): Promise<void> {
    const { host } = this.#deps;
    if (this.#cancelTimer !== undefined && wasDrained(host)) await handOverUsage(host);
  }

  /** Saves the usage one last time. Call it after all clients have disconnected, and before the storage closes. */
  close(): void {
    if (this.#cancelTimer === undefined) return;
    this.#cancelTimer();
    ledgerOf(this.#deps.host).save();
  }

  /**
   * Saves now, and schedules the next save for the next full minute of the wall clock, so that a day ends at midnight.
   */
  #save(): void {
    const { host } = this.#deps;
    const { clock } = host.parts;
    ledgerOf(host).save();
    this.#cancelTimer = clock.setTimer(after(clock.now(), saveIntervalMs - (clock.wallMs() % saveIntervalMs)), () => {
      this.#save();
      const hour = Math.floor(clock.wallMs() / measureIntervalMs);
      if (hour === this.#measuredHour || host.stopRequested.cancelled) return;
      this.#measuredHour = hour;
      this.#measure().catch((error: unknown) => {
        this.#measuredHour = undefined;
        if (host.stopRequested.cancelled) return;
        this.#errorLog.warn('the devices and the storage of tenants were not measured: check the registry', '', {
          error,
        });
      });
    });
  }

  /**
   * Measures the whole cluster, but only on one node: the first that has a data directory (and so is listed under
   * `tenantNodesPath`), or else the first of all. If two nodes briefly both measure, that is harmless, because reports
   * use the maximum of these figures, not the sum.
   */
  async #measure(): Promise<void> {
    const { host } = this.#deps;
    const revisionsBefore = this.#listTenants();
    if (revisionsBefore.size === 0) return;
    const nodesWithStorage = await host.api(registry).children(tenantNodesPath);
    const nodes = nodesOf(host.rpc, resourceService);
    if ((nodes.find((node) => nodesWithStorage.includes(node)) ?? nodes[0]) !== host.name) {
      // That node may stop before it has measured, so the next save checks again whose turn it is.
      this.#measuredHour = undefined;
      return;
    }
    const { counts, sizes, doubts, obstacles } = await searchCluster(
      host,
      { tenants: [...revisionsBefore.keys()] },
      searchTimeoutMs,
    );
    // Data without an owner or on an absent node, as during a restart, was not counted. The next save measures again.
    this.#partialCount = obstacles.length > 0 ? (this.#partialCount + 1) % partialMeasurementsMax : 0;
    if (doubts.length > 0 || this.#partialCount > 0) this.#measuredHour = undefined;
    for (const [tenant, revision] of this.#listTenants()) {
      // If the revision has changed, this may be a new tenant with the same name.
      if (revisionsBefore.get(tenant) !== revision) continue;
      const devices = counts.get(tenant)?.[devicesItemType] ?? 0;
      ledgerOf(host).add(tenant, { devices, storageBytes: sizes.get(tenant) ?? 0 });
    }
  }

  /** The tenants that are not being removed, with their revisions. */
  #listTenants(): ReadonlyMap<string, number> {
    const tenants = new Map<string, number>();
    for (const { id, phase, revision } of this.#deps.mirror.log.resources.values()) {
      const tenant = kindOf(id) === 'tenant' ? ownerOf(id) : undefined;
      if (tenant !== undefined && phase !== 'removing') tenants.set(tenant, revision);
    }
    return tenants;
  }
}
