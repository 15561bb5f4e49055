/**
 * Isolates tenants on the event bus. A tenant is a customer who shares the cluster, and all its topics lie below
 * `/$tenant/NAME`. The tenant never sees that prefix: its *own* topic `/room/1` is `/$tenant/acme/room/1` in
 * *cluster-wide* form. A tenant's rules and console sessions reach the bus through `toTenantBus`, which translates in
 * both directions.
 */
import { ClusterError } from '../../base/errors.ts';
import { busRootOf } from '../../base/tenant-names.ts';
import { measurePattern, normalizeTopic } from '../../base/topic.ts';
import type { BusApi, BusEvent, BusSubscription } from '../bus/api.ts';
import { isHistoryRecordTopic } from '../bus/followers.ts';
import { isNodeStatusTopic, createStatusEventRefusal } from './system-names.ts';

/** Converts a tenant's topic to its cluster-wide form. Throws `invalid-topic`. */
export function toClusterTopic(tenant: string, topic: string): string {
  return busRootOf(tenant) + normalizeTopic(topic);
}

/**
 * Like `toClusterTopic`, for publishing. Throws `unauthorized` for topics that only nodes may write: status events, and
 * the commands and alarms for a history.
 */
export function toPublishedTopic(tenant: string, topic: string): string {
  const normalizedTopic = normalizeTopic(topic);
  if (isHistoryRecordTopic(normalizedTopic)) {
    throw new ClusterError('unauthorized', 'only nodes write commands and alarms into a history', { ran: false });
  }
  if (!isNodeStatusTopic(normalizedTopic)) return toClusterTopic(tenant, topic);
  throw createStatusEventRefusal();
}

/**
 * Converts a tenant's patterns to their cluster-wide form, in which they match only that tenant's topics. Throws
 * `invalid-topic`.
 */
export function toClusterPatterns(tenant: string, patterns: string | readonly string[]): string[] {
  return [patterns].flat().map((pattern) => {
    // Called only to validate the pattern.
    measurePattern(pattern);
    return `${busRootOf(tenant)}${pattern.startsWith('/') ? '' : '/'}${pattern}`;
  });
}

/**
 * Converts a cluster-wide topic or pattern to the tenant's form. Returns `undefined` if it does not belong to the
 * tenant.
 */
export function findOwnTopic(tenant: string, topic: string): string | undefined {
  const root = busRootOf(tenant);
  return topic.startsWith(root) && topic.charAt(root.length) === '/' ? topic.slice(root.length) : undefined;
}

/**
 * Converts an event to the tenant's form. Returns `undefined` if it does not belong to the tenant, as with a
 * cluster-wide broadcast.
 */
export function findOwnEvent(tenant: string, event: BusEvent): BusEvent | undefined {
  const topic = findOwnTopic(tenant, event.topic);
  if (topic === undefined) return undefined;
  const { value, headers, source, captures } = event;
  return { topic, value, headers, source, captures };
}

/**
 * Converts a response, or a request for a responder, to the tenant's form. A topic outside the tenant becomes empty.
 */
export function toOwnMessage(tenant: string, response: BusEvent): BusEvent {
  const { value, headers, source, captures } = response;
  return { topic: findOwnTopic(tenant, response.topic) ?? '', value, headers, source, captures };
}

/** Returns a view of the bus that contains only the tenant's topics. Without a tenant, returns the bus itself. */
export function toTenantBus(bus: BusApi, tenant: string | undefined): BusApi {
  if (tenant === undefined) return bus;
  const toCluster = (topic: string): string => toPublishedTopic(tenant, topic);
  return {
    publish: (topic, value, options) => bus.publish(toCluster(topic), value, options),
    publishConfirmed: async (topic, value, options) => bus.publishConfirmed(toCluster(topic), value, options),
    broadcast: () => {
      throw new ClusterError('unauthorized', 'a tenant cannot broadcast', { ran: false });
    },
    request: async (topic, value, options) => toOwnMessage(tenant, await bus.request(toCluster(topic), value, options)),
    async *requestMany(topic, value, options) {
      for await (const response of bus.requestMany(toCluster(topic), value, options)) {
        yield toOwnMessage(tenant, response);
      }
    },
    subscribe: (patterns, handler, options) => {
      const deliver = (event: BusEvent): unknown => {
        const tenantEvent = findOwnEvent(tenant, event);
        return tenantEvent && handler(tenantEvent);
      };
      return toOwnSubscription(tenant, bus.subscribe(toClusterPatterns(tenant, patterns), deliver, options));
    },
    respond: (patterns, handler, options) => {
      const clusterPatterns = toClusterPatterns(tenant, patterns);
      const responder = bus.respond(
        clusterPatterns,
        (event, context) => handler(toOwnMessage(tenant, event), context),
        options,
      );
      return toOwnSubscription(tenant, responder);
    },
  };
}

function toOwnSubscription(tenant: string, subscription: BusSubscription): BusSubscription {
  return {
    id: subscription.id,
    get stats() {
      return subscription.stats;
    },
    get revision() {
      return subscription.revision;
    },
    ready: (options) => subscription.ready(options),
    update: (patterns, only) => subscription.update(toClusterPatterns(tenant, patterns), only),
    stop: () => subscription.stop(),
    [Symbol.asyncDispose]: () => subscription[Symbol.asyncDispose](),
  };
}
