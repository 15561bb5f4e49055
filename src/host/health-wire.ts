/** Descriptors ("wires") of the RPC methods that return the health findings of one node. */
import { call } from '../cluster/rpc/contract.ts';
import type { Notice, RaisedConcern } from './node-health.ts';
import { defineWire, idempotent } from './operations/wire.ts';

/** Returns the warnings of a node, even without a registry. */
export const warningsWire = defineWire(
  { name: 'scalebus.operations', version: '1.0.0' },
  'concerns',
  call<void, readonly RaisedConcern[]>(idempotent),
);

/**
 * Returns the notices of a node: things that will fail unless a person acts, such as a certificate that expires soon.
 */
export const noticesWire = defineWire(warningsWire.service, 'notices', call<void, readonly Notice[]>(idempotent));
