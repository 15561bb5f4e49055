/**
 * The public types of context propagation (`node.context`) and of middleware. A request context follows a request
 * through the handlers that it causes, across nodes. It carries strings such as a tenant id (`meta`), a deadline and a
 * cancellation signal.
 */
import type { Observable } from 'rxjs';
import { waitMaxMs } from '../../base/limits.ts';
import type { Given } from '../../config/field.ts';
import { isRecord } from '../../config/field-errors.ts';
import { boolean, code, duration } from '../../config/kinds.ts';
import { methodOptions, signal } from '../../config/method-options.ts';

/** The context of the request that the running code works for. */
export interface RequestContext {
  /** Strings that are propagated with everything that this code sends. Only programs on nodes can set them. */
  readonly meta: Readonly<Record<string, string>>;
  /** Aborted when nobody needs the result any more. */
  readonly signal: AbortSignal;
  /** Milliseconds until the deadline; infinite without one. */
  remainingMs(): number;
}

/** The trigger of a handler. `reminder` and `timer` belong to keyed objects. */
export type HandlerKind = 'call' | 'event' | 'request' | 'consumer' | 'object' | 'reminder' | 'timer' | 'job';

/** One run of a handler, as a middleware sees it. */
export interface HandlerContext extends RequestContext {
  readonly kind: HandlerKind;
  /** The service, topic, stream, object type or job. */
  readonly name: string;
  /** The method of a service or object, or the name of a consumer. */
  readonly method: string | undefined;
  /** The key of an object, or the id of a job's run. */
  readonly key: string | undefined;
  /** The input, or the value of the event. */
  readonly input: unknown;
  /** The headers as the sender gave them. The sender may be an external client. */
  readonly headers: Readonly<Record<string, string>>;
}

export const contextOptions = methodOptions({
  /** Entries to add to the current `meta`; `undefined` removes a name. At most 2 KiB together, as JSON. */
  meta: code<Readonly<Record<string, string | undefined>>>('an object of strings', isRecord),
  /** Cancels the calls, requests and calls of objects that are made inside. */
  signal: signal(),
  /** Time from now until the common deadline of the calls that are made inside. */
  timeoutMs: duration({ min: 0, max: waitMaxMs, hasFractions: true }),
  /** Does not inherit the deadline and the cancellation of the outer context. @defaultValue false */
  detached: boolean(),
});

/** How a context differs from the one around it. */
export interface ContextOptions extends Given<typeof contextOptions> {}

/** Runs around each handler of the program. `next` runs the handler and returns its result, which may be a promise. */
export type Middleware = (context: HandlerContext, next: (options?: ContextOptions) => unknown) => unknown;

/** The return type of a callback that is wrapped by `keep`. */
export type KeepResult<Result> = Result extends Observable<infer Item> | AsyncIterable<infer Item>
  ? Observable<Item>
  : Result;

/** The request contexts of a node. They require the node option `context` or `middleware`. */
export interface Contexts {
  /** The current context. `undefined` outside of handlers and of `run`. */
  current(this: void): RequestContext | undefined;
  /**
   * Runs `work`, and all that it starts, in a new context. Throws `invalid-options`, and `too-large` for too much
   * `meta`.
   */
  run<Result>(this: void, options: ContextOptions, work: () => Result): Result;
  /**
   * Wraps the callback of an RxJS operator, so that it runs in the context of its event, as in `concatMap(keep((event)
   * => save(event)))`. An Observable or async iterable that it returns is read in that context too. The wrapper throws
   * `invalid-value` for anything but an event of this node's `observe`.
   */
  keep<Event, Result>(this: void, work: (event: Event) => Result): (event: Event) => KeepResult<Result>;
}
