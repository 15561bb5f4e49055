import { metaHeader } from '../rpc/context-meta.js';
import type { PublishOptions } from './api.js';
import type { BusBypass } from './bypass.js';
import type { EventBus } from './event-bus.js';
import { builtIn } from './subscribe-options.js';

/** The public bus plus the internal methods that features need. */
export type FeatureBus = EventBus & { readonly bypass: BusBypass };

/**
 * Creates the view of a node's bus that the features of scalebus use. It marks their subscriptions and responders as
 * built in, which distinguishes them from those of the application. Built-in handlers run without the application's
 * request context and middleware, and continue while the node drains.
 */
export function createBuiltInBus(bus: FeatureBus): FeatureBus {
  const mark = { [builtIn]: true };
  // A node that does not use request contexts normally strips their metadata header from what it sends. Marking the
  // options as built in preserves the header for an event that a feature only relays, such as a delayed one from
  // `publishAt`.
  const relay = <Options extends PublishOptions>(options: Options | undefined): Options | undefined =>
    options?.headers?.[metaHeader] === undefined ? options : { ...options, ...mark };
  return {
    get tracing() {
      return bus.tracing;
    },
    ...(bus.forwarding && { forwarding: bus.forwarding }),
    bypass: bus.bypass,
    subscribe: (patterns, handler, options) => bus.subscribe(patterns, handler, { ...options, ...mark }),
    respond: (patterns, handler, options) => bus.respond(patterns, handler, { ...options, ...mark }),
    observe: (patterns, options) => bus.observe(patterns, { ...options, ...mark }),
    publish: (topic, value, options) => bus.publish(topic, value, relay(options)),
    broadcast: (pattern, value, options) => bus.broadcast(pattern, value, relay(options)),
    publishConfirmed: (topic, value, options) => bus.publishConfirmed(topic, value, relay(options)),
    publishMany: (topic, values, options) => bus.publishMany(topic, values, relay(options)),
    publishFrom: (topic, source, options) => bus.publishFrom(topic, source, options),
    staysLocal: (topic, options) => bus.staysLocal?.(topic, options) === true,
    request: (topic, value, options) => bus.request(topic, value, relay(options)),
    requestMany: (topic, value, options) => bus.requestMany(topic, value, relay(options)),
    onFault: (listener) => bus.onFault(listener),
    onUndelivered: (listener) => bus.onUndelivered(listener),
    explain: (topic) => bus.explain(topic),
    tap: (pattern, options) => bus.tap(pattern, { ...options, ...mark }),
    subscriptions: () => bus.subscriptions(),
    links: () => bus.links(),
  };
}
