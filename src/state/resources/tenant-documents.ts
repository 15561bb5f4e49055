/**
 * The names, kinds and quotas of the resources of tenants. A tenant is a customer who shares the cluster and sees
 * nothing of others. A document belongs to a tenant if that tenant sent it, or if the operator wrote it with the field
 * `tenant`. Its id then has a prefix, as in `rule/tenant--acme.hot`.
 */
import { tenantHistoriesMax } from '../../cluster/access/tenant.ts';
import { ClusterError } from '../../base/errors.ts';
import { optionError } from '../../base/option-checks.ts';
import { findTenant, tenantName, toClusterName } from '../../base/tenant-names.ts';
import { kindOf, type ResourceSet, sourceOf, tenantOf } from './stored-resource.ts';

/**
 * The only kinds of resources that a tenant can have, because their code keeps tenants apart. In a document of any
 * other kind, `tenant` is an ordinary field.
 */
export const tenantKinds: ReadonlySet<string> = new Set([
  'account',
  'role',
  'product',
  'stream',
  'history',
  'rule',
  'receiver',
  'rollout',
]);

/** The common fields that determine the id of a document. */
export interface DocumentNames {
  readonly kind: string;
  readonly name: string;
  readonly tenant: unknown;
}

/**
 * Returns the id of a document. If the source has a tenant (`sourceTenant`), all of its documents belong to that
 * tenant.
 */
export function toResourceId(
  { kind, name, tenant: documentTenant }: DocumentNames,
  sourceTenant: string | undefined,
): string {
  const tenant =
    sourceTenant ?? (tenantKinds.has(kind) && typeof documentTenant === 'string' ? documentTenant : undefined);
  // A kind with a slash is rejected later. Until then it must not yield the id of somebody else's resource.
  return `${kind.replaceAll('/', '')}/${toClusterName(tenant, name)}`;
}

/** Throws `invalid-options` if a document claims a kind, a name or a tenant that it cannot have. */
export function checkTenant({ kind, name, tenant }: DocumentNames, sourceTenant: string | undefined): void {
  if (sourceTenant !== undefined && !tenantKinds.has(kind)) {
    throw optionError('kind', `give a kind that a tenant can have: ${[...tenantKinds].join(', ')}`, kind);
  }
  if (findTenant(name) !== undefined) throw optionError('name', 'give a name that does not begin with tenant--', name);
  if (tenant === undefined || !tenantKinds.has(kind)) return;
  if (sourceTenant !== undefined && tenant !== sourceTenant) {
    throw optionError('tenant', `give ${sourceTenant}, or none`, tenant);
  }
  if (typeof tenant !== 'string' || !tenantName.pattern.test(tenant)) {
    throw optionError('tenant', `give ${tenantName.expected}`, tenant);
  }
}

/** Converts a tenant's `kind/name` id or filter to its cluster-wide form. A bare kind is unchanged. */
export function toClusterId(tenant: string, id: string): string {
  return id.replace('/', `/${toClusterName(tenant, '')}`);
}

/**
 * Quotas of one tenant: the number of its resources, and their total length in characters. They are low because each
 * node holds all resources in memory. `document` limits the parsing of one document, which blocks the event loop for
 * other tenants. `marksMax` counts YAML aliases and tags.
 */
export const tenantLimits = {
  resourcesMax: 200,
  lengthMax: 250_000,
  document: { tokensMax: 4000, lengthMax: 65_536, marksMax: 50 },
} as const;

const { resourcesMax, lengthMax } = tenantLimits;

/**
 * Limit on a tenant's receivers, the resources that send alarms to a mailbox, a webhook or a chat. Each alarm change
 * calls every receiver, and an alarm storm must not delay other tenants.
 */
const tenantReceiversMax = 16;

/** Throws `too-large` if a tenant sends more in one request than it can store. */
export function checkTenantSources(sources: readonly { readonly text: string }[]): void {
  const length = sources.reduce((sum, { text }) => sum + text.length, 0);
  if (sources.length <= resourcesMax && length <= lengthMax) return;
  throw new ClusterError('too-large', `a tenant can send ${resourcesMax} files with ${lengthMax} characters`);
}

/** Throws `too-large` if a tenant would exceed its quota of resources. */
export function checkTenantQuotas(resources: ResourceSet): void {
  const usageByTenant = new Map<string, { count: number; length: number; histories: number; receivers: number }>();
  for (const resource of resources.values()) {
    const tenant = tenantOf(resource.id);
    if (tenant === undefined) continue;
    const usage = usageByTenant.get(tenant) ?? { count: 0, length: 0, histories: 0, receivers: 0 };
    usageByTenant.set(tenant, usage);
    usage.count += 1;
    usage.length += sourceOf(resource).length;
    if (kindOf(resource.id) === 'history') usage.histories += 1;
    if (usage.histories > tenantHistoriesMax) {
      throw new ClusterError('too-large', `tenant ${tenant} can have ${tenantHistoriesMax} histories`);
    }
    if (kindOf(resource.id) === 'receiver') usage.receivers += 1;
    if (usage.receivers > tenantReceiversMax) {
      throw new ClusterError('too-large', `tenant ${tenant} can have ${tenantReceiversMax} receivers`);
    }
    if (usage.count <= resourcesMax && usage.length <= lengthMax) continue;
    throw new ClusterError(
      'too-large',
      `tenant ${tenant} can have ${resourcesMax} resources with ${lengthMax} characters`,
    );
  }
}
