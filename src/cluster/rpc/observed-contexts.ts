import { isDeepStrictEqual } from 'node:util';
import { Observable } from 'rxjs/internal/Observable';
import { innerFrom } from 'rxjs/internal/observable/innerFrom';
import { isAsyncIterable } from 'rxjs/internal/util/isAsyncIterable';
import { isObservable } from 'rxjs/internal/util/isObservable';
import { ClusterError } from '../../base/errors.js';
import type { Logger } from '../../base/logger.js';
import { captureContext, runOutside } from '../../io/nodejs/async-context.js';
import type { CallScope } from './call-scope.js';
import { noTexts, type Texts } from './context-meta.js';
import { captureEntry, emitIn, type EnterContext } from './emit-in.js';
import { guardPipeline, guardUpstream, type PipelineContexts } from './guard-pipeline.js';
import { OpenContext } from './open-context.js';

interface Observed {
  readonly meta: Texts;
  readonly enter: EnterContext;
  readonly contexts: PipelineContexts;
}

/** The contexts of the events that a program reads with RxJS. */
export class ObservedContexts {
  readonly #scope: CallScope;
  readonly #logger: Logger;
  /** By identity and not by headers, because the value of a client can look like an event. */
  readonly #events = new WeakMap<object, Observed>();
  /** The empty contexts of the pipelines that have had some `meta` to lose. */
  readonly #lost = new WeakSet<OpenContext>();
  /** The roots of the contexts in which pipelines run. */
  readonly #roots = new WeakSet<OpenContext>();
  #hasWarned = false;

  constructor(scope: CallScope, logger: Logger) {
    this.#scope = scope;
    this.#logger = logger;
  }

  /** `events` emits in the context of a handler. See `guardPipeline`. */
  guard<Event extends object>(events: Observable<Event>): Observable<Event> {
    const empty = new OpenContext(noTexts, []);
    this.#roots.add(empty);
    const outside = runOutside(() => this.#scope.runIn(empty, captureContext));
    // In a copy, `enterWith` does not reach the next value.
    const leave: EnterContext = (work) => outside.runInAsyncScope(captureContext).runInAsyncScope(work);
    const contexts: PipelineContexts = { leave, createCheck: () => this.#createCheck(empty) };
    const noted = new Observable<Event>((subscriber) =>
      events.subscribe(
        emitIn(subscriber, leave, (event) => {
          if (this.#hasMeta) this.#lost.add(empty);
          this.#roots.add(this.#scope.context?.root ?? empty);
          this.#events.set(event, { meta: this.#meta, enter: captureEntry(), contexts });
          subscriber.next(event);
        }),
      ),
    );
    return guardPipeline(noted, contexts);
  }

  /** See `Contexts.keep`. */
  restore(event: unknown, work: () => unknown): unknown {
    const observed = this.#find(event);
    if (observed === undefined) {
      const remedy = "pass the event itself, as this node's bus.observe emits it, and not its value or a copy";
      throw new ClusterError('invalid-value', `context.keep does not know the context of its argument: ${remedy}`);
    }
    const result = observed.enter(work);
    if (!isObservable(result) && !isAsyncIterable(result)) return result;
    // Its work begins with the subscription, and its end starts the next event of a queue.
    return new Observable((subscriber) => {
      const last = emitIn(subscriber, observed.contexts.leave);
      guardUpstream(last, observed.contexts);
      return observed.enter(() => innerFrom(result).subscribe(last));
    });
  }

  /** Called when the program reads or sends a context. A pipeline that does neither has lost nothing. */
  warnIfLost(context: OpenContext): void {
    if (this.#hasWarned || !this.#lost.has(context)) return;
    this.#hasWarned = true;
    this.#logger.warn(
      'an RxJS pipeline works without the meta of its event, because an operator queues or combines events; ' +
        'wrap the callback, as in concatMap(node.context.keep((event) => ...))',
      {},
    );
  }

  /** A pipeline that is subscribed for a user or an event may work for that, or for the publisher. And `scan` can bring back an earlier event. */
  #createCheck(empty: OpenContext): (value: unknown) => boolean {
    const root = this.#scope.context?.root;
    const isNested = root !== undefined && this.#roots.has(root);
    const ofSubscriber = isNested || this.#hasMeta ? this.#meta : undefined;
    if (this.#hasMeta) this.#lost.add(empty);
    const fits = (meta: Texts | undefined): boolean => meta === undefined || isDeepStrictEqual(meta, this.#meta);
    return (value) => fits(ofSubscriber) && fits(this.#find(value)?.meta);
  }

  get #meta(): Texts {
    return this.#scope.context?.meta ?? noTexts;
  }

  get #hasMeta(): boolean {
    return Object.keys(this.#meta).length > 0;
  }

  #find(value: unknown): Observed | undefined {
    return typeof value === 'object' && value !== null ? this.#events.get(value) : undefined;
  }
}
