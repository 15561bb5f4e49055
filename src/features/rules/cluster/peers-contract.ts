import { call, defineService } from '../../../cluster/rpc/contract.js';
import type { MuteRecord } from '../mutes/mute-table.js';
import type { OwnAlarms } from '../state/own-alarms.js';
import type { Alarm, AlarmQuery, AlarmRequest } from '../api/rule-state.js';

/** A request with what it asks for. */
export type AlarmWish = AlarmRequest & { readonly wish: 'acknowledge' | 'clear' };

/** What the nodes with rule state ask each other. */
export const peersContract = defineService('scalebus.rule-state', {
  version: '1.0.0',
  methods: {
    /** The wall clock. */
    clock: call<void, number>(),
    /** `mayCut`: the caller knows `OwnAlarms.isCut`. An earlier release does not. */
    alarms: call<AlarmQuery & { readonly mayCut?: boolean }, readonly OwnAlarms[]>({ idempotent: true }),
    change: call<AlarmWish, Alarm>(),
    /** A page of the mutes; `undefined` if they have this digest. An earlier release lacks it and the next method. */
    readMutes: call<{ readonly after: string; readonly digest?: number }, readonly MuteRecord[] | undefined>({
      idempotent: true,
    }),
    tellMutes: call<readonly MuteRecord[]>({ idempotent: true }),
  },
});
