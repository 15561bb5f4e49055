import { AsyncLocalStorage } from 'node:async_hooks';
import { isTelemetryTopic } from '../../cluster/bus/followers.ts';
import type { Clock } from '../../base/clock.ts';
import { ClusterError, errorText, isError, readField } from '../../base/errors.ts';
import { headersBytesMax, headersMax } from '../../base/limits.ts';
import type { Random } from '../../base/random.ts';
import { utf8Length } from '../../base/text.ts';
import { WindowLimit } from '../../base/time/rate-limit.ts';
import { segmentToText } from '../../base/topic.ts';
import {
  type SpanAttributes,
  type TracedWork,
  type TraceSpan,
  traceTopicHeader,
  type Tracing,
} from '../../io/metrics/tracing.ts';
import type { FollowFeed } from '../../host/follow-feed.ts';
import type { SdkSpan, SdkSpans, SpanIds } from './sdk-spans.ts';

export interface TracingDeps {
  readonly node: string;
  readonly clock: Clock;
  readonly random: Random;
  /** Undefined unless the option `telemetry.sdk` is on. */
  readonly sdk: SdkSpans | undefined;
  /** Publishes spans to followers. Undefined if the option `telemetry.follow` is off. */
  readonly feed: FollowFeed | undefined;
}

/** Maximum number of traces per second that a node starts because somebody follows them. */
const tracesPerSecondMax = 100;

/** The parent of a span. `origin` is the topic on which a followed trace began. */
interface Parent extends SpanIds {
  readonly origin: string | undefined;
}

interface OpenSpan extends Parent {
  readonly topic: string;
  isOpen: boolean;
}

/**
 * Creates the spans of one node, which show how an event passes through the cluster. Spans have two destinations: the
 * OpenTelemetry SDK of the process, and followers, which are subscribers to `/trace/…`.
 *
 * For example, while somebody subscribes to `/trace/orders/**`, an event on `/orders/new` starts a trace. That topic is
 * the origin of the trace. It travels in a header, so every node publishes its spans of the trace on
 * `/trace/orders/new`.
 */
export class NodeTracing implements Tracing {
  readonly #deps: TracingDeps;
  readonly #storage = new AsyncLocalStorage<OpenSpan>();
  readonly #spanByError = new WeakMap<Error, OpenSpan>();
  readonly #newTraceLimit = new WindowLimit(tracesPerSecondMax, 1000);

  constructor(deps: TracingDeps) {
    this.#deps = deps;
  }

  /** A cheap check that lets the caller skip `start` for work that is certainly not traced. */
  mayTrace(topic: string, headers: TracedWork['headers']): boolean {
    const { sdk, feed } = this.#deps;
    if (sdk !== undefined || headers?.[traceTopicHeader] !== undefined || this.#current() !== undefined) return true;
    return feed?.followers.mayBeTraced(topic) === true && this.#newTraceLimit.hasCapacity(this.#deps.clock.now());
  }

  /**
   * Returns `undefined` if the work is not traced. An empty `traceTopicHeader` marks an event that must not be traced.
   */
  start(work: TracedWork): TraceSpan | undefined {
    const { kind, topic, headers } = work;
    if (headers?.[traceTopicHeader] === '' || isTelemetryTopic(topic)) return undefined;
    const isReceived = kind === 'consumer' || kind === 'server';
    const parent = this.#findParent(readParent(headers), isReceived);
    // Receiving never starts a trace. It only continues that of the sender.
    if (isReceived && parent === undefined) return undefined;
    const origin = parent?.origin ?? (isReceived ? undefined : this.#chooseOrigin(topic));
    const sdk = this.#deps.sdk?.start(work, !isReceived);
    return origin === undefined && sdk === undefined ? undefined : this.#openSpan(work, parent, origin, sdk);
  }

  /**
   * Returns the trace fields for a log line: those of the span that failed with its error, or else those of the current
   * span.
   */
  logFields(error: unknown): Readonly<Record<string, string>> | undefined {
    const failed = [error, readField(error, 'cause')]
      .filter(isError)
      .map((one) => this.#spanByError.get(one))
      .find(Boolean);
    const span = failed ?? this.#current();
    const ids = failed ?? this.#deps.sdk?.current() ?? span;
    return ids === undefined
      ? undefined
      : { traceId: ids.traceId, spanId: ids.spanId, ...findDevice(span?.topic ?? '') };
  }

  #current(): OpenSpan | undefined {
    const span = this.#storage.getStore();
    return span?.isOpen === true ? span : undefined;
  }

  /**
   * Chooses the parent span. If a handler forwards the headers of its event, the handler's span is a closer parent than
   * the publisher of that event.
   */
  #findParent(fromHeaders: Parent | undefined, isReceived: boolean): Parent | undefined {
    const running = isReceived ? undefined : this.#current();
    return fromHeaders === undefined || fromHeaders.traceId === running?.traceId ? running : fromHeaders;
  }

  /** Returns the origin for a new trace, or `undefined` if nobody follows the topic or the rate limit is reached. */
  #chooseOrigin(rawTopic: string): string | undefined {
    const topic = rawTopic.startsWith('/') ? rawTopic : `/${rawTopic}`;
    return this.#deps.feed?.followers.matches(`/trace${topic}`) === true &&
      this.#newTraceLimit.take(this.#deps.clock.now())
      ? topic
      : undefined;
  }

