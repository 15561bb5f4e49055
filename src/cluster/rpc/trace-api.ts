import { createRequire } from 'node:module';
import type * as openTelemetry from '@opentelemetry/api';

/** The API of OpenTelemetry. */
export type TraceApi = typeof openTelemetry;

/** A key in a context of OpenTelemetry. It marks a streaming call whose every read gets its trace and its span from `traceCalls`. */
export const tracedReadsKey: unique symbol = Symbol('traced reads');

/** The trace that a streaming call takes from the running code; `undefined` if it is left to the reader. */
export function findCallerTrace(api: TraceApi): openTelemetry.Context | undefined {
  const active = api.context.active();
  return active === api.ROOT_CONTEXT || active.getValue(tracedReadsKey) === true ? undefined : active;
}

/**
 * Loads the API of OpenTelemetry. It has fifty files, which would take a tenth of the start of every process, so it is loaded only when there
 * is something to trace. `require` returns at once, so that the first call after the start of an SDK is traced too.
 */
export function loadTraceApi(): TraceApi {
  return createRequire(import.meta.url)('@opentelemetry/api');
}
