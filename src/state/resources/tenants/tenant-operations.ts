/**
 * Declares the `scalebus tenant` commands for the lifecycle of a tenant, and their HTTP routes. In each operation,
 * `wire` describes the RPC method that does the work on a node, `right` is the required permission, and `audit` lists
 * the input fields that the audit log records.
 */
import { fields } from '../../../config/kinds.ts';
import { readField } from '../../../base/errors.ts';
import { defineGroup, type GuestCommandRuntime } from '../../../host/commands/command.ts';
import { flag, required, toggle } from '../../../host/operations/inputs.ts';
import { defineOperation } from '../../../host/operations/operation.ts';
import { showCommit, waitFlag } from '../commands/show-commit.ts';
import { type TenantReport, tenantWires as wires } from './tenant-wires.ts';

const name = required('the name of the tenant');
const yes = flag('--yes', 'delete everything permanently; without this, nothing is changed', toggle);
const view = { right: ['view', 'resources'] } as const;
const change = { right: ['manage', 'resources'], audit: ['name'] } as const;
const pollIntervalMs = 1000;

/** Operations with which the operator manages tenants. None of them is available to a tenant's login. */
export const tenantOperations = [
  defineGroup('tenant', 'show tenants and their usage, and suspend or remove them'),
  defineOperation({
    ...view,
    summary: 'list the tenants and their states',
    wire: wires.list,
    http: 'GET /api/tenants',
    cli: { usage: 'tenant ls', lines: (row) => `${row.name.padEnd(24)}  ${row.state}`, empty: 'there are no tenants' },
  }),
  defineOperation({
    ...view,
    summary: 'count everything that a tenant owns, even if the tenant was deleted',
    input: fields({ name }),
    wire: wires.info,
    http: 'GET /api/tenants/info',
    cli: { usage: 'tenant info <name>', lines: reportToLines },
  }),
  defineOperation({
    ...change,
    summary: 'end the connections of a tenant, refuse its logins and pause its rules; its data stays',
    input: fields({ name }),
    wire: wires.suspend,
    http: 'POST /api/tenants/suspend',
    cli: {
      usage: 'tenant suspend <name>',
      flags: fields({ wait: waitFlag }),
      send: (input) => ({ name: input.name }),
      show: showCommit,
    },
  }),
  defineOperation({
    ...change,
    summary: 'resume a suspended tenant',
    input: fields({ name }),
    wire: wires.resume,
    http: 'POST /api/tenants/resume',
    cli: {
      usage: 'tenant resume <name>',
      flags: fields({ wait: waitFlag }),
      send: (input) => ({ name: input.name }),
      show: showCommit,
    },
  }),
  defineOperation({
    ...change,
    summary: 'allow a deleted tenant to be applied again, with its remaining data',
    input: fields({ name }),
    wire: wires.restore,
    http: 'POST /api/tenants/restore',
    cli: {
      usage: 'tenant restore <name>',
      show: (runtime, report) => {
        runtime.print(report, reportToLines(report));
        if (report.state === 'deleted') runtime.hint('apply its documents now, and it gets this data');
      },
    },
  }),
  defineOperation({
    ...change,
    summary: 'show everything that a tenant owns; if confirmed, start removing it permanently',
    input: fields({ name, yes }),
    wire: wires.remove,
    // Only the value `true` confirms the removal, because the audit log records any other value as unconfirmed.
    relay: (request, { call }) => call({ name: request.name, yes: readField(request, 'yes') === true }),
    http: 'POST /api/tenants/remove',
    audit: ['name', ['yes', '(confirmed)', '(only asked)']],
    cli: {
      usage: 'tenant remove <name>',
      flags: fields({ yes, wait: flag('--wait', 'wait until all is removed, however long a node is down', toggle) }),
      send: (input) => ({ name: input.name, yes: input.yes }),
      show: showRemoval,
    },
  }),
];

/**
 * Formats a report: the tenant's item counts by type (`has`), and the reasons why they may be incomplete (`obstacles`).
 */
function reportToLines({ name: tenant, state, has, obstacles }: TenantReport): readonly string[] {
  return [
    `tenant ${tenant}: ${state}`,
    ...Object.entries(has).map(([what, count]) => `${String(count).padStart(9)}  ${what}`),
    ...obstacles,
  ];
}

async function showRemoval(
  runtime: GuestCommandRuntime,
  firstReport: TenantReport,
  input: { readonly yes: boolean; readonly wait: boolean },
): Promise<void> {
  runtime.print(firstReport, reportToLines(firstReport));
  if (!input.yes) {
    runtime.hint(
      `the removal deletes its usage too, so fetch that first: scalebus tenant usage ${firstReport.name} --csv`,
    );
    runtime.hint('nothing was changed; add --yes to delete all this for good');
    return;
  }
  if (!input.wait) {
    runtime.hint(`the nodes remove it now; see scalebus tenant info ${firstReport.name}`);
    return;
  }
  const shown = new Set(firstReport.obstacles);
  let report = firstReport;
  while (report.state === 'removing') {
    for (const obstacle of report.obstacles) if (!shown.has(obstacle)) runtime.hint(obstacle);
    for (const obstacle of report.obstacles) shown.add(obstacle);
    await runtime.pause(pollIntervalMs);
    report = await runtime.call(wires.info, { name: firstReport.name });
  }
  runtime.print(report, reportToLines(report));
}
