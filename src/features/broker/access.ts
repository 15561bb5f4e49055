import type { ConnectAttempt, DeviceRef } from '../devices/api/device.js';
import type { LoginPass } from '../devices/api/login-pass.js';

/** What a client of a broker may do. Without a function everything is allowed. The functions MUST be fast. */
export interface BrokerRights {
  /** Whether the client may publish on a topic. */
  readonly mayPublish?: (topic: string) => boolean;
  /** Whether the client may subscribe to a filter. A member of a `group` takes messages away from the others, so it should be allowed to read all of them. */
  readonly maySubscribe?: (filter: string, group?: string) => boolean;
  /** Whether the client may get the messages of a topic that it subscribed to. */
  readonly mayRead?: (topic: string) => boolean;
}

/** What a login says about a client that it admits. */
export interface BrokerGrant extends BrokerRights {
  /** The verified user, if it is not the user name of CONNECT. */
  readonly user?: string;
  /** When the client is disconnected, in milliseconds since 1970. */
  readonly untilMs?: number;
  /** Whether the client may speak for a device. Without it, the permissions for its topics decide. */
  readonly allows?: (device: DeviceRef) => boolean;
  /** As `devices.authenticate` gives it. */
  readonly pass?: LoginPass | undefined;
  /** Replaces the option of this name for this client. */
  readonly packetsPerSecondMax?: number;
  /** Replaces the option of this name for this client. */
  readonly bytesPerSecondMax?: number;
}

/** The answer about a client. */
export type BrokerAdmission =
  | ({ readonly kind: 'admitted' } & BrokerGrant)
  | { readonly kind: 'refused'; readonly reason: 'bad-credentials' | 'not-authorized' | 'unavailable' | 'banned' };

/** Decides which clients may connect, and what each of them may do. If it throws or rejects, the client is refused with `unavailable`. */
export type BrokerAuthenticate = (attempt: ConnectAttempt) => BrokerLoginAnswer | Promise<BrokerLoginAnswer>;

/** `next`: this login does not know the client, so the next one decides. */
export type BrokerLoginAnswer = BrokerAdmission | { readonly kind: 'next' };

/** The answer for a client that a login does not know. */
export const nextLogin: BrokerLoginAnswer = { kind: 'next' };

/** The answer for a wrong password. */
export const badCredentials: Extract<BrokerAdmission, { readonly kind: 'refused' }> = {
  kind: 'refused',
  reason: 'bad-credentials',
};

/** The rights of a superuser, whom the ACL file does not limit. */
export const allRights: BrokerRights = { mayPublish: () => true, maySubscribe: () => true, mayRead: () => true };

/** One method of enhanced authentication (MQTT 5, 4.12), such as SCRAM. It begins an exchange for each client that names it. */
export type BrokerAuthMethod = (attempt: ConnectAttempt) => BrokerAuthExchange;

/** Takes what the client sends and says what happens next. If it throws or rejects, the client is refused with `unavailable`. */
export type BrokerAuthExchange = (data: Uint8Array | undefined) => BrokerAuthStep | Promise<BrokerAuthStep>;

/** The next step: the client gets `data` and answers, or the exchange ends. */
export type BrokerAuthStep =
  | { readonly kind: 'continue'; readonly data: Uint8Array }
  | (BrokerAdmission & { readonly data?: Uint8Array });
