import { tenantTurnsOf, type WaitCause } from '../../../cluster/bus/tenant-turns.ts';
import { must } from '../../../base/assert.ts';
import { ClusterError } from '../../../base/errors.ts';
import { type Concern, healthOf } from '../../../host/node-health.ts';
import { registry } from '../../registry/feature.ts';
import type { ResourceCommit } from '../api.ts';
import { readSources } from '../read-sources.ts';
import { kindOf, tenantOf } from '../stored-resource.ts';
import { tenantToMarker } from './deleted-tenants.ts';
import { searchCluster } from './search-cluster.ts';
import { checkName, createUnknownTenantError, ownerOf, refuseRemoving, withoutTenant } from './tenant-phases.ts';
import { type TenantDeps, TenantRemover } from './tenant-remover.ts';
import type { TenantReport, TenantRow } from './tenant-wires.ts';

/** Timeout of a search for a tenant's data. It is short, because an operator waits for the result. */
const searchTimeoutMs = 5000;
/**
 * How long a tenant's clients must be throttled before a warning is raised. Shorter waits are normal during a burst.
 */
const throttledMinMs = 2000;
/**
 * The texts of the throttling warning, by cause: the tenant's rules have used up their budget of execution `steps`, too
 * many of its deliveries await `answers`, or it has used up its `slices` of event loop time.
 */
const waitCauses: Readonly<Record<WaitCause, { readonly reason: string; readonly remedy: string }>> = {
  steps: { reason: 'its rules lack steps', remedy: 'Send fewer messages, or make the rules simpler.' },
  answers: {
    reason: 'many of its messages wait for its rules and streams',
    remedy: 'Repair the stream or rule that has a warning. If none has one, a node is slow or does not answer.',
  },
  slices: {
    reason: 'its messages need more than its time slices',
    remedy: 'Send fewer messages, or let each one meet fewer rules and subscribers.',
  },
};

/**
 * Serves `scalebus tenant ls`, `info`, `suspend`, `resume`, `restore` and `remove` on a node. A tenant is a customer
 * who shares the cluster, and is defined by a resource of the kind `tenant`.
 *
 * Suspending or removing a tenant commits a `phase` on that resource, to which every node reacts. A *deleted* tenant
 * has lost only its document: its data remains, and a marker in the registry protects its name until it is restored or
 * removed. See docs/decisions/0111-the-end-of-a-tenant.md.
 */
export class NodeTenants {
  readonly remover: TenantRemover;
  readonly #deps: TenantDeps;
  readonly #digest: (content: string) => string;

  constructor(deps: TenantDeps, digest: (content: string) => string) {
    this.#deps = deps;
    this.#digest = digest;
    this.remover = new TenantRemover(deps);
    healthOf(deps.host).addCheck(() => this.#findThrottlingWarnings());
  }

  async list(): Promise<readonly TenantRow[]> {
    const { resources } = (await this.#deps.mirror.current()).log;
    const tenants = [...resources.values()].filter(({ id }) => kindOf(id) === 'tenant');
    const rows = tenants.map(({ id, phase }) => ({
      name: must(ownerOf(id), 'a name'),
      state: phase ?? ('active' as const),
    }));
    return rows.toSorted((left, right) => (left.name < right.name ? -1 : 1));
  }

  /** Counts what a tenant owns (`has`). `obstacles` says why the counts may be incomplete, such as an offline node. */
  async info(name: string): Promise<TenantReport> {
    checkName(name);
    const { host, mirror } = this.#deps;
    const { resources } = (await mirror.current()).log;
    const resource = resources.get(`tenant/${name}`);
    const revision = resource?.phase === 'removing' ? resource.revision : undefined;
    const { counts, obstacles } = await searchCluster(host, { tenants: [name], revision }, searchTimeoutMs);
    const itemCounts = { ...counts.get(name) };
    const marker = await host.api(registry).get(tenantToMarker(name));
    const stateWithoutDocument = counts.has(name) || marker !== undefined ? 'deleted' : 'absent';
    for (const id of resources.keys()) {
      const itemType = `resources of the kind ${kindOf(id)}`;
      if (tenantOf(id) === name) itemCounts[itemType] = (itemCounts[itemType] ?? 0) + 1;
    }
    const sorted = Object.entries(itemCounts).toSorted(([left], [right]) => left.localeCompare(right, 'en'));
    const state = resource === undefined ? stateWithoutDocument : (resource.phase ?? 'active');
    return { name, state, has: Object.fromEntries(sorted), obstacles };
  }

  async setSuspended(name: string, isSuspended: boolean): Promise<ResourceCommit> {
    checkName(name);
    const id = `tenant/${name}`;
    return this.#deps.editor.change(`${isSuspended ? 'suspend' : 'resume'} ${id}`, (resources) => {
      refuseRemoving([{ id }], resources);
      const stored = resources.get(id);
      if (stored === undefined) throw createUnknownTenantError(name);
      return new Map(resources).set(id, { ...stored, phase: isSuspended ? 'suspended' : undefined });
    });
  }

  /**
   * Deletes the deletion marker of a tenant, so that `apply` can add it again. Resolves with a report of the data that
   * the tenant will inherit.
   */
  async restore(name: string): Promise<TenantReport> {
    const { host, mirror } = this.#deps;
    const report = await this.info(name);
    if (report.state === 'absent' && report.obstacles.length === 0) throw createUnknownTenantError(name);
    refuseRemoving([{ id: `tenant/${name}` }], mirror.log.resources);
    if (report.state === 'deleted') await host.api(registry).delete(tenantToMarker(name));
    return report;
  }

  /**
   * Resolves with a report of what the tenant owns. With `isConfirmed`, also starts the removal, which cannot be
   * cancelled.
   */
  async remove(name: string, isConfirmed: boolean): Promise<TenantReport> {
    const report = await this.info(name);
    if (report.state === 'absent' && report.obstacles.length === 0) throw createUnknownTenantError(name);
    if (!isConfirmed) return report;
    const id = `tenant/${name}`;
    const { drafts } = await readSources([{ file: id, text: `kind: tenant\nname: '${name}'\n` }], this.#digest);
    // A deleted tenant has no resource, so create a minimal one, which reserves the name while its data is removed.
    const minimalResource = must(drafts.get(id), 'the document of a tenant').resource;
    await this.#deps.editor.change(`remove ${id}`, (resources) => {
      const remaining = withoutTenant(resources, name);
      const dependent = [...remaining.values()].find(({ needs }) => needs.some((need) => ownerOf(need) === name));
      if (dependent !== undefined) {
        throw new ClusterError('conflict', `${dependent.id} needs tenant ${name}: change or delete it first`);
      }
      return remaining.set(id, { ...(resources.get(id) ?? minimalResource), phase: 'removing' });
    });
    return { ...report, state: 'removing' };
  }

  #findThrottlingWarnings(): readonly Concern[] {
    const throttled = tenantTurnsOf(this.#deps.host.environment.clock).findHeldBack(throttledMinMs);
    return throttled.map(({ tenant, cause }) => ({
      kind: 'at-risk',
      tenant,
      subject: `clients of tenant ${tenant}`,
      message: `They are read more slowly, because ${waitCauses[cause].reason}.`,
      remedy: waitCauses[cause].remedy,
    }));
  }
}
