import { call, defineService } from '../../../cluster/rpc/contract.ts';
import type { MuteRecord } from '../mutes/mute-table.ts';
import type { OwnAlarms } from '../state/own-alarms.ts';
import type { Alarm, AlarmQuery, AlarmRequest } from '../api/rule-state.ts';

/** A request to acknowledge or clear an alarm. `wish` selects the action. */
export type AlarmCommand = AlarmRequest & { readonly wish: 'acknowledge' | 'clear' };

/** The service that nodes with stateful rules call on each other. */
export const peersContract = defineService('scalebus.rule-state', {
  version: '1.0.0',
  methods: {
    /** Returns the node's wall-clock time. */
    clock: call<void, number>(),
    /** Returns the alarms that the node owns. */
    alarms: call<AlarmQuery, readonly OwnAlarms[]>({ idempotent: true }),
    change: call<AlarmCommand, Alarm>(),
    /** Returns a page of the mutes, or `undefined` if they match `digest`. */
    readMutes: call<{ readonly after: string; readonly digest?: number }, readonly MuteRecord[] | undefined>({
      idempotent: true,
    }),
    tellMutes: call<readonly MuteRecord[]>({ idempotent: true }),
  },
});
