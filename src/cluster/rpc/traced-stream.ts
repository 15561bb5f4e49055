import type { Context, Span } from '@opentelemetry/api';
import { Observable } from 'rxjs/internal/Observable';
import { observableKey } from './observable-key.ts';
import type { RpcStream } from './service-types.ts';
import { findCallerTrace, type TraceApi } from './trace-api.ts';

/** Starts and ends spans. There is no error when the stream ended normally or the program stopped reading. */
export interface SpanMaker {
  start(): Span;
  end(span: Span, error?: unknown): void;
}

/**
 * Wraps the result of a streaming call for `traceCalls`, and records an OpenTelemetry span each time that a program
 * reads it. The span lasts from the start of reading to the last item, the failure, or the moment when the program
 * stops. An iterator that is neither read to its end nor closed keeps its span open, as it keeps its call.
 */
export class TracedStream implements RpcStream<unknown> {
  readonly #inner: RpcStream<unknown>;
  readonly #api: TraceApi;
  readonly #maker: SpanMaker;
  /** The trace in which the method was called. Without one, each span belongs to the trace of its reader. */
  readonly #parent: Context | undefined;

  constructor(inner: RpcStream<unknown>, api: TraceApi, maker: SpanMaker) {
    this.#inner = inner;
    this.#api = api;
    this.#maker = maker;
    this.#parent = findCallerTrace(api);
  }

  [Symbol.asyncIterator](): AsyncIterator<unknown, undefined> {
    const { run, end } = this.#startSpan();
    const items = run(() => this.#inner[Symbol.asyncIterator]());
    const endSpanWhenDone = async (
      step: Promise<IteratorResult<unknown>>,
    ): Promise<IteratorResult<unknown, undefined>> => {
      try {
        const result = await step;
        if (result.done !== true) return result;
        end();
        return { done: true, value: undefined };
      } catch (error) {
        end(error);
        throw error;
      }
    };
    return {
      next: async () => endSpanWhenDone(items.next()),
      return: async () => endSpanWhenDone(items.return?.() ?? Promise.resolve({ done: true, value: undefined })),
    };
  }

  async drain(concurrency: number, project: (item: unknown) => unknown): Promise<void> {
    const { run, end } = this.#startSpan();
    try {
      await run(() => this.#inner.drain(concurrency, project));
      end();
    } catch (error) {
      end(error);
      throw error;
    }
  }

  /** Interop method that lets RxJS accept the stream as an Observable, as in `ItemStream`. */
  [observableKey](): Observable<unknown> {
    return this.toObservable();
  }

  toObservable(): Observable<unknown> {
    return new Observable((subscriber) => {
      const { run, end } = this.#startSpan();
      const observer = {
        next: (item: unknown) => subscriber.next(item),
        error: (error: unknown) => {
          end(error);
          subscriber.error(error);
        },
        complete: () => {
          end();
          subscriber.complete();
        },
      };
      const subscription = run(() => this.#inner.toObservable().subscribe(observer));
      return () => {
        subscription.unsubscribe();
        end();
      };
    });
  }

  /** Starts a span. `run` runs work inside of it, and ends it when the work throws. Only the first `end` counts. */
  #startSpan(): { run: <T>(work: () => T) => T; end: (error?: unknown) => void } {
    const { context, trace } = this.#api;
    const parent = this.#parent ?? context.active();
    const span = context.with(parent, () => this.#maker.start());
    let isEnded = false;
    const end = (error?: unknown): void => {
      if (isEnded) return;
      isEnded = true;
      this.#maker.end(span, error);
    };
    const run = <T>(work: () => T): T => {
      try {
        return context.with(trace.setSpan(parent, span), work);
      } catch (error) {
        end(error);
        throw error;
      }
    };
    return { run, end };
  }
}

/** Says whether a result is the stream of a call with many items. */
export function isRpcStream(value: unknown): value is RpcStream<unknown> {
  return typeof value === 'object' && value !== null && 'toObservable' in value && 'drain' in value;
}
