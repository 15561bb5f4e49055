import type { Context, Span } from '@opentelemetry/api';
import { loadTraceApi } from '../../cluster/rpc/trace-api.ts';
import { packageVersion } from '../../base/version.ts';
import type { SpanAttributes, TracedWork } from '../../io/metrics/tracing.ts';

/** The identity of a span, in hexadecimal digits. */
export interface SpanIds {
  readonly traceId: string;
  readonly spanId: string;
}

/** A span of the trace SDK. */
export interface SdkSpan extends SpanIds {
  readonly parentId: string | undefined;
  /** Trace context and baggage. */
  readonly headers: Readonly<Record<string, string>>;
  /** Runs `work` with this span as the active one. */
  enter<T>(work: () => T): T;
  end(attributes: SpanAttributes, failure: string | undefined): void;
}

/**
 * Our spans that have ended. Timers and sockets keep the context in which they were created, and an ended span must not
 * become a parent.
 */
const endedSpans = new WeakSet<Span>();

/** Passes spans to the OpenTelemetry SDK of the process. */
export class SdkSpans {
  readonly #api = loadTraceApi();
  readonly #tracer = this.#api.trace.getTracer('scalebus', packageVersion);

  current(): SpanIds | undefined {
    return this.#api.trace.getSpanContext(this.#active());
  }

  /**
   * Starts a span, or returns `undefined` if no SDK is registered. With `inherits`, the parent is the active span,
   * unless the headers of `work` belong to another trace. Otherwise the parent comes from those headers.
   */
  start(work: TracedWork, inherits: boolean): SdkSpan | undefined {
    const { context, propagation, trace, ROOT_CONTEXT, SpanKind, SpanStatusCode } = this.#api;
    const { PRODUCER, CONSUMER, CLIENT, SERVER, INTERNAL } = SpanKind;
    const kind = { producer: PRODUCER, consumer: CONSUMER, client: CLIENT, server: SERVER, internal: INTERNAL }[
      work.kind
    ];
    const headerContext = propagation.extract(ROOT_CONTEXT, work.headers ?? {});
    const headerTraceId = trace.getSpanContext(headerContext)?.traceId;
    const parentContext =
      inherits && (headerTraceId === undefined || headerTraceId === this.current()?.traceId)
        ? this.#active()
        : headerContext;
    const span = this.#tracer.startSpan(work.name, { kind, attributes: work.attributes }, parentContext);
    const { traceId, spanId } = span.spanContext();
    const parentId = trace.getSpanContext(parentContext)?.spanId;
    // Without an SDK, the API returns an invalid span, or the parent itself.
    if (!trace.isSpanContextValid(span.spanContext()) || spanId === parentId) return undefined;
    const spanContext = trace.setSpan(parentContext, span);
    const headers = {};
    propagation.inject(spanContext, headers);
    const end: SdkSpan['end'] = (attributes, message) => {
      span.setAttributes(attributes);
      if (message !== undefined) span.setStatus({ code: SpanStatusCode.ERROR, message });
      span.end();
      endedSpans.add(span);
    };
    return { traceId, spanId, parentId, headers, enter: (run) => context.with(spanContext, run), end };
  }

  #active(): Context {
    const { context, trace, ROOT_CONTEXT } = this.#api;
    const span = trace.getActiveSpan();
    return span !== undefined && endedSpans.has(span) ? ROOT_CONTEXT : context.active();
  }
}
