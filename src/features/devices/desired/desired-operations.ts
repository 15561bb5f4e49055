import { call } from '../../../cluster/rpc/contract.ts';
import { choice, duration, fields, number } from '../../../config/kinds.ts';
import { ClusterError, readField } from '../../../base/errors.ts';
import { withoutUndefined } from '../../../base/option-checks.ts';
import { toOwnName } from '../../../base/tenant-names.ts';
import { defineCommand } from '../../../host/commands/command.ts';
import { flag, optional, required, unchecked } from '../../../host/operations/inputs.ts';
import { defineOperation } from '../../../host/operations/operation.ts';
import { readName, unchanged } from '../../../host/operations/tenant-call.ts';
import { defineWire, idempotent } from '../../../host/operations/wire.ts';
import type { WantedValues, WantOptions } from '../api.ts';
import { callInScope, withCallerScope, type Scoped } from '../caller-scope.ts';
import { desiredValuesToLine } from '../commands/device-lines.ts';
import { count, service } from '../operation-inputs.ts';
import { toClusterScope } from '../tenant-calls.ts';

type SetInput = WantOptions & { readonly target: string; readonly values: Readonly<Record<string, unknown>> };
/** Input of the list operation. `tenant` selects whose products and labels are listed. */
type ListInput = Scoped<{ readonly target?: string; readonly tenant?: string }>;

const setWire = defineWire(service, 'want', call<Scoped<SetInput>, WantedValues>(idempotent));
const removeWire = defineWire(service, 'unwant', call<Scoped<{ readonly target: string }>, boolean>());
const listWire = defineWire(service, 'wanted', call<ListInput | undefined, readonly WantedValues[]>(idempotent));

const targetHelp = 'product/id, product/* or label=value';
const syncOptions = {
  tolerance: flag('--tolerance <NUMBER>', 'a reported number may differ by this much', number({ min: 0 })),
  confirm: flag(
    '--confirm <BY>',
    'delivery: for devices that never report these values',
    choice(['report', 'delivery']),
  ),
};

/**
 * The CLI commands, HTTP routes and RPC methods that set, remove and list desired values, which the cluster writes to
 * devices until they report them. A target is a device, a product or a label.
 *
 * Each operation is served by an RPC method (`wire`). The caller's account may be limited to some devices, so its
 * selectors are added to the input as `scope`: by `toMethodInput` for an HTTP request, and by `relay` for the RPC call
 * of an outside client.
 */
export const desiredOperations = [
  defineOperation({
    right: ['manage', 'devices'],
    summary: 'set the values that a device, a product or the devices with a label should have',
    input: fields({
      target: required(targetHelp),
      values: required('properties with their values; null removes one', unchecked<SetInput['values']>()),
      ...syncOptions,
    }),
    wire: setWire,
    toMethodInput: withCallerScope<SetInput>,
    relay: callInScope,
    // For a caller that is a tenant, add the tenant's prefix to the names in the input, and remove it from the result.
    tenants: { input: toClusterTarget, output: toTenantValues },
    http: 'POST /api/devices/want',
    recorded: { isFrequent: true },
    audit: ['target'],
    commands: ['device want'],
  }),
  defineCommand({
    usage: 'device want <target> <values>',
    summary: "set the values that product/id, 'product/*' or label=value should have",
    flags: fields({
      ...syncOptions,
      waitMs: flag('--wait <DURATION>', 'show progress until no device is pending, at most this long', duration()),
    }),
    run: async (work, { target, values, waitMs, ...wantOptions }) => {
      const { toValues, awaitSync, unlistedToLine } = await import('./await-sync.ts');
      const desired = await work.call(setWire, {
        target,
        values: toValues(work.toValue(values)),
        ...withoutUndefined(wantOptions),
      });
      work.print(desired, desiredValuesToLine(desired));
      for (const property of desired.unlisted ?? []) work.terminal.note(unlistedToLine(property));
      if (waitMs !== undefined) await awaitSync(work, desired.target, waitMs, (filter) => work.call(count, filter));
    },
  }),
  defineOperation({
    right: ['manage', 'devices'],
    summary: 'remove all desired values of a device, a product or a label',
    input: fields({ target: required(targetHelp) }),
    wire: removeWire,
    toMethodInput: withCallerScope<{ target: string }>,
    relay: callInScope,
    tenants: { input: toClusterTarget, output: unchanged },
    http: 'POST /api/devices/unwant',
    recorded: { isFrequent: true },
    audit: ['target'],
    cli: {
      usage: 'device unwant <target>',
      show: ({ print }, hadValues, { target }) => {
        if (!hadValues) {
          throw new ClusterError('not-found', `${target} has no desired values; see scalebus device wanted`);
        }
        print({ target, removed: true }, `removed the desired values of ${target}`);
      },
    },
  }),
  defineOperation({
    right: ['view', 'devices'],
    summary: 'list the desired values of products and labels, or of one target',
    input: fields({ target: optional(targetHelp) }),
    wire: listWire,
    toMethodInput: withCallerScope<{ target?: string }>,
    relay: callInScope,
    tenants: { input: toClusterListInput, output: (rows) => rows.map(toTenantValues) },
    http: 'GET /api/devices/wanted',
    cli: {
      usage: 'device wanted [target]',
      empty: 'there are no desired values here; set some with scalebus device want',
      lines: desiredValuesToLine,
    },
  }),
];

function toClusterTarget<Input extends Scoped<{ readonly target: string }>>(input: Input, tenant: string): Input {
  return { ...input, target: readName(tenant, input.target), scope: toClusterScope(input, tenant) };
}

function toClusterListInput(input: ListInput | undefined, tenant: string): ListInput {
  const target = readField(input, 'target');
  const scope = toClusterScope(input ?? {}, tenant);
  return { tenant, scope, ...(target !== undefined && { target: readName(tenant, target) }) };
}

function toTenantValues(desired: WantedValues): WantedValues {
  return { ...desired, target: toOwnName(desired.target) };
}
