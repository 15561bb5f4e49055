import type { Observable } from 'rxjs';
import type { Unlisten } from '../../base/listeners.ts';
import type { ResponseStore } from './idempotency-key.ts';
import type { Given } from '../../config/field.ts';
import type { clientOptions, waitOptions } from './rpc-options.ts';
import type { InstanceEvent, InvokeOptions, RpcApi, ServiceInstance } from './api.ts';
import type { ContractMethods, MethodInput, MethodOutput, ServiceContract } from './contract.ts';
import type { RegisterOptions } from './call-fields.ts';
import type { CallAllResult, CallContext, CallOptions, ServiceClient, ServiceHandlers } from './service-types.ts';

/** Typed calls across the cluster. */
export interface RpcManager extends RpcApi {
  /**
   * Serves a contract at this node until the registration is stopped. Throws `invalid-options` when this node has an
   * instance with the same id, and when a handler is missing or belongs to no method; `too-large` when the contract has
   * too many methods or tags.
   */
  register<Methods extends ContractMethods>(
    contract: ServiceContract<Methods>,
    handlers: ServiceHandlers<Methods>,
    options?: RegisterOptions,
  ): ServiceRegistration;
  /** Makes a client of a contract: an object with a function for each method. */
  client<Methods extends ContractMethods>(
    contract: ServiceContract<Methods>,
    options?: ClientOptions,
  ): ServiceClient<Methods>;
  /**
   * Calls all instances concurrently. The result has the response or the error of each; an error does not reject the
   * promise.
   */
  callAll<Methods extends ContractMethods, Name extends keyof Methods & string>(
    contract: ServiceContract<Methods>,
    method: Name,
    input: MethodInput<Methods[Name]>,
    options?: CallOptions,
  ): Promise<readonly CallAllResult<MethodOutput<Methods[Name]>>[]>;
  /** Calls a method by its name, without types. */
  invoke(service: string, method: string, input: unknown, options?: InvokeOptions): Promise<unknown>;
  /** Calls a method with many items by its name, without types. */
  invokeStream(service: string, method: string, input: unknown, options?: InvokeOptions): AsyncIterable<unknown>;
  /**
   * The current instances, those of this node included. For a contract: only those with a method that a client can
   * call.
   */
  instances(service?: ServiceContract | string): readonly ServiceInstance[];
  /** Emits all current instances as `added`, and then each change. Completes when this node stops. */
  instances$(service: ServiceContract | string): Observable<InstanceEvent>;
  /**
   * Resolves when enough instances can be called. Rejects with `deadline-exceeded`, with `incompatible` when there are
   * only instances of unsuitable versions, with `cancelled`, and with `stopped` when this node stops.
   */
  whenAvailable(contract: ServiceContract, options?: WaitOptions): Promise<void>;
  /** Calls the listener for each new instance whose version or methods do not suit a client of this node. */
  listenIncompatible(listener: (instance: IncompatibleInstance) => void): Unlisten;
  /** The call that the running code belongs to, when it runs inside a handler. */
  current(): CallContext | undefined;
  /** @internal Sets the store of responses, so that this node accepts calls with an idempotency key. */
  keepAnswers(responseStore: ResponseStore): void;
  /** @internal Withdraws all registrations. Resolves true when all peers know it, false when time is up first. */
  withdraw(timeoutMs: number): Promise<boolean>;
  /** Refuses new calls as `not-executed`. */
  refuse(): void;
  /** @internal Waits for the running handlers. When time is up first, it ends their calls and resolves false. */
  finish(drainMs: number): Promise<boolean>;
}

/** One registration of this node. */
export interface ServiceRegistration extends AsyncDisposable {
  readonly id: string;
  /** Accepts no new calls. Running ones continue. Calling it twice does nothing. */
  stop(): void;
  /**
   * Stops the registration and waits for its running handlers, for `await using`. A call has until its deadline. One
   * without a deadline, such as a stream, has the node's `rpc.timeout`, and then fails with `link-lost`.
   */
  [Symbol.asyncDispose](): Promise<void>;
}

/** Options for all calls of a client. */
export interface ClientOptions extends Given<typeof clientOptions> {}

/** Options of `whenAvailable`. */
export interface WaitOptions extends Given<typeof waitOptions> {}

/** An instance whose version or methods do not suit a client of this node. */
export interface IncompatibleInstance {
  readonly instance: ServiceInstance;
  readonly why: string;
}
