import { findOwnEvent, toClusterPatterns, toOwnAnswer, toPublishedTopic } from '../cluster/access/tenant-bus.js';
import type { BusEvent, Receipt } from '../cluster/bus/api.js';
import { type TenantCall, unchanged } from '../host/operations/tenant-call.js';
import type { GuestInterest, GuestMessage } from './guests/guest-contract.js';

const toMessage = (message: GuestMessage, tenant: string): GuestMessage => ({
  ...message,
  topic: toPublishedTopic(tenant, message.topic),
});

/** `publish` for a tenant. */
export const publishOfTenant: TenantCall<GuestMessage, Receipt> = { input: toMessage, output: unchanged };

/** `request` and `requestMany` for a tenant. */
export const requestOfTenant: TenantCall<GuestMessage, BusEvent> = {
  input: toMessage,
  output: (answer, tenant) => toOwnAnswer(tenant, answer),
};

/** `subscribe` for a tenant. */
export const subscribeOfTenant: TenantCall<GuestInterest, BusEvent> = {
  input: ({ patterns }, tenant) => ({ patterns: toClusterPatterns(tenant, patterns) }),
  output: (event, tenant) => findOwnEvent(tenant, event),
};
