/** Creates spans. Modules get the tracer as `bus.tracing`, which is `undefined` while tracing is off. */
export interface Tracing {
  /** A fast check for hot paths. If it returns false, `start` would return no span. */
  mayTrace(topic: string, headers: TracedWork['headers']): boolean;
  /** Returns `undefined` if this work is not traced. MUST NOT throw. */
  start(work: TracedWork): TraceSpan | undefined;
}

/** Header that carries the topic on which the trace began. An empty value means that the event is not traced. */
export const traceTopicHeader = 'trace-topic';

/** Span attributes, keyed by their OpenTelemetry names. */
export type SpanAttributes = Readonly<Record<string, string | number>>;

/** Describes the work on one event that a span would cover. */
export interface TracedWork {
  /** Span name. It must be equal for all events of one kind, so it MUST NOT contain a device id. */
  readonly name: string;
  /**
   * Span kind. `consumer` and `server` spans continue only the trace in the headers. Other kinds can also continue the
   * active span, or start a new trace.
   */
  readonly kind: 'producer' | 'consumer' | 'client' | 'server' | 'internal';
  readonly topic: string;
  readonly headers: Readonly<Record<string, string>> | undefined;
  readonly attributes: SpanAttributes;
}

/** A started span. Either `run` or `end` MUST be called. */
export interface TraceSpan {
  /** The headers of the work, updated so that this span is the parent of downstream spans. */
  readonly headers: Readonly<Record<string, string>>;
  /** Runs the work inside the span, and ends the span when the work has returned, thrown or settled. */
  run<T>(work: () => T): T;
  end(error?: unknown): void;
}

/** Returns the attributes that the OpenTelemetry semantic conventions define for all messaging spans. */
export function messagingAttributes(type: 'send' | 'process', operation: string, destination: string): SpanAttributes {
  return {
    'messaging.system': 'scalebus',
    'messaging.operation.type': type,
    'messaging.operation.name': operation,
    'messaging.destination.name': destination,
  };
}
