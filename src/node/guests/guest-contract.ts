import {
  call,
  defineService,
  type MethodDefinition,
  type ServiceContract,
  stream,
} from '../../cluster/rpc/contract.js';
import type { Explanation } from '../../cluster/bus/explain.js';
import type { BusEvent, Receipt } from '../../cluster/bus/api.js';
import type { SummaryQuery } from '../summary/api.js';
import type { ServiceInstance } from '../../cluster/rpc/api.js';
import type { NodeStats } from './node-stats.js';
import type { MemberView } from './guest-node.js';

/** An event or request of a guest. */
export interface GuestMessage {
  readonly topic: string;
  readonly value: unknown;
  readonly key?: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly ttlMs?: number;
  readonly timeoutMs?: number;
}

/** A subscription of a guest. */
export interface GuestInterest {
  readonly patterns: readonly string[];
  readonly group?: string;
}

/** A call of a guest to any service. */
export interface GuestCall {
  readonly service: string;
  readonly method: string;
  readonly input: unknown;
  readonly node?: string;
  /** Who runs the guest, by its own word. It is only for the audit log. */
  readonly user?: string | undefined;
  readonly timeoutMs?: number;
}

/** The events that a guest inspects. */
export interface GuestTap {
  readonly pattern: string;
  /** The share of the events to send, above 0 and at most 1. */
  readonly sample: number;
}

/** Asks who gets an event. With `similar`, the answer also lists subscriptions that nearly match. */
export interface ExplainQuery {
  readonly topic: string;
  readonly similar?: boolean;
}

/** The methods that every node has for its guests. */
export type GuestMethods = {
  readonly host: MethodDefinition<'call', void, MemberView>;
  readonly members: MethodDefinition<'call', void, readonly MemberView[]>;
  readonly publish: MethodDefinition<'call', GuestMessage, Receipt>;
  readonly subscribe: MethodDefinition<'stream', GuestInterest, BusEvent>;
  readonly request: MethodDefinition<'call', GuestMessage, BusEvent>;
  readonly requestMany: MethodDefinition<'stream', GuestMessage, BusEvent>;
  readonly invoke: MethodDefinition<'call', GuestCall, unknown>;
  readonly invokeStream: MethodDefinition<'stream', GuestCall, unknown>;
  readonly instances: MethodDefinition<'call', { readonly service?: string }, readonly ServiceInstance[]>;
  readonly explain: MethodDefinition<'call', ExplainQuery, Explanation>;
  readonly tap: MethodDefinition<'stream', GuestTap, BusEvent>;
  readonly stats: MethodDefinition<'call', Partial<SummaryQuery> | void, NodeStats>;
};

/** The built-in service of every node; see docs/decisions/0005-guests.md. */
export const guestContract: ServiceContract<GuestMethods> = defineService('scalebus.node', {
  version: '1.0.0',
  methods: {
    host: call<void, MemberView>({ idempotent: true }),
    members: call<void, readonly MemberView[]>({ idempotent: true }),
    publish: call<GuestMessage, Receipt>(),
    subscribe: stream<GuestInterest, BusEvent>(),
    request: call<GuestMessage, BusEvent>(),
    requestMany: stream<GuestMessage, BusEvent>(),
    invoke: call<GuestCall, unknown>(),
    invokeStream: stream<GuestCall>(),
    instances: call<{ readonly service?: string }, readonly ServiceInstance[]>({ idempotent: true }),
    explain: call<ExplainQuery, Explanation>({ idempotent: true }),
    tap: stream<GuestTap, BusEvent>(),
    stats: call<void, NodeStats>({ idempotent: true }),
  },
});
