import type { ConnectAttempt } from '../spi/device.js';

/** What a client of a broker may do. Without a function everything is allowed. The functions MUST be fast. */
export interface BrokerRights {
  /** Whether the client may publish on a topic. */
  readonly mayPublish?: (topic: string) => boolean;
  /** Whether the client may subscribe to a filter. */
  readonly maySubscribe?: (filter: string) => boolean;
  /** Whether the client may get the messages of a topic that it subscribed to. */
  readonly mayRead?: (topic: string) => boolean;
}

/** The answer about a client. */
export type BrokerAdmission =
  | ({ readonly kind: 'admitted' } & BrokerRights)
  | { readonly kind: 'refused'; readonly reason: 'bad-credentials' | 'not-authorized' | 'unavailable' | 'banned' };

/** Decides which clients may connect, and what each of them may do. If it throws or rejects, the client is refused with `unavailable`. */
export type BrokerAuthenticate = (attempt: ConnectAttempt) => BrokerAdmission | Promise<BrokerAdmission>;

/** One method of enhanced authentication (MQTT 5, 4.12), such as SCRAM. It begins an exchange for each client that names it. */
export type BrokerAuthMethod = (attempt: ConnectAttempt) => BrokerAuthExchange;

/** Takes what the client sends and says what happens next. If it throws or rejects, the client is refused with `unavailable`. */
export type BrokerAuthExchange = (data: Uint8Array | undefined) => BrokerAuthStep | Promise<BrokerAuthStep>;

/** The next step: the client gets `data` and answers, or the exchange ends. */
export type BrokerAuthStep =
  | { readonly kind: 'continue'; readonly data: Uint8Array }
  | (BrokerAdmission & { readonly data?: Uint8Array });
