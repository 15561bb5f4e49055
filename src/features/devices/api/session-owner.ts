import type { CancelToken } from '../../../base/cancel.js';
import type { ConnectAttempt, DeviceClient, DeviceRef, TransportMessage } from './device.js';
import type { LoginPass } from './login-pass.js';

/**
 * Decides about each MQTT client before it gets an answer: who it is, which session it gets and what it may use. It is for the
 * listeners of programs: no gateway or broker takes one.
 */
export interface SessionOwner {
  /**
   * A client asks to connect. The owner MUST call `accept` or `refuse` once, now or later. Until then nothing more is read from the client. If this
   * method throws, the client is refused with `unavailable`.
   */
  onConnect(request: SessionRequest): void;
}

/** A client that waits for the answer to its CONNECT. */
export interface SessionRequest extends ConnectAttempt {
  /** The protocol level: 4 is MQTT 3.1.1, 5 is MQTT 5. */
  readonly version: 4 | 5;
  /** The client wants a new session. Otherwise it wants to continue its earlier one. */
  readonly cleanStart: boolean;
  /** How long the client wants its session to be kept after the connection has ended; `Infinity` for ever. */
  readonly sessionExpiryMs: number;
  readonly will: SessionWill | undefined;
  /** Cancelled when the client has disconnected or its time is over, so that the owner can stop its work for it. */
  readonly cancel: CancelToken;
  /**
   * Admits the client and sends the answer. Returns the client, whose `listen` MUST be called before the next turn of the event loop. Returns `undefined`
   * if the client has gone or was answered already.
   */
  accept(grant: SessionGrant): DeviceClient | undefined;
  /** Refuses the client and closes its connection. Does nothing if the client has gone or was answered already. */
  refuse(refusal: SessionRefusal): void;
}

/** The message that is published for a client that does not say good-bye. */
export interface SessionWill {
  readonly message: TransportMessage;
  /** How long to wait for the client to come back before the message is published. */
  readonly delayMs: number;
}

/** What an admitted client gets. */
export interface SessionGrant {
  /** The client's own id, or the one that was assigned to a client without one. */
  readonly clientId: string;
  /** Whether the client may send messages of a device. */
  readonly allows: (device: DeviceRef) => boolean;
  readonly pass?: LoginPass | undefined;
  /** The client continues an earlier session. @defaultValue false */
  readonly sessionPresent?: boolean;
  /** How long the session is kept after the connection has ended. @defaultValue 0: it ends with the connection */
  readonly sessionExpiryMs?: number;
  readonly features: SessionFeatures;
  /** The owner publishes the will. Otherwise the will comes as the last message of a client that does not say good-bye. @defaultValue false */
  readonly ownsWill?: boolean;
  /** Called once when the connection has ended, before the handlers of the client. */
  readonly onEnded?: () => void;
}

/** What a client may use. MQTT 5 clients are informed before they send anything. */
export interface SessionFeatures {
  /** Messages with the retain flag reach the owner with it. Without this feature they are treated as plain messages and counted. */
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
