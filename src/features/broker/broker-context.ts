import type { SmallMap } from '../../base/collections/small-map.js';
import type { Clock } from '../../base/clock.js';
import type { LimitedLog } from '../../base/limited-log.js';
import type { Latency } from '../../io/metrics/latency.js';
import type { Message } from '../../io/mqtt/machine/message.js';
import type { Properties } from '../../io/mqtt/machine/packets.js';
import type { ClientGate } from './access/client-gate.js';
import type { LoginQueue } from './admission/login-queue.js';
import type { BrokerDevices } from './devices/device-view.js';
import type { BrokerCounters } from './broker-counters.js';
import type { ClientReports } from './client-reports.js';
import type { ResolvedBrokerLimits } from './options.js';
import type { OnOpened, SessionWish } from './broker-sessions.js';
import type { SessionClient, SessionEntry } from './session-entry.js';
import type { Subscription } from './machine/session.js';
import type { Principal } from '../../cluster/access/principal.js';
import type { Revocation } from '../../cluster/access/revocations.js';
import type { Traffic } from './sys/sys-values.js';
import type { UserQuotas } from './user-quotas.js';

/** What the client of a connection gets from its broker. */
export interface BrokerContext {
  readonly clock: Clock;
  readonly log: LimitedLog;
  readonly limits: ResolvedBrokerLimits;
  readonly counters: BrokerCounters;
  readonly acknowledgements: Latency | undefined;
  readonly traffic: Traffic;
  readonly reports: ClientReports;
  /** Largest packet that clients may send. */
  readonly packetBytesMax: number;
  /** Says who a client is and what it may do. */
  readonly gate: ClientGate;
  readonly logins: LoginQueue;
  readonly users: UserQuotas;
  /** That of the client's listener. */
  readonly mountPoint?: string | undefined;
  /** The device gateway on the same listeners, if there is one. */
  readonly devices?: BrokerDevices | undefined;
  /** The senders of QoS 0 messages that are taken but not yet passed on, also if they have gone. Each has at most one. */
  readonly unfinished: Set<Pick<ClientFacts, 'clientId'>>;
  /** The messages of all clients whose outcome is not known yet, also if their client has gone. */
  readonly waiting: { count: number };
  /** A client id for a client without one. */
  readonly drawClientId: () => string;
  /** Gives a client its session, now or later. Returns what MUST be called if the connection closes before that. */
  readonly openSession: (client: SessionClient, wish: SessionWish, onOpened: OnOpened) => (() => void) | undefined;
  readonly leaveSession: (entry: SessionEntry, reason: string, keepsWill: boolean) => void;
  /** What a client may read has changed. */
  readonly forgetReaders: () => void;
  /** The retained messages for a new subscription, in pages. */
  readonly readRetained: (filter: string) => AsyncIterable<Iterable<Message>>;
  /** A client is connected, or has gone. */
  readonly onClient: (kind: 'connected' | 'disconnected', client: ConnectedClient) => void;
}

/** What others may know of a client. */
export interface ClientFacts {
  readonly clientId: string;
  readonly user: string | undefined;
  readonly remote: string;
  readonly level: number;
}

/** A client with a shared subscription. */
export interface GroupMember {
  readonly principal: Principal;
  /** Empty when its connection has ended. */
  readonly subscriptions: Pick<SmallMap<string, Pick<Subscription, 'text' | 'filter' | 'group'>>, 'size' | 'values'>;
  readonly unsubscribe: SessionEntry['unsubscribe'];
}

/** A client that can be disconnected. */
export interface ConnectedClient extends ClientFacts {
  /** The gate of its listener. */
  readonly gate: ClientGate;
  /** The kind of its listener, such as `wss`. */
  readonly scheme: string;
  /** Set while it has a shared subscription. */
  readonly member: GroupMember | undefined;
  /** It has sent a message at QoS 1 or 2 that is not stored yet. */
  readonly awaitsAcknowledgement: boolean;
  /** It has sent packets that are read but not carried out, or a QoS 0 message that is not yet passed on. */
  readonly hasBacklog: boolean;
  readonly hasWill: boolean;
  /** Its devices outlast its connection until the result is called. `undefined` if its next connection might not take them over. */
  keepDevicesOnline(): (() => void) | undefined;
  /** Disconnects the client. MQTT 5 clients get the reason code, the text and the properties. */
  close(code: number, why: string, properties?: Properties): void;
  /** Disconnects the client without its will. */
  revoke(revocation: Revocation): void;
}
