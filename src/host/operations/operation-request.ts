import type { HeldItems, KeptItems } from '../../cluster/access/held-items.js';
import type { Principal, Right } from '../../cluster/access/principal.js';
import type { Usage } from '../../cluster/access/usage.js';
import type { BusApi } from '../../cluster/bus/api.js';
import type { InvokeOptions, RpcApi } from '../../cluster/rpc/api.js';
import type { Clock } from '../../base/clock.js';
import type { Wire, WireInput, WireOutput } from './wire.js';

/** Who asks: a user of the console, or the user of a shell. */
export interface Asker {
  readonly name: string | undefined;
  /** The devices to which the area `devices` is limited; `undefined` for all. */
  readonly deviceScope: readonly string[] | undefined;
}

/** A user of the console. `name` of a right is a topic without wildcards, a service, a stream or an area. */
export interface RightHolder extends Asker {
  readonly name: string;
  /** The tenant of its account. The node of its requests then has only that tenant's names. */
  readonly tenant?: string | undefined;
  /** Its rights as they are now. */
  readonly principal: Principal;
  allows(right: Right, name: string): boolean;
  /** Throws `unauthorized` unless the user has the right. */
  require(right: Right, name: string): void;
}

/** What an operation uses of the node whose console was asked. */
export interface AskedNode {
  readonly name: string;
  readonly bus: BusApi;
  readonly rpc: RpcApi;
  /** A guest does not know which nodes are lost. */
  readonly cluster?: { readonly partition: { readonly lostCount: number } } | undefined;
  members(): readonly { readonly name: string; readonly status: string; readonly address: string }[];
}

/** An HTTP request whose sender has the right of the operation. */
export interface OperationRequest {
  readonly node: AskedNode;
  readonly clock: Clock;
  /** What programs get of a feature. */
  readonly api: <Api>(feature: { readonly name: string; readonly types?: { readonly api: Api } }) => Api;
  readonly caller: RightHolder;
  /** The options of a call that ends when the client goes away, or after the parameter `timeout`. */
  readonly options: () => InvokeOptions;
  /** Counts the items of a stream for the caller; see `InvokeOptions`. */
  readonly holdItems: (kept?: KeptItems) => HeldItems | undefined;
  /** Counts for the heap guard what the caller leaves in the cluster. A browser's call leaves nothing, and lacks it. */
  readonly usage?: Usage;
  /** The headers `traceparent` and `tracestate` of the request. */
  readonly trace?: Readonly<Record<string, string>> | undefined;
  /** Calls a method with these options, in that trace. */
  readonly ask: <W extends Wire>(wire: W, input: WireInput<W>, usual?: InvokeOptions) => Promise<WireOutput<W>>;
  /** The body as a value, for an operation with `takesAnyBody`. */
  readonly body: () => unknown;
}

/** The call of a command with a login, whose caller has the right of the operation. */
export interface RelayRequest<Input, Output> extends OperationRequest {
  /** Calls the method where the command wants it. */
  readonly call: (input: Input) => Promise<Output>;
  /** The same for a method with many items. */
  readonly items: (input: Input) => AsyncIterable<Output>;
}
