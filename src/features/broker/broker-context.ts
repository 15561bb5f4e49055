import type { SmallMap } from '../../base/collections/small-map.ts';
import type { Clock } from '../../base/clock.ts';
import type { LimitedLog } from '../../base/limited-log.ts';
import type { Latency } from '../../io/metrics/latency.ts';
import type { Message } from '../../io/mqtt/machine/message.ts';
import type { Properties } from '../../io/mqtt/machine/packets.ts';
import type { ClientGate } from './access/client-gate.ts';
import type { LoginQueue } from './admission/login-queue.ts';
import type { ResumableClient } from '../devices/api/device.ts';
import type { BrokerDevices } from './devices/device-view.ts';
import type { BrokerCounters } from './broker-counters.ts';
import type { ClientReports } from './client-reports.ts';
import type { ResolvedBrokerLimits } from './options.ts';
import type { OnOpened, OpenSessionRequest } from './broker-sessions.ts';
import type { SessionClient, ConnectionSession } from './session-entry.ts';
import type { Subscription } from './machine/session.ts';
import type { Principal } from '../../cluster/access/principal.ts';
import type { Revocation } from '../../cluster/access/revocations.ts';
import type { Traffic } from './sys/sys-values.ts';
import type { UserQuotas } from './user-quotas.ts';

/** The services and shared state of a node's MQTT broker that each client connection uses. */
export interface BrokerContext {
  readonly clock: Clock;
  readonly log: LimitedLog;
  readonly limits: ResolvedBrokerLimits;
  readonly counters: BrokerCounters;
  /** Histogram of the time from a message to its acknowledgement. */
  readonly acknowledgementLatency: Latency | undefined;
  readonly traffic: Traffic;
  /** Counts, logs and records everything that the broker drops or refuses for a client. */
  readonly reports: ClientReports;
  /** Largest packet that clients may send. */
  readonly packetBytesMax: number;
  /** Authenticates clients, and determines their permissions. */
  readonly gate: ClientGate;
  readonly logins: LoginQueue;
  readonly users: UserQuotas;
  /** The mount point of the client's listener: a prefix that is added to the client's topics. */
  readonly mountPoint?: string | undefined;
  /** The device gateway on the same listeners, if there is one. */
  readonly devices?: BrokerDevices | undefined;
  /**
   * The senders of QoS 0 messages that are accepted but not yet routed, including senders that have disconnected. Each
   * has at most one such message.
   */
  readonly unroutedQos0Senders: Set<Pick<ClientInfo, 'clientId'>>;
  /** Number of incoming messages whose outcome is not known yet, including those of disconnected clients. */
  readonly pendingMessages: { count: number };
  /** Generates a client id for a client that did not send one. */
  readonly generateClientId: () => string;
  /**
   * Opens the client's session, synchronously or later. The returned function MUST be called if the connection closes
   * before that.
   */
  readonly openSession: (
    client: SessionClient & ConnectedClient,
    request: OpenSessionRequest,
    onOpened: OnOpened,
  ) => (() => void) | undefined;
  readonly leaveSession: (entry: ConnectionSession, reason: string, keepsWill: boolean) => void;
  /** Whether a shared subscription has members of other verified users, and none of this one. */
  readonly isForeignSubscription: (text: string, user: string) => boolean;
  /** Invalidates cached routing decisions after the read permissions of a client have changed. */
  readonly invalidateRoutingCache: () => void;
  /** The retained messages for a new subscription, in pages. With `mayWait`, the read begins with a batch. */
  readonly readRetained: (filter: string, mayWait?: boolean) => AsyncIterable<Iterable<Message>>;
  /** Called when a client has connected or disconnected. */
  readonly onClient: (kind: 'connected' | 'disconnected', client: ConnectedClient) => void;
}

/** The identity of a connected client. */
export interface ClientInfo {
  readonly clientId: string;
  readonly user: string | undefined;
  readonly remote: string;
  /** The MQTT protocol level: 3 for 3.1, 4 for 3.1.1, or 5. */
  readonly level: number;
}

/** A client with a shared subscription. */
export interface GroupMember {
  readonly principal: Principal;
  /** The client's subscriptions. Empty once its connection has ended. */
  readonly subscriptions: Pick<SmallMap<string, Pick<Subscription, 'text' | 'filter' | 'group'>>, 'size' | 'values'>;
  readonly unsubscribe: ConnectionSession['unsubscribe'];
}

/** A connected client, as the broker manages it. */
export interface ConnectedClient extends ClientInfo, ResumableClient {
  /** The object that checks logins and permissions for the client's listener. */
  readonly gate: ClientGate;
  /** The URL scheme of the client's listener, such as `wss`. */
  readonly scheme: string;
  /** Set while the client has a shared subscription. */
  readonly member: GroupMember | undefined;
  /** True while a QoS 1 or 2 message from the client is not stored yet. */
  readonly awaitsAcknowledgement: boolean;
  /** True while the client has packets that are read but not processed, or a QoS 0 message that is not yet routed. */
  readonly hasBacklog: boolean;
  /** True while a device command waits for the client's reply, which would be lost with the connection. */
  readonly awaitsReply: boolean;
  readonly hasWill: boolean;
  /** Refuses further device commands. Their callers then wait for the client's next connection. */
  refuseCommands(): void;
  /**
   * Keeps the client's devices online after its disconnect, until the returned function is called. Returns `undefined`
   * if its next connection might not take them over.
   */
  keepDevicesOnline(): (() => void) | undefined;
  /** Disconnects the client. MQTT 5 clients get the reason code, the text and the properties. */
  close(code: number, why: string, properties?: Properties): void;
  /** Disconnects the client, and drops its will. */
  revoke(revocation: Revocation): void;
}
