import { isDeepStrictEqual } from 'node:util';
import { Observable } from 'rxjs/internal/Observable';
import { innerFrom } from 'rxjs/internal/observable/innerFrom';
import { isAsyncIterable } from 'rxjs/internal/util/isAsyncIterable';
import { isObservable } from 'rxjs/internal/util/isObservable';
import { ClusterError } from '../../base/errors.ts';
import type { Logger } from '../../base/logger.ts';
import { captureContext, runOutside } from '../../io/nodejs/async-context.ts';
import type { CallScope } from './call-scope.ts';
import { emptyStringMap, type StringMap } from './context-meta.ts';
import { captureContextRunner, emitIn, type EnterContext } from './emit-in.ts';
import { guardPipeline, guardUpstream, type PipelineContexts } from './guard-pipeline.ts';
import { OpenContext } from './open-context.ts';

/** The request context of one emitted event, and the function that enters it. */
interface ObservedEvent {
  readonly meta: StringMap;
  readonly enter: EnterContext;
  readonly contexts: PipelineContexts;
}

/**
 * Tracks the request contexts of the events that a program reads with `bus.observe` and RxJS, for `guardPipeline` and
 * `Contexts.keep`. A context carries the strings (`meta`) that the event's publisher has set, such as a user id. Where
 * an operator queues or combines events, the pipeline continues in an empty context rather than in that of another
 * event. `keep` restores the event's own.
 */
export class ObservedContexts {
  readonly #scope: CallScope;
  readonly #logger: Logger;
  /**
   * The context of each emitted event. It is found by object identity and not by headers, because a client's value can
   * look like an event.
   */
  readonly #events = new WeakMap<object, ObservedEvent>();
  /**
   * Each pipeline has its own empty context. It is added here once the pipeline has seen any `meta`, because code that
   * runs in it afterwards may have lost that `meta`, which deserves a warning.
   */
  readonly #contextsWithLostMeta = new WeakSet<OpenContext>();
  /**
   * The root (outermost) contexts in which pipelines run. They show whether a pipeline is subscribed inside another
   * one.
   */
  readonly #pipelineRoots = new WeakSet<OpenContext>();
  #hasWarned = false;

  constructor(scope: CallScope, logger: Logger) {
    this.#scope = scope;
    this.#logger = logger;
  }

  /**
   * Wraps `events`, which emits each event in its handler context, so that RxJS operators piped onto it never process
   * one event in the context of another.
   */
  guard<Event extends object>(events: Observable<Event>): Observable<Event> {
    const emptyContext = new OpenContext(emptyStringMap, []);
    this.#pipelineRoots.add(emptyContext);
    const emptyAsyncContext = runOutside(() => this.#scope.runIn(emptyContext, captureContext));
    // Run in a fresh copy of the async context, so that a callback's `AsyncLocalStorage.enterWith` does not affect the
    // next value.
    const enterEmptyContext: EnterContext = (work) =>
      emptyAsyncContext.runInAsyncScope(captureContext).runInAsyncScope(work);
    const contexts: PipelineContexts = {
      enterEmptyContext,
      createCheck: () => this.#createCheck(emptyContext),
    };
    const recordedEvents = new Observable<Event>((subscriber) =>
      events.subscribe(
        emitIn(subscriber, enterEmptyContext, (event) => {
          if (this.#hasCurrentMeta) this.#contextsWithLostMeta.add(emptyContext);
          this.#pipelineRoots.add(this.#scope.context?.root ?? emptyContext);
          this.#events.set(event, { meta: this.#currentMeta, enter: captureContextRunner(), contexts });
          subscriber.next(event);
        }),
      ),
    );
    return guardPipeline(recordedEvents, contexts);
  }

  /** Runs work in the context of an observed event. Implements `Contexts.keep`. */
  restore(event: unknown, work: () => unknown): unknown {
    const observed = this.#find(event);
    if (observed === undefined) {
      const remedy = "pass the event itself, as this node's bus.observe emits it, and not its value or a copy";
      throw new ClusterError('invalid-value', `context.keep does not know the context of its argument: ${remedy}`);
    }
    const result = observed.enter(work);
    if (!isObservable(result) && !isAsyncIterable(result)) return result;
    // The result starts its work when it is subscribed, so subscribe in the event's context. Its notifications run in
    // the empty context, because its completion may start the work for the next queued event.
    return new Observable((subscriber) => {
      const downstream = emitIn(subscriber, observed.contexts.enterEmptyContext);
      guardUpstream(downstream, observed.contexts);
      return observed.enter(() => innerFrom(result).subscribe(downstream));
    });
  }

  /**
   * Warns once if a pipeline has lost its `meta`. Called when the program reads or sends a context, because the loss is
   * harmless otherwise.
   */
  warnIfLost(context: OpenContext): void {
    if (this.#hasWarned || !this.#contextsWithLostMeta.has(context)) return;
    this.#hasWarned = true;
    this.#logger.warn(
      'an RxJS pipeline works without the meta of its event, because an operator queues or combines events; ' +
        'wrap the callback, as in concatMap(node.context.keep((event) => ...))',
      {},
    );
  }

  /**
   * Creates a check that the current `meta` is right for a value. It must equal the subscriber's `meta`, if the
   * pipeline was subscribed on behalf of a request or an event. If the value is an observed event, it must also equal
   * that event's `meta`, because `scan` can re-emit an earlier event.
   */
  #createCheck(emptyContext: OpenContext): (value: unknown) => boolean {
    const root = this.#scope.context?.root;
    const isNested = root !== undefined && this.#pipelineRoots.has(root);
    const subscriberMeta = isNested || this.#hasCurrentMeta ? this.#currentMeta : undefined;
    if (this.#hasCurrentMeta) this.#contextsWithLostMeta.add(emptyContext);
    const fits = (meta: StringMap | undefined): boolean =>
      meta === undefined || isDeepStrictEqual(meta, this.#currentMeta);
    return (value) => fits(subscriberMeta) && fits(this.#find(value)?.meta);
  }

  get #currentMeta(): StringMap {
    return this.#scope.context?.meta ?? emptyStringMap;
  }

  get #hasCurrentMeta(): boolean {
    return Object.keys(this.#currentMeta).length > 0;
  }

  #find(value: unknown): ObservedEvent | undefined {
    return typeof value === 'object' && value !== null ? this.#events.get(value) : undefined;
  }
}
