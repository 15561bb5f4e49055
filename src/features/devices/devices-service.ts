import { userHeader } from '../../cluster/access/system-names.ts';
import { isLabelSelector } from '../../cluster/access/scope.ts';
import type { CallContext, ServiceHandlers } from '../../cluster/rpc/service-types.ts';
import { ClusterError } from '../../base/errors.ts';
import { findTenant, toClusterName } from '../../base/tenant-names.ts';
import type { Devices } from './api.ts';
import type { Products } from './api/node-products.ts';
import type { Scoped } from './caller-scope.ts';
import { commandedBy, type OptionsWithIssuer } from './directory/cluster-commands.ts';
import { matches } from './directory/device-info.ts';
import { checkFilter } from './directory/device-lists.ts';
import type { NodeDevices } from './directory/node-devices.ts';
import type { NodeListeners } from './fleet-operations.ts';
import type { DeviceInput, devicesContract } from './operations.ts';

/**
 * Serves `node.devices` over RPC, for the command line, the HTTP API and other nodes. A call on behalf of an account
 * has a `scope`: the selectors of its `devices` permission, such as `boiler/*` or `site=north`. Such a call reaches
 * only the devices that match, and a call without a scope reaches all.
 */
export function devicesHandlers(
  devices: NodeDevices,
  products: Products,
  remove: Devices['remove'],
  listeners: () => NodeListeners,
): ServiceHandlers<typeof devicesContract.methods> {
  const authorizeDevice = async ({ device, scope }: DeviceInput): Promise<string> => {
    checkFilter({ scope });
    if (scope === undefined || matches({ scope }, await devices.get(device))) return device;
    throw new ClusterError('unauthorized', `the account may not use device ${device}: add it to devices in its role`);
  };
  const authorizeTarget = async ({ target, scope }: Scoped<{ readonly target: string }>): Promise<string> => {
    checkFilter({ scope });
    // A target that is neither a label nor `product/*` is a single device.
    if (typeof target !== 'string' || !(isLabelSelector(target) || /^[^/]*\/\*$/.test(target))) {
      return authorizeDevice({ device: target, scope });
    }
    if (covers(scope, target)) return target;
    throw new ClusterError('unauthorized', `the account may not use all of ${target}: add it to devices in its role`);
  };
  return {
    want: async ({ target, scope, values, ...options }) =>
      devices.want(await authorizeTarget({ target, scope }), values, options),
    unwant: async (input) => devices.unwant(await authorizeTarget(input)),
    wanted: async ({ target, scope, tenant } = {}) => {
      if (target !== undefined) return devices.wanted(await authorizeTarget({ target, scope }));
      return (await devices.wanted(undefined, tenant)).filter((one) => covers(scope, one.target));
    },
    list: (query) => devices.list({ ...query }),
    count: (filter) => devices.count({ ...filter }),
    watch: (filter, { signal }) => devices.watch({ ...filter, signal }),
    get: async (input) => devices.get(await authorizeDevice(input)),
    read: async (input) =>
      input.withOrders === true
        ? devices.readOrdered(await authorizeDevice(input))
        : devices.read(await authorizeDevice(input)),
    log: async (input) => devices.log(await authorizeDevice(input)),
    history: async ({ device, scope, ...options }) =>
      devices.history(await authorizeDevice({ device, scope }), options),
    command: async ({ device, scope, name, input, ...options }, call) =>
      devices.command(await authorizeDevice({ device, scope }), name, input, withCaller(options, call)),
    commandAll: ({ filter, scope, name, input, ...options }, call) => {
      checkFilter(filter);
      return devices.commandAll({ ...filter, scope }, name, input, withCaller(options, call));
    },
    result: async (input, { signal }) => devices.result(await authorizeDevice(input), input.id, { signal }),
    cancel: async (input) => devices.cancel(await authorizeDevice(input), input.id),
    put: async (input) => devices.put(await authorizeDevice(input), input.entry),
    tryPut: async (input) => devices.tryPut(await authorizeDevice(input), input.entry),
    remove: async (input) => remove(await authorizeDevice(input), { history: input.history ?? false }),
    kick: async (input) => devices.kick(await authorizeDevice(input)),
    listeners,
    products: () =>
      products
        .all()
        .map(({ model }) => model)
        .toSorted((left, right) => left.name.localeCompare(right.name)),
  };
}

/** Whether a scope includes every device that a product or label target can ever match. */
function covers(scope: readonly string[] | undefined, target: string): boolean {
  const allOfTenant = toClusterName(findTenant(target), '*');
  return scope?.some((selector) => selector === '*' || selector === allOfTenant || selector === target) ?? true;
}

/** Adds the calling account, which travels in a header, and the signal to the options of a command. */
function withCaller(options: OptionsWithIssuer, { signal, headers }: CallContext): OptionsWithIssuer {
  return { ...options, signal, [commandedBy]: headers[userHeader] };
}
