import { call, defineService, type MethodDefinition, type ServiceContract } from '../../cluster/rpc/contract.js';
import type { BridgeInfo, BridgePage } from './api.js';

/** What the command line and the console use. Any instance answers for the whole cluster. */
export type BridgesMethods = {
  readonly list: MethodDefinition<'call', BridgePage, readonly BridgeInfo[]>;
  readonly info: MethodDefinition<'call', string, BridgeInfo>;
  readonly pause: MethodDefinition<'call', string, void>;
  readonly resume: MethodDefinition<'call', string, void>;
  readonly replay: MethodDefinition<'call', string, number>;
};

/** The built-in service of every node that uses bridges. */
export const bridgesContract: ServiceContract<BridgesMethods> = defineService('scalebus.bridges', {
  version: '1.0.0',
  methods: {
    list: call<BridgePage, readonly BridgeInfo[]>({ idempotent: true }),
    info: call<string, BridgeInfo>({ idempotent: true }),
    pause: call<string>({ idempotent: true }),
    resume: call<string>({ idempotent: true }),
    replay: call<string, number>(),
  },
});
