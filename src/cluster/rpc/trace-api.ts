import { createRequire } from 'node:module';
import type * as openTelemetry from '@opentelemetry/api';

/** The API of OpenTelemetry. */
export type TraceApi = typeof openTelemetry;

/**
 * OpenTelemetry context key that `traceCalls` sets while it creates a streaming call. That interceptor starts a span
 * each time the stream is read, so the call must not capture the caller's trace itself.
 */
export const tracedReadsKey: unique symbol = Symbol('traced reads');

/**
 * The trace that a streaming call inherits from the running code. `undefined` if the reader's trace is used instead.
 */
export function findCallerTrace(api: TraceApi): openTelemetry.Context | undefined {
  const active = api.context.active();
  return active === api.ROOT_CONTEXT || active.getValue(tracedReadsKey) === true ? undefined : active;
}

/**
 * Loads the OpenTelemetry API on demand. Its fifty files would take a tenth of the startup time of every process.
 * `require` is synchronous, so the first call after the start of an SDK is traced too.
 */
export function loadTraceApi(): TraceApi {
  return createRequire(import.meta.url)('@opentelemetry/api');
}
