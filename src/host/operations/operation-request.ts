/**
 * An *operation* is one request that people and tools can make to a feature, such as showing a bridge. Its declaration
 * (`operation.ts`) yields an HTTP endpoint of the web console, a command, a permission check and an audit entry.
 *
 * This file has what its handler gets for one HTTP request to the console: the caller, the node, and the means to call
 * built-in services. An *area* is a part of the console, such as `devices`, for which an account has the `view` or
 * `manage` permission.
 */
import type { HeldItems, RetainedItems } from '../../cluster/access/held-items.ts';
import type { Principal, Permission } from '../../cluster/access/principal.ts';
import type { Usage } from '../../cluster/access/usage.ts';
import type { BusApi } from '../../cluster/bus/api.ts';
import type { InvokeOptions, RpcApi } from '../../cluster/rpc/api.ts';
import type { Clock } from '../../base/clock.ts';
import type { RequestKey } from './request-key.ts';
import type { Wire, WireInput, WireOutput } from './wire.ts';

/** The originator of a request: a console user or a shell user. */
export interface Requester {
  readonly name: string | undefined;
  /** The devices to which the area `devices` is limited; `undefined` for all. */
  readonly deviceScope: readonly string[] | undefined;
}

/**
 * A console user with permissions. The `name` in a permission check is a topic without wildcards, a service, a stream
 * or an area.
 */
export interface PermissionHolder extends Requester {
  readonly name: string;
  /** The tenant of the user's account. If set, the `node` of the user's requests exposes only that tenant's names. */
  readonly tenant?: string | undefined;
  /** The user's current permissions. */
  readonly principal: Principal;
  allows(right: Permission, name: string): boolean;
  /** Throws `unauthorized` unless the user has the permission. */
  require(right: Permission, name: string): void;
}

/** The node whose console received the request, as an operation sees it. */
export interface RequestNode {
  readonly name: string;
  readonly bus: BusApi;
  readonly rpc: RpcApi;
  /**
   * Undefined if the console runs in a guest, a process that is connected to a node but is not a member, and so does
   * not know which nodes are lost.
   */
  readonly cluster?: { readonly partition: { readonly lostCount: number } } | undefined;
  members(): readonly { readonly name: string; readonly status: string; readonly address: string }[];
}

/** A request to the console whose sender has passed the permission check of the operation. */
export interface OperationRequest {
  readonly node: RequestNode;
  readonly clock: Clock;
  /** Returns the application-facing API of a feature. */
  readonly api: <Api>(feature: { readonly name: string; readonly types?: { readonly api: Api } }) => Api;
  readonly caller: PermissionHolder;
  /** Returns the options for a call that is cancelled when the client disconnects, or after the `timeout` parameter. */
  readonly options: () => InvokeOptions;
  /**
   * Returns a tracker that counts the unread items of a streamed response against the caller's memory budget. The
   * tracker must be closed. Returns `undefined` if the node does not measure its heap.
   */
  readonly holdItems: (retained?: RetainedItems) => HeldItems | undefined;
  /**
   * Tracks the memory that the caller holds in the cluster, so that it cannot fill the heap. Undefined for a call that
   * a browser makes over the console's WebSocket, because such a call holds none.
   */
  readonly usage?: Usage;
  /** The headers `traceparent` and `tracestate` of the request. */
  readonly trace?: Readonly<Record<string, string>> | undefined;
  /**
   * Calls the method of a built-in RPC service that `wire` describes. It applies `options()`, and passes `trace` on.
   */
  readonly invoke: <W extends Wire>(wire: W, input: WireInput<W>, defaults?: InvokeOptions) => Promise<WireOutput<W>>;
  /** The idempotency key of the request. Only an operation with `takesKey` gets one. */
  readonly key?: RequestKey | undefined;
  /** The body as a value, for an operation with `takesAnyBody`. */
  readonly body: () => unknown;
}

/**
 * A request from a CLI command that uses a user's login instead of the cluster key. Such a command cannot call a node
 * directly, so the console checks its permission, and then calls the operation's RPC method on its behalf.
 */
export interface RelayRequest<Input, Output> extends OperationRequest {
  /** Calls the method on the node that the command chose. */
  readonly call: (input: Input) => Promise<Output>;
  /** Like `call`, for a stream method. */
  readonly items: (input: Input) => AsyncIterable<Output>;
}
