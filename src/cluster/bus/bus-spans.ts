import { matchesSegments, topicToSegments } from '../../base/topic.ts';
import type { BusEvent, PublishOptions } from './api.ts';
import { messagingAttributes, type Tracing } from '../../io/metrics/tracing.ts';
import type { SubscriptionFilter } from './subscription-filter.ts';

/** Publishes or requests inside a span. The options MUST be valid, and `send` gets them with the trace headers added. */
export function traceSend<Options extends PublishOptions, Result>(
  tracing: Tracing,
  {
    operation,
    topic,
    options,
  }: { readonly operation: 'publish' | 'request'; readonly topic: string; readonly options: Options },
  send: (options: Options) => Result,
): Result {
  if (!isTraceable(tracing, topic, options)) return send(options);
  const span = tracing.start({
    name: topic.startsWith('/device/') ? `${operation} /device/{product}/{device}/**` : operation,
    kind: operation === 'publish' ? 'producer' : 'client',
    topic,
    headers: options.headers,
    attributes: messagingAttributes('send', operation, topic),
  });
  return span === undefined ? send(options) : span.run(() => send({ ...options, headers: span.headers }));
}

/** Runs the handler of a subscription or responder inside a span, if the event is part of a trace. */
export function traceHandler(
  tracing: Tracing,
  {
    kind,
    id,
    filter,
  }: { readonly kind: 'consumer' | 'server'; readonly id: string; readonly filter: SubscriptionFilter },
  event: BusEvent,
  handle: (event: BusEvent) => unknown,
): unknown {
  const { topic, headers } = event;
  if (headers['traceparent'] === undefined) return handle(event);
  const template = topic.startsWith('/device/')
    ? '/device/{product}/{device}/**'
    : filter.patterns.find(({ exact, segments }) => !exact && matchesSegments(segments, topicToSegments(topic)))?.text;
  const attributes = {
    ...messagingAttributes('process', 'process', topic),
    'messaging.destination.subscription.name': id,
  };
  const span = tracing.start({ name: `process ${template ?? ''}`.trimEnd(), kind, topic, headers, attributes });
  return span === undefined ? handle(event) : span.run(() => handle(event));
}

function isTraceable(tracing: Tracing, topic: string, options: PublishOptions): boolean {
  try {
    return tracing.mayTrace(topic, options.headers) && typeof topic === 'string';
  } catch {
    // The untraced call will throw the same error to the caller.
    return false;
  }
}
