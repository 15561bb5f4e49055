import {
  call,
  defineService,
  type MethodDefinition,
  type ServiceContract,
  stream,
} from '../../cluster/rpc/contract.js';
import type {
  DeviceCommandOptions,
  DeviceCommandOutcome,
  DeviceCommandResult,
  DeviceEntry,
  DeviceFilter,
  DeviceHistoryOptions,
  DeviceInfo,
  DeviceLogEntry,
  DevicePage,
  DevicePoint,
  DeviceQuery,
  DeviceState,
  DeviceStatus,
  DeviceValues,
} from './api.js';

/** A caller that acts for a user limits the call to the user's devices, as in the right `devices`. */
export interface Scoped {
  readonly scope?: readonly string[] | undefined;
}

/** A call about one device. */
export interface AboutDevice extends Scoped {
  readonly device: string;
}

interface Command extends Omit<DeviceCommandOptions, 'signal'> {
  readonly name: string;
  readonly input?: unknown;
}

/** `node.devices` for the command line and the console. */
export type DevicesMethods = {
  readonly list: MethodDefinition<'call', (DeviceQuery & Scoped) | undefined, DevicePage>;
  readonly count: MethodDefinition<'call', (DeviceFilter & Scoped) | undefined, Record<DeviceState, number>>;
  readonly watch: MethodDefinition<'stream', (DeviceFilter & Scoped) | undefined, DeviceStatus>;
  readonly get: MethodDefinition<'call', AboutDevice, DeviceInfo>;
  readonly read: MethodDefinition<'call', AboutDevice, DeviceValues>;
  readonly log: MethodDefinition<'call', AboutDevice, readonly DeviceLogEntry[]>;
  readonly history: MethodDefinition<'call', AboutDevice & DeviceHistoryOptions, readonly DevicePoint[]>;
  readonly command: MethodDefinition<'call', AboutDevice & Command, DeviceCommandResult>;
  readonly commandAll: MethodDefinition<
    'stream',
    Scoped & Command & { readonly filter: DeviceFilter },
    DeviceCommandOutcome & { readonly device: string }
  >;
  readonly result: MethodDefinition<'call', AboutDevice & { readonly id: string }, DeviceCommandResult>;
  readonly put: MethodDefinition<
    'call',
    AboutDevice & { readonly entry?: DeviceEntry },
    'added' | 'changed' | 'unchanged'
  >;
  readonly remove: MethodDefinition<'call', AboutDevice, boolean>;
  readonly kick: MethodDefinition<'call', AboutDevice, boolean>;
};

const idempotent = { idempotent: true } as const;

const methods: DevicesMethods = {
  list: call(idempotent),
  count: call(idempotent),
  watch: stream(),
  get: call(idempotent),
  read: call(idempotent),
  log: call(idempotent),
  history: call(idempotent),
  command: call(),
  commandAll: stream(),
  result: call(idempotent),
  put: call(idempotent),
  remove: call(),
  kick: call(),
};

/** The built-in service of every node that has a gateway or uses `node.devices`. */
export const devicesContract: ServiceContract<DevicesMethods> = defineService('scalebus.devices', {
  version: '1.0.0',
  methods,
});