  #openSpan(
    work: TracedWork,
    parent: Parent | undefined,
    origin: string | undefined,
    sdk: SdkSpan | undefined,
  ): TraceSpan {
    const { node, clock, feed } = this.#deps;
    const { name, kind, topic } = work;
    const { traceId, spanId, parentId } = sdk ?? {
      traceId: parent?.traceId ?? this.#randomHex(4),
      spanId: this.#randomHex(2),
      parentId: parent?.spanId,
    };
    const span: OpenSpan = { traceId, spanId, origin, topic, isOpen: true };
    const attributes = { ...work.attributes, ...deviceAttributes(topic), 'scalebus.node.name': node };
    const [startMs, startedAt] = [clock.wallMs(), clock.now()];
    const end = (thrown?: unknown): void => {
      span.isOpen = false;
      if (isError(thrown)) this.#spanByError.set(thrown, span);
      const error = thrown === undefined ? undefined : errorText(thrown).slice(0, 1000);
      if (thrown !== undefined) Object.assign(attributes, { 'error.type': typeOf(thrown) });
      sdk?.end(attributes, error);
      if (origin === undefined) return;
      const durationMs = Math.round((clock.now() - startedAt) * 1000) / 1000;
      feed?.send(`/trace${origin}`, () => ({
        name,
        node,
        durationMs,
        error: error ?? null,
        kind,
        traceId,
        spanId,
        parentId: parentId ?? null,
        startMs,
        attributes,
      }));
    };
    // A sending span is propagated only in the headers, and does not become the async context: the batches and timers
    // that a send starts also serve other events.
    const isSending = kind === 'producer' || kind === 'client';
    const context = { traceparent: `00-${traceId}-${spanId}-01`, ...sdk?.headers };
    return {
      headers: addHeaders(
        work.headers ?? {},
        origin === undefined ? context : { ...context, [traceTopicHeader]: origin },
      ),
      run: (run) =>
        runToEnd(
          () => (isSending ? run() : this.#storage.run(span, () => (sdk === undefined ? run() : sdk.enter(run)))),
          end,
        ),
      end,
    };
  }

  /** Returns `words` random 32-bit numbers as hexadecimal digits. */
  #randomHex(words: number): string {
    return Array.from({ length: words }, () =>
      this.#deps.random
        .below(2 ** 32)
        .toString(16)
        .padStart(8, '0'),
    ).join('');
  }
}

/** The device that a topic belongs to. */
export function findDevice(topic: string): { readonly product: string; readonly device: string } | undefined {
  const [, product, device = ''] = /^\/device\/([^/]+)\/([^/]+)\//.exec(topic) ?? [];
  return product === undefined ? undefined : { product: segmentToText(product), device: segmentToText(device) };
}

function deviceAttributes(topic: string): SpanAttributes {
  const found = findDevice(topic);
  return found === undefined ? {} : { 'device.id': found.device, 'device.model.identifier': found.product };
}

/** Parses and validates the trace headers. Devices can send them too, with arbitrary content. */
function readParent(headers: TracedWork['headers']): Parent | undefined {
  const text = headers?.['traceparent'];
  if (text === undefined) return undefined;
  const [, traceId, spanId = ''] = /^00-(?!0{32})([\da-f]{32})-([\da-f]{16})-[\da-f]{2}$/.exec(text) ?? [];
  const origin = headers?.[traceTopicHeader];
  return traceId === undefined
    ? undefined
    : { traceId, spanId, origin: origin?.startsWith('/') === true ? origin : undefined };
}

/**
 * Adds trace headers, unless the result would be near the header limits. Rules and edges need room for their headers
 * too.
 */
function addHeaders(headers: TraceSpan['headers'], traceHeaders: TraceSpan['headers']): TraceSpan['headers'] {
  const all = { ...headers, ...traceHeaders };
  const entries = Object.entries(all);
  return entries.length <= headersMax - 8 && utf8Length(entries.join('')) <= headersBytesMax - 1024 ? all : headers;
}

function runToEnd<T>(work: () => T, end: (error?: unknown) => void): T {
  try {
    const result = work();
    if (!(result instanceof Promise)) end();
    else result.then(() => end(), end);
    return result;
  } catch (error) {
    end(error);
    throw error;
  }
}

function typeOf(error: unknown): string {
  if (error instanceof ClusterError) return error.code;
  // `_OTHER` is OpenTelemetry's fallback value for `error.type`.
  return isError(error) ? error.name : '_OTHER';
}
