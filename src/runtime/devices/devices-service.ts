import type { CallContext, ServiceHandlers } from '../../cluster/rpc/service-types.js';
import { ClusterError } from '../../core/errors.js';
import { matches } from '../../device/directory/device-info.js';
import { checkFilter } from '../../device/directory/device-lists.js';
import type { NodeDevices } from '../../device/directory/node-devices.js';
import type { Access } from '../../spi/access.js';
import type { AboutDevice, DevicesMethods, Scoped } from './devices-contract.js';

/** Serves `node.devices`. An account sees and commands only the devices of its right `devices`, and changes nothing. */
export function devicesHandlers(devices: NodeDevices, access: Access): ServiceHandlers<DevicesMethods> {
  const scopeOf = (scope: Scoped['scope'], { caller }: CallContext): Scoped => ({
    scope: access.accounts.has(caller) ? access.rightsOf(caller).devices : scope,
  });
  const toUse = async ({ device, scope }: AboutDevice, context: CallContext): Promise<string> => {
    const filter = scopeOf(scope, context);
    checkFilter(filter);
    if (filter.scope === undefined || matches(filter, await devices.get(device))) return device;
    throw new ClusterError('unauthorized', `the account may not use device ${device}: add it to devices in its role`);
  };
  const toChange = (input: AboutDevice, context: CallContext): Promise<string> => {
    if (!access.accounts.has(context.caller)) return toUse(input, context);
    throw new ClusterError('unauthorized', `account ${context.caller} may not change the device directory`);
  };
  return {
    list: (query, context) => devices.list({ ...query, ...scopeOf(query?.scope, context) }),
    count: (filter, context) => devices.count({ ...filter, ...scopeOf(filter?.scope, context) }),
    watch: (filter, context) =>
      devices.watch({ ...filter, ...scopeOf(filter?.scope, context), signal: context.signal }),
    get: async (input, context) => devices.get(await toUse(input, context)),
    read: async (input, context) => devices.read(await toUse(input, context)),
    log: async (input, context) => devices.log(await toUse(input, context)),
    history: async ({ device, scope, ...options }, context) =>
      devices.history(await toUse({ device, scope }, context), options),
    command: async ({ device, scope, name, input, ...options }, context) =>
      devices.command(await toUse({ device, scope }, context), name, input, { ...options, signal: context.signal }),
    commandAll: ({ filter, scope, name, input, ...options }, context) => {
      checkFilter(filter);
      return devices.commandAll({ ...filter, ...scopeOf(scope, context) }, name, input, {
        ...options,
        signal: context.signal,
      });
    },
    result: async (input, context) => devices.result(await toUse(input, context), input.id, { signal: context.signal }),
    put: async (input, context) => devices.put(await toChange(input, context), input.entry),
    remove: async (input, context) => devices.remove(await toChange(input, context)),
    kick: async (input, context) => devices.kick(await toChange(input, context)),
  };
}
