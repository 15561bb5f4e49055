import { call, defineService } from '../../../cluster/rpc/contract.js';
import type { OwnAlarms } from '../state/keyed-rule.js';
import type { Alarm, AlarmQuery, AlarmRequest } from '../api/rule-state.js';

/** A request with what it asks for. */
export type AlarmWish = AlarmRequest & { readonly wish: 'acknowledge' | 'clear' };

/** What the nodes with rule state ask each other. */
export const peersContract = defineService('scalebus.rule-state', {
  version: '1.0.0',
  methods: {
    /** The wall clock. */
    clock: call<void, number>(),
    alarms: call<AlarmQuery, readonly OwnAlarms[]>({ idempotent: true }),
    change: call<AlarmWish, Alarm>(),
  },
});
