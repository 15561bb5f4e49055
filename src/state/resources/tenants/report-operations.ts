/**
 * Declares `scalebus tenant usage`, `quotas` and `audit`, and their HTTP routes. In each operation, `wire` describes
 * the RPC method that does the work on a node, and `right` is the required permission. Operations with the permission
 * `members` are internal: the node that serves a report calls them to collect the figures of the other nodes.
 */
import { fields } from '../../../config/kinds.ts';
import { sizeToText } from '../../../config/units.ts';
import { timeToText } from '../../../base/date-text.ts';
import { ClusterError } from '../../../base/errors.ts';
import { escapeControls } from '../../../base/log-text.ts';
import type { GuestCommandRuntime } from '../../../host/commands/command.ts';
import type { MissingNode } from '../../../host/operations/call-nodes.ts';
import { flag, optional, toggle, nonNegativeInteger } from '../../../host/operations/inputs.ts';
import { defineOperation } from '../../../host/operations/operation.ts';
import { notForTenants, unchanged } from '../../../host/operations/tenant-call.ts';
import type { QuotaUse } from '../../../host/tenant-part.ts';
import { type TenantRequest, tenantWires as wires, type UsageReport } from './tenant-wires.ts';
import { usageToCells } from './usage-days.ts';

const name = optional('the name of the tenant; the login of a tenant needs none');
const from = flag('--from <DAY>', 'the first day in UTC, such as 2026-01-01; 30 days before the last one by default');
const to = flag('--to <DAY>', 'the last day; today by default');
const search = flag('--search <TEXT>', 'a part of user, action, subject or result');
const limit = flag('--limit <N>', 'maximum number of entries, up to 500; 100 by default', nonNegativeInteger);
/**
 * How a request from a tenant's login is handled. The input is restricted to its own `name`, so the output needs no
 * filtering.
 */
const tenants = { input: restrictToTenant, output: unchanged } as const;

/**
 * Operations that report usage, quotas and audit entries. The operator can query any tenant, and a tenant only itself.
 */
export const reportOperations = [
  defineOperation({
    summary: 'show the messages, bytes, connections, devices and storage of each day, for one tenant or for all',
    right: ['view', 'resources'],
    input: fields({ name, from, to }),
    wire: wires.usage,
    tenants,
    hasStrictQuery: true,
    http: 'GET /api/tenants/usage',
    cli: {
      usage: 'tenant usage [name]',
      flags: fields({ from, to, csv: flag('--csv', 'print CSV', toggle) }),
      send: (input) => ({ name: input.name, from: input.from, to: input.to }),
      show: showUsage,
    },
  }),
  defineOperation({
    summary: 'show the quotas of a tenant, and how much of each it uses',
    right: ['view', 'resources'],
    input: fields({ name }),
    wire: wires.quotas,
    tenants,
    http: 'GET /api/tenants/quotas',
    cli: {
      usage: 'tenant quotas [name]',
      show: (runtime, report) => {
        runtime.print(report, report.rows.map(quotaToLine));
        if (report.missing.length > 0) runtime.hint(missingToText(report.missing));
      },
    },
  }),
  defineOperation({
    summary: 'list the newest changes and logins of the accounts and devices of a tenant',
    right: ['view', 'audit'],
    input: fields({ name, search, limit }),
    wire: wires.audit,
    tenants,
    http: 'GET /api/tenants/audit',
    cli: {
      usage: 'tenant audit [name]',
      show: (runtime, report) => {
        const lines = report.rows.map((one) =>
          [timeToText(one.atMs), one.user, one.from, one.action, one.result, one.subject].join('  '),
        );
        runtime.print(report, lines.map(escapeControls));
        if (report.hasMore) runtime.hint('there are older entries: use --search or --limit');
        if (report.missing.length > 0) runtime.hint(missingToText(report.missing));
      },
    },
  }),
  defineOperation({
    summary: 'tell another node the usage that this one has counted',
    right: 'members',
    wire: wires.usageHere,
  }),
  defineOperation({
    summary: 'take over the usage that a drained node has counted',
    right: 'members',
    wire: wires.takeUsage,
    audit: false,
  }),
  defineOperation({
    summary: 'tell another node what a tenant holds on this one',
    right: 'members',
    wire: wires.quotasHere,
  }),
  defineOperation({
    summary: 'tell another node the audit entries of a tenant',
    right: 'members',
    wire: wires.auditHere,
  }),
];

function restrictToTenant<Input extends TenantRequest>(input: Input, tenant: string): Input {
  if (input.name !== undefined && input.name !== tenant) throw notForTenants();
  return { ...input, name: tenant };
}

/**
 * Prints the usage. If a node did not respond, throws after printing, so that a script does not bill from incomplete
 * rows.
 */
function showUsage(runtime: GuestCommandRuntime, report: UsageReport, { csv }: { readonly csv: boolean }): void {
  const cells = usageToCells(report.rows);
  runtime.print(report, csv ? cells.map((row) => row.join(',')) : alignCells(cells));
  // `lost` nodes were declared permanently gone by an operator, whereas `missing` ones only failed to respond.
  if (report.lost.length > 0) {
    runtime.terminal.note(`the usage that lost nodes had counted is gone: ${report.lost.join(', ')}`);
  }
  if (report.missing.length > 0) throw new ClusterError('unavailable', missingToText(report.missing));
}

/** Pads the cells to columns. The first two, tenant and day, are aligned left, and the numbers right. */
function alignCells(cells: readonly (readonly string[])[]): readonly string[] {
  const widths: number[] = [];
  for (const row of cells) for (const [at, cell] of row.entries()) widths[at] = Math.max(widths[at] ?? 0, cell.length);
  const pad = (cell: string, at: number): string =>
    at < 2 ? cell.padEnd(widths[at] ?? 0) : cell.padStart(widths[at] ?? 0);
  return cells.map((row) => row.map(pad).join('  '));
}

function quotaToLine({ quota, unit, limit: max, used, node }: QuotaUse): string {
  // `sizeToText` gives small sizes no unit, so add one.
  const toText = unit === 'bytes' ? (bytes: number): string => sizeToText(bytes).replace(/\d$/, '$& bytes') : String;
  const use = used === undefined ? '' : `${toText(used)} of `;
  return `${quota.padEnd(22)}${use}${toText(max)}${node === undefined ? '' : ` on node ${node}`}`;
}

function missingToText(missing: readonly MissingNode[]): string {
  return `the answer lacks the part of these nodes: ${missing.map(({ node, error }) => `${node} (${error})`).join(', ')}`;
}
