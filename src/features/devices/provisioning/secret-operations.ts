import { call } from '../../../cluster/rpc/contract.ts';
import { fields } from '../../../config/kinds.ts';
import { timeToText } from '../../../base/date-text.ts';
import { required } from '../../../host/operations/inputs.ts';
import { defineOperation } from '../../../host/operations/operation.ts';
import { readName, unchanged } from '../../../host/operations/tenant-call.ts';
import { contractOf, defineWire } from '../../../host/operations/wire.ts';
import type { DeviceRotationOptions, RotatedSecret, RotationOptions } from '../api/rotations.ts';
import { callInScope, withCallerScope, type Scoped } from '../caller-scope.ts';
import { deviceOfTenant } from '../tenant-calls.ts';
import { rotationInputs, secretName } from './rotation-fields.ts';

const service = {
  name: 'scalebus.device-secrets',
  version: '1.0.0',
  absent: {
    code: 'not-found',
    text: 'no node keeps devices: start one with --mqtt or with a listener',
  },
} as const;

type DeviceRotation = Omit<DeviceRotationOptions, 'overlap'> & { readonly device: string };
type ProductRotation = Omit<RotationOptions, 'overlap'> & { readonly product: string };

/**
 * Management operations on the secrets of devices and products. Each ties a permission (`right`) and an RPC method
 * (`wire`) to an HTTP route and a command. `withCallerScope` and `callInScope` limit a call to the devices that the
 * caller's account may use, and `tenants` translates a tenant's own names to cluster-wide ones.
 */
export const secretOperations = [
  defineOperation({
    summary: 'rotate the secret of a device; the old one stays valid for a while',
    right: ['manage', 'devices'],
    input: fields({ device: required('product/id'), name: secretName, ...rotationInputs }),
    wire: defineWire(service, 'rotate', call<Scoped<DeviceRotation>, RotatedSecret>()),
    toMethodInput: withCallerScope<DeviceRotation>,
    relay: callInScope,
    tenants: deviceOfTenant,
    http: 'POST /api/devices/rotate',
    audit: ['device', 'name'],
    recorded: { isFrequent: true },
    cli: { usage: 'device rotate <device>', lines: rotationToLines },
  }),
  defineOperation({
    summary: 'rotate the provisioning secret of a product; the old one stays valid for a while',
    right: ['manage', 'resources'],
    input: fields({ product: required('the name of the product'), ...rotationInputs }),
    wire: defineWire(service, 'rotateProduct', call<ProductRotation, RotatedSecret>()),
    tenants: { input: (input, tenant) => ({ ...input, product: readName(tenant, input.product) }), output: unchanged },
    http: 'POST /api/products/rotate',
    audit: ['product'],
    cli: { usage: 'product rotate <product>', lines: rotationToLines },
  }),
];

/** Contract of the rotation service. Every node that manages devices serves it. */
export const secretsContract = contractOf(service, secretOperations);

function rotationToLines({ secret, oldUntilMs }: RotatedSecret): readonly string[] {
  return [secret, `the old secret ends at ${timeToText(oldUntilMs)}`];
}
