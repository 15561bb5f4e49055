import { ClusterError } from '../../base/errors.ts';
import type { BusEvent, EventHandler, PublishOptions } from './api.ts';
import { isThenable } from '../../base/thenable.ts';

/** An event before it is routed. */
export interface Draft {
  readonly topic: string;
  readonly value: unknown;
  readonly options: PublishOptions;
}

/**
 * An operation that the `allow` hook decides about. `node` names who attempts it: this node, another node, or a
 * connected program such as the command line.
 */
export interface AccessRequest {
  readonly action: 'publish' | 'broadcast' | 'subscribe' | 'request' | 'respond';
  readonly topic: string;
  readonly node: string;
}

/** Functions that see, change or forbid events. They run synchronously for each event, so they MUST be fast. */
export interface BusHooks {
  /** Changes an event before it is published, or drops it by returning `undefined`. An error reaches the publisher. */
  readonly onPublish?: (draft: Draft) => Draft | undefined;
  /**
   * Changes an event before a subscription of this node gets it, or drops it by returning `undefined`. An error counts
   * as a failure of the handler.
   */
  readonly onDeliver?: (event: BusEvent, subscription: string) => BusEvent | undefined;
  /**
   * Decides whether an operation is allowed. If it returns false, callers on this node and requests from other nodes
   * get `unauthorized`; events from other nodes are dropped and counted. Both the sending and the receiving node call
   * their own hook.
   */
  readonly allow?: (request: AccessRequest) => boolean;
}

/** Calls the `allow` hook. Throws if it returns a promise, which would otherwise count as true and allow everything. */
export function isAllowedBy(hooks: BusHooks, request: AccessRequest): boolean {
  return hooks.allow === undefined || assertSynchronous('allow', hooks.allow(request));
}

/** Throws `unauthorized` if the `allow` hook forbids the operation. */
export function assertAllowed(hooks: BusHooks, request: AccessRequest): void {
  if (isAllowedBy(hooks, request)) return;
  throw new ClusterError('unauthorized', `${request.node} may not ${request.action} ${request.topic}`);
}

/** Wraps the handler of a subscription so that the `onDeliver` hook runs first. */
export function hookHandler({ onDeliver }: BusHooks, handler: EventHandler, id: string): EventHandler {
  if (onDeliver === undefined) return handler;
  return (event) => {
    const changed = assertSynchronous('onDeliver', onDeliver(event, id));
    return changed === undefined ? undefined : handler(changed);
  };
}

/** Returns the result of a hook. Throws if it is a promise, because events do not wait for hooks. */
export function assertSynchronous<T>(hook: keyof BusHooks, result: T): T {
  if (!isThenable(result)) return result;
  Promise.resolve(result).catch(() => undefined);
  throw new ClusterError(
    'invalid-options',
    `the hook ${hook} returned a promise; it must return its result synchronously`,
  );
}
