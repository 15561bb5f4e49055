/**
 * Carries the async context of a caller, such as its `AsyncLocalStorage` values, to the method of a keyed object on the
 * same node. The call may wait in a queue, so the context would otherwise be lost.
 */
import { beginOutsideCalls } from '../../cluster/rpc/call-scope.ts';
import { type AsyncContext, captureContext } from '../../io/nodejs/async-context.ts';

const callerKey = Symbol('caller');

/**
 * The body of a call, tagged with its caller's async context. Placement passes the same array to a local owner, even
 * after a wait. A `WeakMap` would add 200 ns to each call.
 */
type CallBody = Uint8Array & { [callerKey]?: AsyncContext };

/**
 * Attaches the current async context to a call. The call context of scalebus is omitted, so that a local method
 * inherits no more of it than a remote one.
 */
export function withCaller(body: CallBody): Uint8Array {
  body[callerKey] = beginOutsideCalls(captureContext);
  return body;
}

/** The async context of a local caller. `undefined` for a call from another node, a reminder or a timer. */
export function findCaller(body: CallBody): AsyncContext | undefined {
  return body[callerKey];
}
