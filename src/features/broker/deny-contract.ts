import type { DenyRecord, DenyRule, DenyTarget } from './access/deny-list.js';
import { call, defineService, type MethodDefinition, type ServiceContract } from '../../cluster/rpc/contract.js';

/** What became of a change of the deny list. */
export interface DenyReport {
  /** Nodes with a broker that did not confirm it. They get it when they can be reached again. */
  readonly missing: readonly string[];
}

/** `merge` and `read` are for other brokers. */
export type DenyMethods = {
  readonly deny: MethodDefinition<'call', DenyRule, DenyReport>;
  readonly allow: MethodDefinition<'call', DenyTarget, DenyReport>;
  readonly list: MethodDefinition<'call', void, readonly DenyRule[]>;
  readonly merge: MethodDefinition<'call', DenyRecord, void>;
  readonly read: MethodDefinition<'call', { readonly digest: number; readonly from: number }, readonly DenyRecord[]>;
};

const idempotent = { idempotent: true };

/** The built-in service for the deny list, on each node with a broker. */
export const denyContract: ServiceContract<DenyMethods> = defineService<DenyMethods>('scalebus.mqtt-deny', {
  version: '1.0.0',
  methods: { deny: call(), allow: call(), list: call(idempotent), merge: call(idempotent), read: call(idempotent) },
});
