import type { Resolved } from '../../config/field.ts';
import type { NodeContexts } from '../rpc/node-contexts.ts';
import type { RequestManyOptions } from './api.ts';
import type { EventBus } from './event-bus.ts';
import { requestManyOptions, requestOptions } from './method-fields.ts';

/**
 * Creates the application's view of the bus on a node that uses request contexts. A *context* belongs to a running
 * handler, and holds its metadata, deadline and abort signal. This view adds the metadata to the headers of everything
 * that it sends, and limits requests by the deadline and the signal. The messages of built-in features do not pass
 * through it, and carry no context.
 */
export function createContextBus(bus: EventBus, contexts: NodeContexts): EventBus {
  const toRequestOptions = (declared: RequestReader, given: RequestManyOptions): RequestManyOptions => {
    const options = findValid(declared, given);
    if (options === undefined) return given;
    const timeoutMs = contexts.limitMs(options.timeoutMs);
    // Add no signal if the caller gave a `cancel` token, because the signal would replace it.
    const signal = options.cancel === undefined ? contexts.joinSignal(options.signal) : undefined;
    return { ...contexts.addHeaders(options), timeoutMs, ...(signal && { signal }) };
  };
  return {
    get tracing() {
      return bus.tracing;
    },
    ...(bus.forwarding && { forwarding: bus.forwarding }),
    publish: (topic, value, options = {}) => bus.publish(topic, value, contexts.addHeaders(options)),
    broadcast: (pattern, value, options = {}) => bus.broadcast(pattern, value, contexts.addHeaders(options)),
    publishConfirmed: (topic, value, options = {}) => bus.publishConfirmed(topic, value, contexts.addHeaders(options)),
    publishMany: (topic, values, options = {}) => bus.publishMany(topic, values, contexts.addHeaders(options)),
    publishFrom: (topic, source, options = {}) => bus.publishFrom(topic, source, contexts.addHeaders(options)),
    request: (topic, value, options = {}) => bus.request(topic, value, toRequestOptions(requestOptions, options)),
    requestMany: (topic, value, options = {}) =>
      bus.requestMany(topic, value, toRequestOptions(requestManyOptions, options)),
    subscribe: bus.subscribe.bind(bus),
    respond: bus.respond.bind(bus),
    observe: bus.observe.bind(bus),
    staysLocal: (topic, options) => bus.staysLocal?.(topic, options) === true,
    onFault: (listener) => bus.onFault(listener),
    onUndelivered: (listener) => bus.onUndelivered(listener),
    explain: (topic) => bus.explain(topic),
    tap: (pattern, options) => bus.tap(pattern, options),
    subscriptions: () => bus.subscriptions(),
    links: () => bus.links(),
  };
}

type RequestReader = Pick<typeof requestOptions, 'read'>;

function findValid(declared: RequestReader, options: unknown): Resolved<typeof requestOptions> | undefined {
  try {
    return declared.read('request', options);
  } catch {
    // The bus reads the same options, and rejects with this error.
    return undefined;
  }
}
