import type { ContractMethods, MethodDefinition, MethodInput, ServiceContract } from '../../cluster/rpc/contract.ts';
import type { ClusterError } from '../../base/errors.ts';
import type { Duration } from '../../config/units.ts';
import type { BusEvent, PublishOptions, Receipt } from '../../cluster/bus/api.ts';
import type { History } from '../../features/history/api.ts';

/** `closed` is final: after `close()`, or when the node refuses the login. */
export type BrowserState = 'connected' | 'reconnecting' | 'closed';

/** The part of a WebSocket that the client uses. */
export interface WebSocketLike {
  readonly bufferedAmount: number;
  send(text: string): void;
  close(): void;
  addEventListener(type: 'open' | 'message' | 'error' | 'close', listener: (event: unknown) => void): void;
}

/** Options of `connect`. Without credentials, the cookies of the page are used. */
export interface BrowserOptions {
  /** An account of the cluster, or a user of the console. */
  readonly user?: string;
  /** The password of `user`. */
  readonly password?: string;
  /**
   * An API token, that of a console without accounts, or one that the console's `authenticate` function gets as
   * `authorization: Bearer …`. A function is called for each connection.
   */
  readonly token?: string | (() => string | Promise<string>);
  /** Called for each change of the state after `connect` has resolved. */
  readonly onState?: (state: BrowserState, error: ClusterError | undefined) => void;
  /**
   * Receives errors that no caller can catch: of handlers, and of refused subscriptions. @defaultValue console.error
   */
  readonly onError?: (error: ClusterError) => void;
  /** The WebSocket class to use instead of the global one, such as that of the package `ws`. */
  readonly WebSocket?: new (url: string) => WebSocketLike;
}

/** Options of a call or a stream. */
export interface BrowserCallOptions {
  /** The time until the call fails with `deadline-exceeded`. @defaultValue '10s'; a stream has no limit */
  readonly timeout?: Duration;
  /** `timeout` in milliseconds. */
  readonly timeoutMs?: number;
  /** Cancels the call or the stream. */
  readonly signal?: AbortSignal;
  /** Calls only this node. */
  readonly node?: string;
  /** The version of the contract that the input is written for. `service` sets it. @defaultValue any */
  readonly version?: string;
  /** A repeated call with this key gets the first response. Not for streams. The cluster needs a registry. */
  readonly idempotencyKey?: string;
}

/** A subscription. It continues after a reconnect. `using` stops it. */
export interface BrowserSubscription extends Disposable {
  /**
   * Resolves when the nodes know it. Rejects with `unauthorized` or `invalid-topic`, and with `cancelled` if it was
   * stopped before.
   */
  ready(): Promise<void>;
  stop(): void;
}

/** A function for each method of a contract. Channels are not supported. */
export type BrowserService<Methods extends ContractMethods> = {
  readonly [Name in keyof Methods]: Methods[Name] extends MethodDefinition<infer Kind, unknown, infer Out>
    ? Kind extends 'channel'
      ? never
      : (
          input: MethodInput<Methods[Name]>,
          options?: BrowserCallOptions,
        ) => Kind extends 'stream' ? AsyncIterable<Out> : Promise<Out>
    : never;
};

type EventOptions = Pick<PublishOptions, 'headers' | 'key'>;

/**
 * A connection to a node. Nothing is sent twice or late: without a connection, everything but `subscribe` rejects with
 * `unavailable`. `using` closes it.
 */
export interface BrowserClient extends Disposable {
  readonly state: BrowserState;
  /** Subscribes to topics. `onGap` reports missed events, with their number if it is known. */
  subscribe(
    patterns: string | readonly string[],
    handler: (event: BusEvent) => unknown,
    options?: {
      /** Called when events were missed, with their number if it is known. */
      readonly onGap?: (count: number | undefined) => void;
      /** Stops the subscription. */
      readonly signal?: AbortSignal;
    },
  ): BrowserSubscription;
  publish(topic: string, value: unknown, options?: EventOptions): Promise<Receipt>;
  /** Resolves with the first reply. */
  request(
    topic: string,
    value?: unknown,
    options?: EventOptions & Omit<BrowserCallOptions, 'node' | 'version' | 'idempotencyKey'>,
  ): Promise<BusEvent>;
  call(service: string, method: string, input?: unknown, options?: BrowserCallOptions): Promise<unknown>;
  /** The service sends no faster than the items are read. Leaving the loop cancels it. */
  stream(
    service: string,
    method: string,
    input?: unknown,
    options?: Omit<BrowserCallOptions, 'idempotencyKey'>,
  ): AsyncIterable<unknown>;
  /** `call` and `stream` with the types of a contract. */
  service<Methods extends ContractMethods>(contract: ServiceContract<Methods>): BrowserService<Methods>;
  /** The queries of `node.history`, with permission to view devices. Long integers arrive as strings. */
  readonly history: Pick<History, 'query' | 'points' | 'read' | 'entries'>;
  close(): void;
}
