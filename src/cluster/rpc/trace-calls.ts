import type { Span, SpanKind, SpanOptions, Tracer } from '@opentelemetry/api';
import { ClusterError, errorText, readField } from '../../base/errors.ts';
import { isThenable } from '../../base/thenable.ts';
import type { ClientInterceptor, ServerInterceptor } from './service-types.ts';
import { loadTraceApi, type TraceApi, tracedReadsKey } from './trace-api.ts';
import { isRpcStream, type SpanMaker, TracedStream } from './traced-stream.ts';

/** The interceptors for both sides, for `createNode({ rpc: traceCalls() })`. */
export interface CallTracing {
  readonly clientInterceptors: readonly ClientInterceptor[];
  readonly serverInterceptors: readonly ServerInterceptor[];
}

/**
 * Makes spans for each call, named `service/method`: one at the caller, from the call to its response, and a child
 * around the handler, also when that runs on another node. For streams and channels the caller's span lasts while a
 * program reads the items, and the handler's span ends when the handler returns. Nothing is recorded unless the process
 * has a trace SDK. Trace context and baggage are sent with calls even without these spans.
 */
export function traceCalls(tracer?: Tracer): CallTracing {
  const api = loadTraceApi();
  const tracing: Tracing = { api, tracer: tracer ?? api.trace.getTracer('scalebus') };
  const { CLIENT, SERVER } = api.SpanKind;
  return {
    clientInterceptors: [
      (call, next) => {
        const work: SpanSubject = { service: call.service, method: call.method, kind: CLIENT };
        if (call.kind !== 'stream' && call.kind !== 'channel') return inSpan(tracing, work, () => next(call));
        // The key tells the call not to capture the current trace, because `TracedStream` starts a span for each read.
        const items = api.context.with(api.context.active().setValue(tracedReadsKey, true), () => next(call));
        return isRpcStream(items) ? new TracedStream(items, api, spansOf(tracing, work)) : items;
      },
    ],
    serverInterceptors: [
      (input, { service, method }, next) => inSpan(tracing, { service, method, kind: SERVER }, () => next(input)),
    ],
  };
}

interface Tracing {
  readonly api: TraceApi;
  readonly tracer: Tracer;
}

interface SpanSubject {
  readonly service: string;
  readonly method: string;
  readonly kind: SpanKind;
}

function spansOf({ api, tracer }: Tracing, work: SpanSubject): SpanMaker {
  return {
    start: () => tracer.startSpan(nameOf(work), optionsOf(work)),
    end: (span, error) => {
      if (error === undefined) span.end();
      else endWithError(api, span, error);
    },
  };
}

function nameOf({ service, method }: SpanSubject): string {
  return `${service}/${method}`;
}

/**
 * The attributes of OpenTelemetry's semantic conventions for RPC. `rpc.system` and `rpc.service` are the names before
 * they were stable.
 */
function optionsOf(work: SpanSubject): SpanOptions {
  const names = { 'rpc.system.name': 'scalebus', 'rpc.method': nameOf(work) };
  return { kind: work.kind, attributes: { ...names, 'rpc.system': 'scalebus', 'rpc.service': work.service } };
}

function inSpan({ api, tracer }: Tracing, work: SpanSubject, run: () => unknown): unknown {
  return tracer.startActiveSpan(nameOf(work), optionsOf(work), (span) => {
    try {
      const result = run();
      if (!isThenable(result)) {
        span.end();
        return result;
      }
      return Promise.resolve(result).then(
        (value: unknown) => {
          span.end();
          return value;
        },
        (error: unknown) => {
          endWithError(api, span, error);
          throw error;
        },
      );
    } catch (error) {
      endWithError(api, span, error);
      throw error;
    }
  });
}

function endWithError(api: TraceApi, span: Span, error: unknown): void {
  const message = errorText(error);
  span.recordException(error instanceof Error ? error : message);
  span.setAttribute('error.type', typeOf(error));
  span.setStatus({ code: api.SpanStatusCode.ERROR, message });
  span.end();
}

/** The code of a `ClusterError`, else the name of the class. `_OTHER` is the convention for everything else. */
function typeOf(error: unknown): string {
  if (error instanceof ClusterError) return error.code;
  const name = readField(error, 'name');
  return typeof name === 'string' && name !== '' ? name : '_OTHER';
}
