import type { Clock, MonotonicMs } from '../core/clock.js';
import type { LimitedLog } from '../core/limited-log.js';
import type { Message } from '../protocol/mqtt/message.js';
import type { Properties } from '../protocol/mqtt/packets.js';
import type { Session, Subscription } from '../protocol/mqtt/session.js';
import type { ConnectAttempt } from '../spi/device.js';
import type { BrokerAdmission } from './access.js';
import type { AskStep } from './auth-exchange.js';
import type { BrokerCounters } from './broker-counters.js';
import type { ResolvedBrokerLimits } from './broker-options.js';
import type { SessionClient, SessionEntry, SessionWish, Will } from './broker-sessions.js';

/** What the client of a connection gets from its broker. */
export interface BrokerContext {
  readonly clock: Clock;
  readonly log: LimitedLog;
  readonly limits: ResolvedBrokerLimits;
  readonly counters: BrokerCounters;
  /** Largest packet that clients may send. */
  readonly packetBytesMax: number;
  /** Says who a client is and what it may do. */
  readonly authenticate: (attempt: ConnectAttempt) => BrokerAdmission | Promise<BrokerAdmission>;
  /** Begins an exchange of enhanced authentication; `undefined` for an unknown method. */
  readonly beginExchange: (method: string, attempt: ConnectAttempt) => AskStep | undefined;
  /** A client id for a client without one. */
  readonly drawClientId: () => string;
  /** Gives a client its session, or returns the reason code of a refusal. */
  readonly openSession: (
    client: SessionClient,
    wish: SessionWish,
  ) => { readonly entry: SessionEntry; readonly isPresent: boolean } | number;
  readonly leaveSession: (entry: SessionEntry, client: SessionClient, will: Will | undefined) => void;
  /** Publishes a message. Returns the reason code of its acknowledgement, later if something has to be waited for. */
  readonly publish: (message: Message) => number | Promise<number>;
  /** Adds a subscription. Resolves when messages for it can come from every node; returns `undefined` if that is so already. */
  readonly subscribe: (session: Session, subscription: Subscription) => Promise<void> | undefined;
  readonly unsubscribe: (session: Session, text: string) => boolean;
  readonly findRetained: (filter: string, now: MonotonicMs) => Iterator<Message>;
  /** A client is connected, or has gone. */
  readonly onClient: (kind: 'connected' | 'disconnected', client: ConnectedClient, reason?: string) => void;
}

/** What others may know of a client. */
export interface ClientFacts {
  readonly clientId: string;
  readonly user: string | undefined;
  readonly remote: string;
  readonly level: number;
}

/** A client that can be disconnected. */
export interface ConnectedClient extends ClientFacts {
  readonly connectedAt: MonotonicMs;
  /** Disconnects the client. MQTT 5 clients get the reason code, the text and the properties. */
  close(code: number, why: string, properties?: Properties): void;
}
