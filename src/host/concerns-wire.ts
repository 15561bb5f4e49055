import { call } from '../cluster/rpc/contract.js';
import type { RaisedConcern } from './concerns.js';
import { defineWire, idempotent } from './operations/wire.js';

/** Gives the warnings of a node, also without a registry. Earlier releases lack it. */
export const concernsWire = defineWire(
  { name: 'scalebus.operations', version: '1.0.0' },
  'concerns',
  call<void, readonly RaisedConcern[]>(idempotent),
);
