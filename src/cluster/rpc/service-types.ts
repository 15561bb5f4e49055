import type { Observable } from 'rxjs';
import type { ClusterError } from '../../base/errors.ts';
import type { MethodKind } from './api.ts';
import type { Given, Resolved } from '../../config/field.ts';
import type { callOptions, streamOptions } from './call-fields.ts';
import type { CreditSource } from './credit-source.ts';
import type { retriedByCaller } from './machine/retry-policy.ts';
import type { LossySource } from './sources.ts';
import type { ContractMethods, HandlerOutput, MethodDefinition, MethodInput } from './contract.ts';

/** Information about a call, which its handler gets beside the input. */
export interface CallContext {
  readonly service: string;
  readonly method: string;
  readonly instanceId: string;
  /** Aborted when the caller cancels or disconnects, when the deadline passes, and when this node stops. */
  readonly signal: AbortSignal;
  /** Milliseconds until the deadline; infinite when the caller set none. */
  remainingMs(): number;
  readonly headers: Readonly<Record<string, string>>;
  /** Name of the node or client that calls. */
  readonly caller: string;
  /** Number of calls in the chain that led here, this one included. */
  readonly depth: number;
  /** The caller's `idempotencyKey` option. It is not propagated to the calls that the handler makes. */
  readonly idempotencyKey?: string | undefined;
}

/**
 * The sources of items that a handler may return. A plain Observable ends with `overflow` when the caller is too slow
 * for it.
 */
export type ItemSource<T> = AsyncIterable<T> | Iterable<T> | CreditSource<T> | LossySource<T> | Observable<T>;

/** The handler of one method. */
export type Handler<Method> =
  Method extends MethodDefinition<infer Kind, infer In, unknown> ? HandlerOf<Kind, In, HandlerOutput<Method>> : never;

/** The handler of one kind of method. */
export type HandlerOf<Kind extends MethodKind, In, Out> = {
  call: (input: In, context: CallContext) => Out | Promise<Out> | Observable<Out>;
  stream: (input: In, context: CallContext) => ItemSource<Out> | Promise<ItemSource<Out>>;
  channel: (input: AsyncIterable<In>, context: CallContext) => ItemSource<Out> | Promise<ItemSource<Out>>;
  'one-way': (input: In, context: CallContext) => unknown;
}[Kind];

/** The handlers of a contract. */
export type ServiceHandlers<Methods extends ContractMethods> = {
  readonly [Name in keyof Methods]: Handler<Methods[Name]>;
};

/**
 * The items of a stream or channel call. The call begins when a program starts to read; each new read is a new call. It
 * runs in the request context in which the method was called, or in that of its reader if there was none.
 */
export interface RpcStream<T> extends AsyncIterable<T> {
  /**
   * Runs `project` for each item, at most `concurrency` at a time, and requests the next item when one is done. Rejects
   * with the first error.
   */
  drain(concurrency: number, project: (item: T) => unknown): Promise<void>;
  /** Emits items as they arrive. Unsubscribing cancels the call. */
  toObservable(): Observable<T>;
}

/**
 * The sources of items that the caller of a channel may send. A plain Observable ends with `overflow` when the handler
 * is too slow for it.
 */
export type ChannelInput<T> = ItemSource<T>;

/** The calling side of one method. */
export type Caller<Method> =
  Method extends MethodDefinition<infer Kind, unknown, infer Out> ? CallerOf<Kind, MethodInput<Method>, Out> : never;

/** The calling side of one kind of method. */
export type CallerOf<Kind extends MethodKind, In, Out> = {
  call: (input: In, options?: CallOptions) => Promise<Out>;
  stream: (input: In, options?: StreamOptions) => RpcStream<Out>;
  channel: (input: ChannelInput<In>, options?: StreamOptions) => RpcStream<Out>;
  'one-way': (input: In, options?: CallOptions) => Promise<void>;
}[Kind];

/** The calling side of a contract. */
export type ServiceClient<Methods extends ContractMethods> = {
  readonly [Name in keyof Methods]: Caller<Methods[Name]>;
};

/**
 * Key of an internal call option, for a handler that only forwards the call that it serves. The new call keeps the
 * header with the caller's request context (`meta`), and inherits no deadline.
 */
export const passedOn: unique symbol = Symbol('passedOn');

/** The options that only our own code gives a call. */
interface InternalCallOptions {
  /** @internal Marks a call that a handler only forwards. */
  readonly [passedOn]?: true;
  /** @internal Returns true for the errors that the caller retries itself, so that the call does not retry them too. */
  readonly [retriedByCaller]?: ((error: ClusterError) => boolean) | undefined;
}

/** Options of one call. A retry may read them again, so do not change them until the call has ended. */
export interface CallOptions extends Given<typeof callOptions>, InternalCallOptions {}

/** Options of a call with many items. */
export interface StreamOptions extends Given<typeof streamOptions>, InternalCallOptions {}

/** The checked options of a call of any kind. */
export interface ResolvedCallOptions
  extends Resolved<typeof callOptions>, Resolved<typeof streamOptions>, InternalCallOptions {}

/** A call before it is sent, as client interceptors see it. */
export interface OutgoingCall {
  readonly service: string;
  readonly method: string;
  readonly kind: MethodKind;
  readonly input: unknown;
  /** The caller's timeout is always in `timeoutMs`. */
  readonly options: StreamOptions & CallOptions;
}

/** Wraps every call that this node makes. `next` makes the call and returns its promise, or its `RpcStream`. */
export type ClientInterceptor = (call: OutgoingCall, next: (call: OutgoingCall) => unknown) => unknown;

/** Wraps every handler of this node. `next` runs the handler and returns its result. */
export type ServerInterceptor = (input: unknown, context: CallContext, next: (input: unknown) => unknown) => unknown;

/** The result of one instance in `callAll`. */
export type CallAllResult<T> =
  | { readonly node: string; readonly instanceId: string; readonly kind: 'value'; readonly value: T }
  | { readonly node: string; readonly instanceId: string; readonly kind: 'error'; readonly error: ClusterError };
