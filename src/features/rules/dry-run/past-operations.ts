/**
 * Declares the two operations that replay the stored readings of devices (the history) through a rule. `rule try
 * --from` shows which alarms the rule would have raised, and `rule fill` stores the readings that it derives, such as
 * hourly averages for the past.
 *
 * In each declaration, `wire` is the service method that does the work and `right` the required permission.
 * `handleHttp` handles an HTTP request, `relay` calls the service method for a command that uses a login, and `differs`
 * says how the HTTP endpoint differs from the commands.
 */
import { duration, fields, list } from '../../../config/kinds.ts';
import { toClusterName } from '../../../base/tenant-names.ts';
import { defineCommand } from '../../../host/commands/command.ts';
import { anyText, flag, optional, required, unchecked } from '../../../host/operations/inputs.ts';
import type { PermissionHolder } from '../../../host/operations/operation-request.ts';
import { defineOperation } from '../../../host/operations/operation.ts';
import { type TenantCall, unchanged } from '../../../host/operations/tenant-call.ts';
import type { PastRequest, PastResult } from './past-results.ts';
import { fillWire, toTimeout, tryPastWire } from './past-wires.ts';

/** Input fields of a run over the history. The node that serves the request validates them again. */
export const pastInputs = {
  text: required('YAML with the rule'),
  rule: optional('the name of the rule, if the text has several'),
  from: required('a date, or a duration before now such as 30d', unchecked<string | number>()),
  to: optional('the end, which is not included; now by default', unchecked<string | number>()),
  zone: optional('the time zone of dates that name none; UTC by default'),
  devices: optional('only these devices, as product/id', list(anyText, { min: 1, max: 1000 })),
  deadlineMs: optional('the run is cut after this time; 50s by default', duration({ max: '10m' })),
};

/** The flags that choose a part of the history. */
export const pastFlags = {
  to: flag('--to <TIME>', 'with --from: the end, which is not included; now by default'),
  zone: flag('--zone <NAME>', 'with --from: the time zone of dates that specify none; UTC by default'),
  only: flag('--only <PRODUCT/ID>', 'with --from: only this device; can be repeated', list(anyText, { max: 1000 })),
  rule: flag('--rule <NAME>', 'with --from: the rule, if the file has several'),
};

/** Adds the tenant and qualifies its scope. The serving node already uses the tenant's own names in the result. */
const ofTenant: TenantCall<PastRequest, PastResult> = {
  input: (request, tenant) => ({
    ...request,
    tenant,
    scope: (request.scope ?? ['*']).map((selector) => toClusterName(tenant, selector)),
  }),
  output: unchanged,
};

const commonDeclaration = { right: ['manage', 'rules'], input: fields(pastInputs), tenants: ofTenant } as const;

/** The operations and commands that run a rule over the history. */
export const pastOperations = [
  defineOperation({
    ...commonDeclaration,
    summary: 'run a rule over the history, compare its alarms with those of the stored rule, and send nothing',
    wire: tryPastWire,
    http: 'POST /api/rules/try-history',
    audit: false,
    handleHttp: (input, { invoke, caller }) => invoke(tryPastWire, inScope(input, caller, 'view'), toTimeout(input)),
    relay: (input, request) => request.call(inScope(input, request.caller, 'view')),
    commands: ['rule try'],
    differs: 'also needs permission to view devices',
  }),
  defineOperation({
    ...commonDeclaration,
    summary: 'run a rule over the history, and store the readings that it derives',
    wire: fillWire,
    http: 'POST /api/rules/fill',
    audit: ['rule', 'from', 'to'],
    handleHttp: (input, { invoke, caller }) => invoke(fillWire, inScope(input, caller, 'manage'), toTimeout(input)),
    relay: (input, request) => request.call(inScope(input, request.caller, 'manage')),
    commands: ['rule fill'],
    differs: 'also needs permission to manage devices',
  }),
  defineCommand({
    usage: 'rule fill <file>',
    summary: 'run a rule over the history, and store the readings that it derives',
    flags: fields({
      from: flag('--from <TIME>', 'a date, or a duration before now such as 30d', required('')),
      ...pastFlags,
    }),
    run: async (runtime, input) => (await import('../commands/run-past.ts')).runPast(runtime, fillWire, input),
  }),
];

/**
 * Checks the caller's permission for devices, and overrides any scope or tenant in the input with the caller's scope.
 */
function inScope(input: PastRequest, caller: PermissionHolder, permission: 'view' | 'manage'): PastRequest {
  caller.require(permission, 'devices');
  return { ...input, scope: caller.deviceScope, tenant: undefined };
}
