/**
 * Translates the node's built-in methods for logins of a tenant. A tenant uses its own topic names: `input` maps them
 * to the names that they have in the cluster, and `output` maps results back and omits what the tenant must not see.
 */
import { findOwnEvent, toClusterPatterns, toOwnMessage, toPublishedTopic } from '../cluster/access/tenant-bus.ts';
import type { BusEvent, Receipt } from '../cluster/bus/api.ts';
import type { ServiceInstance } from '../cluster/rpc/api.ts';
import { type TenantCall, unchanged } from '../host/operations/tenant-call.ts';
import { tenantTagsFor040 } from '../host/upgrade-from-0.4.ts';
import type { GuestInterest, GuestMessage } from './guests/guest-contract.ts';

const toMessage = (message: GuestMessage, tenant: string): GuestMessage => ({
  ...message,
  topic: toPublishedTopic(tenant, message.topic),
});

/** `publish` for a tenant. */
export const publishOfTenant: TenantCall<GuestMessage, Receipt> = { input: toMessage, output: unchanged };

/** `request` and `requestMany` for a tenant. */
export const requestOfTenant: TenantCall<GuestMessage, BusEvent> = {
  input: toMessage,
  output: (response, tenant) => toOwnMessage(tenant, response),
};

/** `subscribe` for a tenant. */
export const subscribeOfTenant: TenantCall<GuestInterest, BusEvent> = {
  input: ({ patterns }, tenant) => ({ patterns: toClusterPatterns(tenant, patterns) }),
  output: (event, tenant) => findOwnEvent(tenant, event),
};

/**
 * `instances` for a tenant: one per node, without its real id or the node's tags. An instance id can name another
 * tenant's history, and the node's tags belong to the operator.
 */
export const instancesOfTenant: TenantCall<{ readonly service?: string }, readonly ServiceInstance[]> = {
  input: unchanged,
  output: (instances) =>
    Array.from(new Map(instances.map((one) => [one.node, one])).values(), (one) => ({
      ...one,
      id: 'node',
      tags: Object.fromEntries(Object.entries(one.tags).filter(([name]) => tenantTagsFor040.has(name))),
    })),
};
