import { call, defineService, type MethodDefinition, type ServiceContract } from '../../cluster/rpc/contract.js';
import type { ObjectAddress } from './node-objects.js';
import type { KeyPlacement, RoleInfo } from '../../state/placement/api.js';

/** A type of objects on one node. */
export interface TypeInfo extends RoleInfo {
  readonly type: string;
  /** Objects whose state is decoded. */
  readonly loaded: number;
}

/** Where an object is. Only its owner gives `stored`, and only if the object has a record. */
export interface ObjectInfo extends KeyPlacement {
  readonly stored?: {
    readonly bytes: number;
    readonly reminders: readonly { readonly name: string; readonly atMs: number; readonly failures: number }[];
  };
}

/** What a node with keyed objects offers to the command line. */
export type ObjectsMethods = {
  readonly types: MethodDefinition<'call', void, readonly TypeInfo[]>;
  readonly info: MethodDefinition<'call', ObjectAddress, ObjectInfo>;
  readonly call: MethodDefinition<
    'call',
    ObjectAddress & { readonly method: string; readonly input: unknown },
    unknown
  >;
};

/** The built-in service of every node that uses keyed objects. */
export const objectsContract: ServiceContract<ObjectsMethods> = defineService('scalebus.objects', {
  version: '1.0.0',
  methods: {
    types: call<void, readonly TypeInfo[]>({ idempotent: true }),
    info: call<ObjectAddress, ObjectInfo>({ idempotent: true }),
    call: call<ObjectAddress & { readonly method: string; readonly input: unknown }, unknown>(),
  },
});
