import { call, defineService, type MethodDefinition, type ServiceContract } from '../../../cluster/rpc/contract.js';
import type { Alarm, AlarmPage, AlarmQuery, AlarmRequest } from '../api/rule-state.js';

/** Each instance answers for the whole cluster. */
export type AlarmsMethods = {
  readonly list: MethodDefinition<'call', AlarmQuery, AlarmPage>;
  readonly acknowledge: MethodDefinition<'call', AlarmRequest, Alarm>;
  readonly clear: MethodDefinition<'call', AlarmRequest, Alarm>;
};

/** The built-in service of every node that runs a rule with state. */
export const alarmsContract: ServiceContract<AlarmsMethods> = defineService('scalebus.alarms', {
  version: '1.0.0',
  methods: {
    list: call<AlarmQuery, AlarmPage>({ idempotent: true }),
    acknowledge: call<AlarmRequest, Alarm>({ idempotent: true }),
    clear: call<AlarmRequest, Alarm>(),
  },
});
