/**
 * Builds the results of `scalebus tenant usage`, `quotas` and `audit`. Each node knows only its own figures. So a
 * `report…` function calls all nodes and merges their responses, and a `read…Here` function serves such a call.
 */
import { quotaNames } from '../../../cluster/access/machine/quotas.ts';
import { toTenantPayer } from '../../../cluster/access/tenant.ts';
import { heldKinds, toQuotaName } from '../../../cluster/access/usage.ts';
import { textToTime } from '../../../base/date-text.ts';
import { ClusterError } from '../../../base/errors.ts';
import { checkInteger, optionError } from '../../../base/option-checks.ts';
import type { FeatureHost } from '../../../host/feature.ts';
import { usageOf } from '../../../host/node-usage.ts';
import type { MissingNode } from '../../../host/operations/call-nodes.ts';
import { countRows } from '../../../host/operations/paging.ts';
import { type QuotaUse, tenantQuotas } from '../../../host/tenant-part.ts';
import { callTenantNodes, handedOverValue, tenantNodesPath, type TenantResponses } from './search-cluster.ts';
import { registry } from '../../registry/feature.ts';
import { checkName, createUnknownTenantError } from './tenant-phases.ts';
import {
  type AuditReport,
  type AuditRequest,
  type QuotaReport,
  tenantWires,
  type UsageReport,
  type UsageRequest,
} from './tenant-wires.ts';
import { mergeRows, toDay, type UsageRow } from './usage-days.ts';
import { ledgerOf } from './usage-ledger.ts';

/** Timeout of the calls to other nodes. It is short, because a user waits for the report. */
const callTimeoutMs = 5000;
const defaultDays = 31;
/** Maximum number of rows in the response of one node. More would block its event loop. */
const usageRowsMax = 40_000;

/**
 * Returns the usage of one tenant or of all, summed over the nodes. `lost` names the nodes that an operator has
 * declared permanently gone, and whose counts are therefore missing for good.
 */
export async function reportUsage(host: FeatureHost, request: UsageRequest): Promise<UsageReport> {
  const { name } = request;
  if (name !== undefined) checkName(name);
  const to = request.to ?? toDay(host.parts.clock.wallMs());
  const from = request.from ?? toDay(readDay('to', to), defaultDays - 1);
  if (readDay('from', from) > readDay('to', to)) throw optionError('from', `give a day up to ${to}`, from);
  const responses = await callTenantNodes(host, tenantWires.usageHere, { ...request, from, to }, callTimeoutMs);
  if (responses.answers.some(({ answer }) => answer.length > usageRowsMax)) {
    throw new ClusterError('too-large', `there are more than ${usageRowsMax} rows: give a tenant, or fewer days`);
  }
  const rows = mergeRows(responses.answers.flatMap(({ answer }) => answer));
  const isKnown = name === undefined || host.parts.access.findTenant(name) !== undefined;
  const { entries } = await host.api(registry).list(tenantNodesPath);
  const hasUsage = (node: string): boolean =>
    !entries.some(({ path, value }) => path === `${tenantNodesPath}/${node}` && value === handedOverValue);
  const missing = listMissing({ ...responses, away: responses.away.filter(hasUsage) });
  // A mistyped name must fail, instead of looking like a tenant without usage.
  if (!isKnown && rows.length + missing.length === 0) throw createUnknownTenantError(name);
  return { from, to, rows, missing, lost: responses.lost.filter(hasUsage) };
}

/**
 * Returns the usage that this node has counted. The result has up to `usageRowsMax` + 1 rows, so that the caller can
 * detect an overflow.
 */
export function readUsageHere(host: FeatureHost, { name, from = '', to = '' }: UsageRequest): readonly UsageRow[] {
  const rows = ledgerOf(host).read(name);
  return rows.filter(({ day }) => day >= from && day <= to).slice(0, usageRowsMax + 1);
}

/** Returns the quotas of a tenant, and its current use of each. */
export async function reportQuotas(host: FeatureHost, name: string | undefined): Promise<QuotaReport> {
  checkName(name);
  const tenant = host.parts.access.findTenant(name);
  if (tenant === undefined) throw createUnknownTenantError(name);
  const responses = await callTenantNodes(host, tenantWires.quotasHere, { name }, callTimeoutMs);
  const { quotas = {}, streamBytesMax, ruleBytesMax } = tenant;
  const limits: Readonly<Record<string, number | undefined>> = { ...quotas, streamBytesMax, ruleBytesMax };
  // These quotas apply to each node separately, so report the node with the highest use.
  const nodeQuotas = Object.entries(limits).flatMap(([field, limit]): QuotaUse[] => {
    if (limit === undefined) return [];
    const uses = responses.answers.flatMap(({ node, answer: { [field]: used } }) =>
      used === undefined ? [] : { used, node },
    );
    const [highest] = uses.toSorted((left, right) => right.used - left.used);
    return [{ quota: toQuotaName(field), unit: field.endsWith('BytesMax') ? 'bytes' : 'count', limit, ...highest }];
  });
  // Other features contribute the quotas that apply to the cluster as a whole.
  const clusterQuotas = await Promise.all((await host.loadExtensions(tenantQuotas)).map((find) => find(tenant)));
  return {
    rows: [...nodeQuotas, ...clusterQuotas.filter((one) => one !== undefined)],
    missing: listMissing(responses),
  };
}

/** Returns a tenant's current use of its quotas on this node, keyed by the quota's field name. */
export function readQuotasHere(host: FeatureHost, name: string): Readonly<Record<string, number>> {
  // `owner` is the key under which the tenant's usage is counted. `heldKinds` are the things that it holds at a given
  // moment, as opposed to rates.
  const { owner } = toTenantPayer({ name }, undefined);
  return Object.fromEntries(heldKinds.map((kind) => [quotaNames[kind], usageOf(host).countHeld(owner, kind)]));
}

/** Returns the newest audit entries of a tenant's logins, as the tenant sees them. */
export async function reportAudit(host: FeatureHost, { name, search = '', limit }: AuditRequest): Promise<AuditReport> {
  checkName(name);
  if (typeof search !== 'string') throw optionError('search', 'give a string', search);
  if (limit !== undefined) checkInteger('limit', limit, 0, Number.MAX_SAFE_INTEGER);
  const rowLimit = countRows(limit);
  const responses = await callTenantNodes(
    host,
    tenantWires.auditHere,
    { name, search, limit: rowLimit + 1 },
    callTimeoutMs,
  );
  const rows = responses.answers.flatMap(({ answer }) => answer).toSorted((left, right) => right.atMs - left.atMs);
  return { rows: rows.slice(0, rowLimit), hasMore: rows.length > rowLimit, missing: listMissing(responses) };
}

/**
 * Lists the nodes that did not contribute to a report: offline ones (`away`), and those whose call failed (`missing`).
 * The original error messages are omitted, because tenants read this list and an error may contain an address.
 */
function listMissing({ away, missing }: TenantResponses<unknown>): readonly MissingNode[] {
  return [
    ...away.map((node) => ({ node, error: 'it is away' })),
    ...missing.map(({ node }) => ({ node, error: 'it does not answer' })),
  ];
}

/** Parses a day such as `2026-01-31`, and returns the time of its start in UTC. */
function readDay(option: string, value: unknown): number {
  const timeMs = typeof value === 'string' ? textToTime(value) : undefined;
  if (timeMs !== undefined && toDay(timeMs) === value) return timeMs;
  throw optionError(option, 'give a day such as 2026-01-31', value);
}
