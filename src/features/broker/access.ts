/**
 * The types with which an application decides who may connect to the MQTT broker, and what each client may do. A login
 * is one way to check a client, such as a password file or a function. Logins are tried in order, until one admits or
 * refuses the client.
 */
import type { ConnectAttempt, DeviceRef } from '../devices/api/device.ts';
import type { LoginPass } from '../devices/api/login-pass.ts';

/** The permissions of a broker's client. An omitted function allows everything. The functions MUST be fast. */
export interface BrokerRights {
  /** Whether the client may publish on a topic. */
  readonly mayPublish?: (topic: string) => boolean;
  /**
   * Whether the client may subscribe to a filter. A member of a `group` takes messages away from the others, so it
   * should be allowed to read all of them.
   */
  readonly maySubscribe?: (filter: string, group?: string) => boolean;
  /** Whether the client may get the messages of a topic that it subscribed to. */
  readonly mayRead?: (topic: string) => boolean;
}

/** The identity, permissions and limits that a login gives to an admitted client. */
export interface BrokerGrant extends BrokerRights {
  /** The verified user, if it is not the user name of CONNECT. */
  readonly user?: string;
  /** When the client is disconnected, in milliseconds since 1970. */
  readonly untilMs?: number;
  /** Whether the client may act as a device. If omitted, the permissions for the device's topics decide. */
  readonly allows?: (device: DeviceRef) => boolean;
  /** Extra information for the device gateway, as `devices.authenticate` returns it in `pass`. */
  readonly pass?: LoginPass | undefined;
  /** Overrides the option `packetsPerSecondMax` for this client. */
  readonly packetsPerSecondMax?: number;
  /** Overrides the option `bytesPerSecondMax` for this client. */
  readonly bytesPerSecondMax?: number;
}

/** The decision to admit or refuse a client. */
export type BrokerAdmission =
  | ({ readonly kind: 'admitted' } & BrokerGrant)
  | { readonly kind: 'refused'; readonly reason: 'bad-credentials' | 'not-authorized' | 'unavailable' | 'banned' };

/**
 * Decides which clients may connect, and what each of them may do. If it throws or rejects, the client is refused with
 * `unavailable`.
 */
export type BrokerAuthenticate = (attempt: ConnectAttempt) => BrokerLoginAnswer | Promise<BrokerLoginAnswer>;

/** The result of a login. `next` means that it does not know the client, so the next login decides. */
export type BrokerLoginAnswer = BrokerAdmission | { readonly kind: 'next' };

/** The result for a client that a login does not know. */
export const nextLogin: BrokerLoginAnswer = { kind: 'next' };

/** The result for a wrong password. */
export const badCredentials: Extract<BrokerAdmission, { readonly kind: 'refused' }> = {
  kind: 'refused',
  reason: 'bad-credentials',
};

/** The permissions of a superuser, whom the ACL file does not limit. */
export const allPermissions: BrokerRights = { mayPublish: () => true, maySubscribe: () => true, mayRead: () => true };

/**
 * One method of enhanced authentication (MQTT 5, 4.12), such as SCRAM. It begins an exchange for each client that names
 * it.
 */
export type BrokerAuthMethod = (attempt: ConnectAttempt) => BrokerAuthExchange;

/**
 * Takes the client's authentication data and returns the next step. If it throws or rejects, the client is refused with
 * `unavailable`.
 */
export type BrokerAuthExchange = (data: Uint8Array | undefined) => BrokerAuthStep | Promise<BrokerAuthStep>;

/** The next step of an exchange: the client gets `data` and responds, or the exchange ends. */
export type BrokerAuthStep =
  | { readonly kind: 'continue'; readonly data: Uint8Array }
  | (BrokerAdmission & { readonly data?: Uint8Array });
