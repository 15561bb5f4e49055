/**
 * The RPC contract between a node and its guests. A guest is a program, such as the command line, that connects to one
 * node without joining the cluster. The node publishes, subscribes and calls on its behalf.
 */
import { call, defineService, stream } from '../../cluster/rpc/contract.ts';
import type { Explanation } from '../../cluster/bus/explain.ts';
import type { BusEvent, Receipt } from '../../cluster/bus/api.ts';
import type { SummaryQuery } from '../summary/api.ts';
import type { NodeFigures } from '../summary/node-figures.ts';
import type { ServiceInstance } from '../../cluster/rpc/api.ts';
import type { AuditEntry } from '../../host/audit-store.ts';
import type { NodeSchemas } from './node-schemas.ts';
import type { MemberView, NodeStats } from '../../host/commands/guest-node.ts';
import { nodeServiceName } from '../../host/node-version.ts';
import type { LevelChange, NodeLevel, NodeLevels } from '../telemetry/log-level-fields.ts';

/** An event or request of a guest. */
export interface GuestMessage {
  readonly topic: string;
  readonly value?: unknown;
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
  /** The user who runs the guest, as claimed by the guest. Used only for the audit log. */
  readonly user?: string | undefined;
  /** The guest retries transient errors, so the node makes one attempt. */
  readonly isRetried?: boolean;
  readonly timeoutMs?: number;
}

/** The events that a guest inspects. */
export interface GuestTap {
  readonly pattern: string;
  /** The fraction of the events to send, above 0 and at most 1. */
  readonly sample: number;
}

/** Queries who gets an event. With `similar`, the result also lists subscriptions that nearly match. */
export interface ExplainQuery {
  readonly topic: string;
  readonly similar?: boolean;
}

/** The methods that every node has for its guests. */
export type GuestMethods = typeof guestContract.methods;

/** The built-in service of every node; see docs/decisions/0005-guests.md. */
export const guestContract = defineService(nodeServiceName, {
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
    stats: call<Partial<SummaryQuery> | void, NodeStats>({ idempotent: true }),
  },
});

/** Queries the newest entries of the audit log that contain `search`. */
export type AuditQuery = { readonly search: string; readonly limit: number };

/**
 * `guestContract` plus the methods that only consoles and commands use: schemas, figures, the audit log and log levels.
 */
export const servedContract = defineService(guestContract.name, {
  version: guestContract.version,
  methods: {
    ...guestContract.methods,
    schemas: call<void, NodeSchemas>({ idempotent: true }),
    figures: call<void, NodeFigures>({ idempotent: true }),
    audit: call<AuditQuery, readonly AuditEntry[]>({ idempotent: true }),
    logLevels: call<{ readonly node?: string }, NodeLevels>({ idempotent: true }),
    setLogLevel: call<LevelChange, NodeLevels>({ idempotent: true }),
    /** Applies the change, if any, to this node alone, and returns its level. */
    ownLogLevel: call<LevelChange | undefined, NodeLevel>({ idempotent: true }),
  },
});
