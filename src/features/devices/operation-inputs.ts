/**
 * The service name, input fields and command-line flags that several device operations share. An operation is one
 * definition from which a command, an HTTP route and an RPC method are built.
 */
import { call } from '../../cluster/rpc/contract.ts';
import { choice, data, duration } from '../../config/kinds.ts';
import { anyText, flag, names, optional, pairs, required, unchecked } from '../../host/operations/inputs.ts';
import { defineWire, idempotent } from '../../host/operations/wire.ts';
import type { DeviceFilter, DeviceState } from './api.ts';
import type { Scoped } from './caller-scope.ts';

/** The service that has the methods of the operations. */
export const service = {
  name: 'scalebus.devices',
  version: '1.0.0',
  absent: { code: 'not-found', text: 'no node keeps devices: start one with --mqtt or with a listener' },
} as const;

/** The method that counts devices. */
export const count = defineWire(
  service,
  'count',
  call<Scoped<DeviceFilter> | undefined, Record<DeviceState, number>>(idempotent),
);

/** The flag that chooses devices by their desired state. */
export const desiredStateFlag = flag(
  '--wanted <STATE>',
  'only devices in this sync state',
  choice(['in-sync', 'pending', 'refused']),
);

/** The flag that chooses devices by their state. */
export const stateFlag = flag(
  '--state <STATE>',
  'only devices in this state; disconnected also finds those that lost their power',
  choice(['online', 'offline', 'silent', 'unknown', 'disconnected', 'refused']),
);

/** The device state as an operation input. The directory validates it. */
export const anyState = optional(
  'online, offline, silent, unknown, disconnected (offline, or silent without a connection), or refused (in the last hour)',
  unchecked<DeviceState | 'disconnected' | 'refused'>(anyText),
);

/** The flag that chooses a product. */
export const product = flag('--product <NAME>', 'only devices of this product');

/** The flag that chooses devices by their labels. */
export const labels = flag('--label <NAME=VALUE>', 'only devices with this label; can be repeated', pairs('label'));

/** The inputs that choose devices. */
export const filter = {
  product,
  parent: optional('only devices behind this one'),
  label: optional('each as name=value', names),
  wanted: desiredStateFlag,
};

/** The inputs of a command. */
export const commandFields = {
  name: required('the command'),
  input: optional('its input', data()),
  timeoutMs: optional('longest wait for the device, such as 30s', duration({ min: 0 })),
  wait: optional('replied or sent', unchecked<'replied' | 'sent'>(anyText)),
  ifOffline: optional('fail or keep', unchecked<'fail' | 'keep'>(anyText)),
  keepMs: optional('how long a command is kept, such as 1h', duration({ min: 0 })),
};
