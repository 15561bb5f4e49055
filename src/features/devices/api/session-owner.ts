import type { CancelToken } from '../../../base/cancel.ts';
import type { ConnectAttempt, DeviceClient, DeviceRef, TransportMessage } from './device.ts';
import type { LoginPass } from './login-pass.ts';

/**
 * Decides how to respond to the CONNECT of each MQTT client: who the client is, which session it gets and which
 * features it may use. Only for listeners that programs create: no gateway or broker accepts one.
 */
export interface SessionOwner {
  /**
   * Called when a client requests a connection. The owner MUST call `accept` or `refuse` once, now or later. Until then
   * nothing more is read from the client. If this method throws, the client is refused with `unavailable`.
   */
  onConnect(request: SessionRequest): void;
}

/** A client that waits for the response to its CONNECT. */
export interface SessionRequest extends ConnectAttempt {
  /** The protocol level: 4 is MQTT 3.1.1, 5 is MQTT 5. */
  readonly version: 4 | 5;
  /** True if the client requests a new session, false if it resumes its earlier one. */
  readonly cleanStart: boolean;
  /** Requested lifetime of the session after the connection has ended; `Infinity` for no limit. */
  readonly sessionExpiryMs: number;
  readonly will: SessionWill | undefined;
  /** Cancelled when the client disconnects or times out, so that the owner can stop its work for it. */
  readonly cancel: CancelToken;
  /**
   * Admits the client and sends the CONNACK. Returns the client, whose `listen` MUST be called before the next turn of
   * the event loop. Returns `undefined` if the client has gone or already has a response.
   */
  accept(grant: SessionGrant): DeviceClient | undefined;
  /** Refuses the client and closes its connection. Does nothing if the client has gone or already has a response. */
  refuse(refusal: SessionRefusal): void;
}

/** The last will: the message that is published if a client's connection ends without a DISCONNECT. */
export interface SessionWill {
  readonly message: TransportMessage;
  /** How long to wait for the client to come back before the message is published. */
  readonly delayMs: number;
}

/** The session and permissions of an admitted client. */
export interface SessionGrant {
  /** The client's own id, or the one that was assigned to a client without one. */
  readonly clientId: string;
  /** Whether the client may send messages of a device. */
  readonly allows: (device: DeviceRef) => boolean;
  readonly pass?: LoginPass | undefined;
  /** The client continues an earlier session. @defaultValue false */
  readonly sessionPresent?: boolean;
  /** How long the session is retained after the connection has ended. @defaultValue 0: it ends with the connection */
  readonly sessionExpiryMs?: number;
  readonly features: SessionFeatures;
  /**
   * True if the owner publishes the will. Otherwise the will is delivered as the last message of a client that leaves
   * without a DISCONNECT. @defaultValue false
   */
  readonly ownsWill?: boolean;
  /** Called once when the connection has ended, before the handlers of the client. */
  readonly onEnded?: () => void;
}

/** The MQTT features that a client may use. MQTT 5 clients are informed before they send anything. */
export interface SessionFeatures {
  /**
   * Messages with the retain flag reach the owner with it. Without this feature they are treated as plain messages and
   * counted.
   */
  readonly retain: boolean;
  /** The owner gets filters that begin with `$share/`. Without this feature they are refused. */
  readonly sharedSubscriptions: boolean;
}

/** Why a client is refused. */
export interface SessionRefusal {
  readonly reason:
    | 'bad-credentials'
    | 'not-authorized'
    | 'unavailable'
    | 'client-id-invalid'
    | 'busy'
    | 'use-another-server';
  /** The address of another server, for MQTT 5 clients. */
  readonly serverReference?: string;
}
