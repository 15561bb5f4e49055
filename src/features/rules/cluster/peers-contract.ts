import { call, defineService, type MethodDefinition, type ServiceContract } from '../../../cluster/rpc/contract.js';
import type { OwnAlarms } from '../state/keyed-rule.js';
import type { Alarm, AlarmQuery, AlarmRequest } from '../api/rule-state.js';

/** A request with what it asks for. */
export type AlarmWish = AlarmRequest & { readonly wish: 'acknowledge' | 'clear' };

/** Each instance answers for the rules of its node. */
export type PeersMethods = {
  /** The wall clock. */
  readonly clock: MethodDefinition<'call', void, number>;
  readonly alarms: MethodDefinition<'call', AlarmQuery, readonly OwnAlarms[]>;
  readonly change: MethodDefinition<'call', AlarmWish, Alarm>;
};

/** What the nodes with rule state ask each other. */
export const peersContract: ServiceContract<PeersMethods> = defineService('scalebus.rule-state', {
  version: '1.0.0',
  methods: {
    clock: call<void, number>(),
    alarms: call<AlarmQuery, readonly OwnAlarms[]>({ idempotent: true }),
    change: call<AlarmWish, Alarm>(),
  },
});
