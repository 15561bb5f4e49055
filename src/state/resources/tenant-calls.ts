/**
 * Confines the resource commands of a tenant's login to that tenant. A tenant uses short names, such as `rule/hot`,
 * which the cluster stores as `rule/tenant--acme.hot`. Each `input` translates a request to cluster names. Each
 * `output` translates the result back, drops what belongs to others, and hides revisions by reporting 0.
 */
import { toOwnName, stripTenantPrefixes } from '../../base/tenant-names.ts';
import { withFullCommit } from '../../host/operations/audit-rule.ts';
import type { TenantCall } from '../../host/operations/tenant-call.ts';
import type {
  NodeReport,
  ResourceChange,
  ResourceCommit,
  ResourceDifference,
  ResourceInfo,
  ResourceSource,
} from './api.ts';
import { type Deletion, readCommitOptions, toDeletion, toIds } from './api/resource-changes.ts';
import type { ReportQuery } from './commands/show-commit.ts';
import { kindOf, tenantOf } from './stored-resource.ts';
import { checkTenantSources, toClusterId } from './tenant-documents.ts';
import { ClusterError } from '../../base/errors.ts';

/** `apply` for a tenant. */
export const applyOfTenant: TenantCall<readonly ResourceSource[], ResourceCommit> = {
  input: toSources,
  output: toTenantCommit,
};

/** `diff` for a tenant. */
export const diffOfTenant: TenantCall<readonly ResourceSource[], readonly ResourceDifference[]> = {
  input: toSources,
  output: toTenantChanges,
};

/** `get` for a tenant. */
export const getOfTenant: TenantCall<{ readonly filter?: string }, readonly ResourceInfo[]> = {
  input: ({ filter }, tenant) => (filter === undefined ? {} : { filter: toClusterId(tenant, filter) }),
  output: (rows, tenant) => toTenantRows(rows, tenant).map(({ id, nodes, text }) => ({ id, revision: 0, nodes, text })),
};

/** `delete` for a tenant. */
export const deleteOfTenant: TenantCall<Deletion, ResourceCommit> = {
  input: (deletion, tenant) =>
    toDeletion(
      toIds(deletion).map((id) => requireClusterId(tenant, id)),
      deletion,
    ),
  output: toTenantCommit,
};

/** Limit on a tenant's wait, because the nodes keep waiting even after the caller has gone. */
const waitMsMax = 300_000;

/**
 * `status` for a tenant: the state of its own resources on each node and its own warnings (`concerns`), but nothing
 * about the nodes.
 *
 * A tenant does not know the real revisions, so it cannot name one to wait for. If it asks to wait, the query carries
 * `tenant` instead, which makes the nodes wait for the newest revision. If it gives a revision but no time to wait, the
 * query has revision 0, which every node has reached already.
 */
export const statusOfTenant: TenantCall<ReportQuery, readonly NodeReport[]> = {
  input: ({ revision, waitMs = 0 }, tenant) => {
    if (revision === undefined) return {};
    return waitMs > 0 ? { tenant, waitMs: Math.min(waitMs, waitMsMax) } : { revision: 0 };
  },
  output: (reports, tenant) => reports.flatMap((report) => toTenantReport(report, tenant) ?? []),
};

function toTenantReport(
  { node, resources: allResources, concerns: allWarnings = [] }: NodeReport,
  tenant: string,
): NodeReport | undefined {
  const resources = toTenantRows(allResources, tenant).map((one) =>
    one.reason === undefined ? one : Object.assign(one, { reason: stripTenantPrefixes(tenant, one.reason) }),
  );
  // A failed resource with `running` set only has an external problem, and does not make the node fail.
  const hasResourceIn = (state: string): boolean =>
    resources.some((one) => one.state === state && one.running !== true);
  const state = (['starting', 'failed'] as const).find(hasResourceIn) ?? 'ready';
  const warnings = allWarnings
    .filter((warning) => warning.tenant === tenant)
    .map(({ kind, subject, message, remedy, sinceMs }) => {
      return {
        kind,
        subject: stripTenantPrefixes(tenant, subject),
        message: stripTenantPrefixes(tenant, message),
        remedy,
        sinceMs,
      };
    });
  const report = { node, state, revision: 0, parts: [], resources } as const;
  if (warnings.length > 0) return { ...report, concerns: warnings };
  return resources.length === 0 ? undefined : report;
}

function toSources(sources: readonly ResourceSource[], tenant: string): readonly ResourceSource[] {
  checkTenantSources(sources);
  // `before` says what the author last saw of each resource, as YAML or as a revision number, and a mismatch fails the
  // commit. A tenant could guess the hidden revisions that way, so numbers are converted to strings, which never match.
  const toCluster = (before: NonNullable<ResourceSource['before']>): ResourceSource['before'] =>
    Object.fromEntries(Object.entries(before).map(([id, seen]) => [requireClusterId(tenant, id), String(seen)]));
  const options = readCommitOptions(sources);
  return sources.map(({ file, text, before }) => ({
    ...options,
    file,
    text,
    tenant,
    ...(before && { before: toCluster(before) }),
  }));
}

/** Converts a tenant's `kind/name` to its cluster-wide id. Throws `not-found` for anything else. */
function requireClusterId(tenant: string, shortId: string): string {
  const id = toClusterId(tenant, shortId);
  if (tenantOf(id) === tenant && id.includes('/')) return id;
  throw new ClusterError('not-found', `there is no resource ${shortId}: give kind/name`);
}

/** Converts a commit to the tenant's view. The revision counts the commits of all tenants, so it is reported as 0. */
function toTenantCommit(commit: ResourceCommit, tenant: string): ResourceCommit {
  const warnings = commit.warnings && { warnings: toTenantRows(commit.warnings, tenant) };
  // The audit log is for the operator, and needs the real revision and ids. `withFullCommit` remembers the original
  // commit for it, and returns only the tenant's view.
  return withFullCommit(
    {
      revision: 0,
      changes: toTenantChanges(commit.changes, tenant),
      ...warnings,
      ...(commit.dryRun && { dryRun: commit.dryRun }),
    },
    commit,
  );
}

/**
 * Selects the tenant's changes. If a change deletes data but can still be undone, it is marked so that the user is told
 * to apply the earlier document, because a tenant cannot roll back.
 */
function toTenantChanges<Change extends ResourceChange>(changes: readonly Change[], tenant: string): Change[] {
  return toTenantRows(changes, tenant).map((one) =>
    one.undoUntilMs === undefined ? one : Object.assign(one, { undoBy: 'apply' as const }),
  );
}

/** Selects the tenant's rows, and converts their ids to its short names. */
function toTenantRows<Row extends { readonly id: string }>(rows: readonly Row[], tenant: string): Row[] {
  return rows.flatMap((row) => {
    const kind = kindOf(row.id);
    return tenantOf(row.id) === tenant ? [{ ...row, id: `${kind}/${toOwnName(row.id.slice(kind.length + 1))}` }] : [];
  });
}
