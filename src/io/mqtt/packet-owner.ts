import type { PeerCertificate } from '../transport/connections.ts';

/**
 * The interface between an MQTT listener, which owns the sockets, and the broker. The listener splits the byte stream
 * into packets, and limits connections, time and memory. The broker implements `PacketOwner`: it parses and writes
 * packets and enforces the protocol.
 */
export interface PacketOwner {
  /**
   * Called with the first packet of a connection. The owner MUST call `admit`, `end` or `destroy`, now or later.
   * Reading is paused until `proceed`. `packet` is valid only during the call.
   */
  onConnect(packet: Uint8Array, connection: PacketConnection): PacketHandlers;
}

/** The packet-level connection of one client. */
export interface PacketConnection {
  /** The client's network address. */
  readonly remote: string;
  /** The URL scheme of the listener: `mqtt`, `mqtts`, `ws`, `wss` or `unix`. */
  readonly scheme: string;
  readonly certificate: PeerCertificate | undefined;
  /** True when nothing can be sent any more. */
  readonly closed: boolean;
  /**
   * True while more bytes are buffered for the client than the listener allows. `onDrain` is called once they are sent.
   */
  readonly isFull: boolean;
  /**
   * True if there is a *backlog*: received packets that have not been passed to the owner yet. They are still delivered
   * for a limited time after the connection has closed.
   */
  readonly hasBacklog: boolean;
  /** True if the client has closed its side. On a busy node, `closed` can become true much later. */
  readonly wasClosedByPeer?: boolean;
  /** Marks the client as authenticated. The login timeout is cancelled, and `limits` apply from now on. */
  admit(limits: PacketLimits): void;
  /** Resumes reading after `onConnect`, or after `onPacket` has returned `wait`. */
  proceed(): void;
  /**
   * Suspends the idle timeout while the owner delays its response to a packet. Many clients schedule their next ping
   * only when they get the response, so they would be disconnected for a silence that the owner has caused.
   */
  suspendIdleTimeout(isSuspended: boolean): void;
  /**
   * Sends a packet, or its next part. The bytes MUST NOT be modified afterwards. All packets of one event loop turn are
   * sent in one write.
   */
  send(packet: Uint8Array): void;
  /**
   * Discards the backlog. A DISCONNECT in it is still delivered, because it decides whether the will is published.
   * Unless the client has already closed the connection, the owner MUST close it next.
   */
  dropBacklog(): void;
  /** Sends all buffered packets, then closes the connection. */
  end(): void;
  /** Closes the connection immediately. */
  destroy(): void;
}

/** Limits of an admitted client. */
export interface PacketLimits {
  /** Idle timeout: the longest time without a packet, in milliseconds. */
  readonly idleTimeoutMs: number;
  /**
   * If true, oversized packets go to `onLarge` and the connection stays open. For clients that cannot know the size
   * limit.
   */
  readonly skipsOversized: boolean;
}

/** Handlers for the events of a connection. None of them may throw. */
export interface PacketHandlers {
  /**
   * Receives a complete packet with its header, valid only during the call. Return `wait` to pause until `proceed`, or
   * `stop` to stop reading permanently.
   */
  onPacket(packet: Uint8Array): 'more' | 'wait' | 'stop';
  /** Receives the first bytes of an oversized packet, after the rest has been read and discarded. */
  onLarge(start: Uint8Array): 'more' | 'stop';
  /** Called when the framing is malformed or a packet is too large. The owner MUST close the connection. */
  onFramingError(fault: 'malformed' | 'too-large'): void;
  /** Called when nothing was received for `idleTimeoutMs`. The owner MUST close the connection. */
  onIdleTimeout(): void;
  onDrain(): void;
  /**
   * Called when the connection ends while there is a backlog. The backlog is still delivered, followed by `onClosed`.
   */
  onHangUp?(): void;
  /** Called when a message in the backlog is dropped. */
  onDropped?(): void;
  /** Called when the connection has ended: exactly once, and after all other handlers. */
  onClosed(): void;
}
