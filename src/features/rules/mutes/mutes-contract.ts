import { call, defineService } from '../../../cluster/rpc/contract.js';
import { defineWire, idempotent } from '../../../host/operations/wire.js';
import type { Mute, MuteChange, MuteRequest } from '../api/rule-state.js';

/** With `tenant`, a call reaches only the mutes of that tenant. */
export type OfTenant<Input = object> = Input & { readonly tenant?: string | undefined };

/** It is a service of its own, so that no call goes to a node of an earlier release. */
const service = {
  name: 'scalebus.mutes',
  version: '1.0.0',
  absent: { code: 'not-found', text: 'no node of this release runs a rule with an alarm; see scalebus rule ls' },
} as const;

/** See `Alarms.mute`. */
export const muteWire = defineWire(service, 'mute', call<OfTenant<MuteRequest>, MuteChange>());

/** See `Alarms.unmute`. */
export const unmuteWire = defineWire(service, 'unmute', call<OfTenant<{ readonly id: string }>, MuteChange>());

/** See `Alarms.mutes`. */
export const mutesWire = defineWire(service, 'list', call<OfTenant | undefined, readonly Mute[]>(idempotent));

/** The service of every node that runs a rule with state. Each instance answers for the whole cluster. */
export const mutesContract = defineService(service.name, {
  version: service.version,
  methods: { mute: muteWire.method, unmute: unmuteWire.method, list: mutesWire.method },
});
