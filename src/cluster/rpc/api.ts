import type { OutsiderErrors } from '../../base/outsider-errors.ts';
import type { ClusterError } from '../../base/errors.ts';
import type { Unlisten } from '../../base/listeners.ts';
import type { Given } from '../../config/field.ts';
import type { invokeOptions } from './call-fields.ts';
import type { retriedByCaller } from './machine/retry-policy.ts';

/** How one method of a contract works: one response, many items, items in both directions, or no response. */
export type MethodKind = 'call' | 'stream' | 'channel' | 'one-way';

/** One method of a service, without its types. */
export interface MethodDescription {
  readonly kind: MethodKind;
  /** May be retried even when it may have run already. */
  readonly idempotent: boolean;
  /** Input and output are bytes, sent without a codec. */
  readonly raw: boolean;
}

/** A contract without its types, as nodes exchange it. */
export interface ServiceDescription {
  readonly name: string;
  /** Semantic version. A call goes only to instances in the caret range of its caller's version. */
  readonly version: string;
  readonly methods: Readonly<Record<string, MethodDescription>>;
  /** Hash over name, major version, methods and schemas. */
  readonly hash: number;
}

/** A service that one node serves. */
export interface ServiceInstance {
  readonly service: ServiceDescription;
  readonly node: string;
  /** Identifies the run of the node. It is higher after each restart. */
  readonly epoch: number;
  readonly id: string;
  readonly tags: Readonly<Record<string, string>>;
}

/** An instance was added or removed. */
export interface InstanceEvent {
  readonly kind: 'added' | 'removed';
  readonly instance: ServiceInstance;
}

/** Calls by name, without types: for the command line, bridges and tests. */
export interface RpcApi {
  /** Calls a method on any node that serves it, preferring this node. `options.node` selects one node. */
  invoke(service: string, method: string, input: unknown, options?: InvokeOptions): Promise<unknown>;
  /** Calls a stream method. The server sends no faster than the items are read. */
  invokeStream(service: string, method: string, input: unknown, options?: InvokeOptions): AsyncIterable<unknown>;
  instances(service?: string): readonly ServiceInstance[];
  listen(listener: (event: InstanceEvent) => void): Unlisten;
  /** @internal Every error for a client or an edge passes through this. */
  readonly outsiderErrors: OutsiderErrors;
}

/** Options of a call by name. */
export interface InvokeOptions extends Given<typeof invokeOptions> {
  /** @internal Returns true for the errors that the caller retries itself, so that the call does not retry them too. */
  readonly [retriedByCaller]?: ((error: ClusterError) => boolean) | undefined;
}
