/** Makes spans. A module finds it as `bus.tracing`, which is `undefined` while nothing is traced. */
export interface Tracing {
  /** A fast check for hot paths: if it is false, `start` gives no span. */
  mayTrace(topic: string, headers: TracedWork['headers']): boolean;
  /** Returns `undefined` if this work is not traced. MUST NOT throw. */
  start(work: TracedWork): TraceSpan | undefined;
}

/** The header with the topic on which a followed trace began. If it is empty, the event is not traced. */
export const traceTopicHeader = 'trace-topic';

/** Attributes of a span, under the names of OpenTelemetry. */
export type SpanAttributes = Readonly<Record<string, string | number>>;

/** Work on one event. */
export interface TracedWork {
  /** The same for all events of one kind, so it MUST NOT hold the id of a device. */
  readonly name: string;
  /** `consumer` and `server` continue the trace in the headers. The others also continue the running span, or begin a trace. */
  readonly kind: 'producer' | 'consumer' | 'client' | 'server' | 'internal';
  readonly topic: string;
  readonly headers: Readonly<Record<string, string>> | undefined;
  readonly attributes: SpanAttributes;
}

/** A span that has begun. Either `run` or `end` MUST be called. */
export interface TraceSpan {
  /** The headers of the work, with this span as the parent of what follows. */
  readonly headers: Readonly<Record<string, string>>;
  /** Runs the work inside the span, and ends the span when the work has returned, thrown or settled. */
  run<T>(work: () => T): T;
  end(error?: unknown): void;
}

/** The attributes that OpenTelemetry's conventions give to all work on messages. */
export function messagingAttributes(type: 'send' | 'process', operation: string, destination: string): SpanAttributes {
  return {
    'messaging.system': 'scalebus',
    'messaging.operation.type': type,
    'messaging.operation.name': operation,
    'messaging.destination.name': destination,
  };
}
