import { metaHeader } from '../rpc/context-meta.ts';
import type { PublishOptions } from './api.ts';
import type { BusCore } from './bus-core.ts';
import type { EventBus } from './event-bus.ts';
import { builtIn } from './subscribe-options.ts';

/** The public bus plus the internal methods that features need. */
export type FeatureBus = EventBus & Pick<BusCore, 'bypass' | 'versionMismatches' | 'whenKnown'>;

/**
 * Creates the view of a node's bus that the features of scalebus use. It marks their subscriptions and responders as
 * built in, which distinguishes them from those of the application. Built-in handlers run without the application's
 * request context and middleware, and continue while the node drains.
 */
export function createBuiltInBus(bus: FeatureBus): FeatureBus {
  const builtInMarker = { [builtIn]: true };
  // A node that does not use request contexts normally strips their metadata header from what it sends. Marking the
  // options as built in preserves the header for an event that a feature only relays, such as a delayed one from
  // `publishAt`.
  const preserveContextHeader = <Options extends PublishOptions>(options: Options | undefined): Options | undefined =>
    options?.headers?.[metaHeader] === undefined ? options : { ...options, ...builtInMarker };
  return {
    get tracing() {
      return bus.tracing;
    },
    ...(bus.forwarding && { forwarding: bus.forwarding }),
    bypass: bus.bypass,
    versionMismatches: bus.versionMismatches,
    subscribe: (patterns, handler, options) => bus.subscribe(patterns, handler, { ...options, ...builtInMarker }),
    respond: (patterns, handler, options) => bus.respond(patterns, handler, { ...options, ...builtInMarker }),
    observe: (patterns, options) => bus.observe(patterns, { ...options, ...builtInMarker }),
    publish: (topic, value, options) => bus.publish(topic, value, preserveContextHeader(options)),
    broadcast: (pattern, value, options) => bus.broadcast(pattern, value, preserveContextHeader(options)),
    publishConfirmed: (topic, value, options) => bus.publishConfirmed(topic, value, preserveContextHeader(options)),
    publishMany: (topic, values, options) => bus.publishMany(topic, values, preserveContextHeader(options)),
    publishFrom: (topic, source, options) => bus.publishFrom(topic, source, options),
    staysLocal: (topic, options) => bus.staysLocal?.(topic, options) === true,
    request: (topic, value, options) => bus.request(topic, value, preserveContextHeader(options)),
    requestMany: (topic, value, options) => bus.requestMany(topic, value, preserveContextHeader(options)),
    onFault: (listener) => bus.onFault(listener),
    onUndelivered: (listener) => bus.onUndelivered(listener),
    explain: (topic) => bus.explain(topic),
    tap: (pattern, options) => bus.tap(pattern, { ...options, ...builtInMarker }),
    subscriptions: () => bus.subscriptions(),
    links: () => bus.links(),
    whenKnown: (done) => bus.whenKnown(done),
  };
}
