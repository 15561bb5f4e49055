import { call, defineService } from '../../../cluster/rpc/contract.ts';
import { defineWire, idempotent } from '../../../host/operations/wire.ts';
import type { Mute, MuteChange, MuteRequest } from '../api/rule-state.ts';

/** Adds `tenant` to the input of a call. If it is set, the call reaches only the mutes of that tenant. */
export type OfTenant<Input = object> = Input & { readonly tenant?: string | undefined };

const service = {
  name: 'scalebus.mutes',
  version: '1.0.0',
  absent: { code: 'not-found', text: 'no node runs a rule with an alarm; see scalebus rule ls' },
} as const;

/** The RPC method behind `Alarms.mute`. */
export const muteWire = defineWire(service, 'mute', call<OfTenant<MuteRequest>, MuteChange>());

/** The RPC method behind `Alarms.unmute`. */
export const unmuteWire = defineWire(service, 'unmute', call<OfTenant<{ readonly id: string }>, MuteChange>());

/** The RPC method behind `Alarms.mutes`. */
export const mutesWire = defineWire(service, 'list', call<OfTenant | undefined, readonly Mute[]>(idempotent));

/** The service that every node with a stateful rule registers. Any instance responds for the whole cluster. */
export const mutesContract = defineService(service.name, {
  version: service.version,
  methods: { mute: muteWire.method, unmute: unmuteWire.method, list: mutesWire.method },
});
