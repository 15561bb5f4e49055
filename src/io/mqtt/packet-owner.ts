import type { PeerCertificate } from '../transport/connections.js';

/**
 * Takes MQTT clients as packets. It reads and writes the packets itself and keeps every rule of the protocol, such as a broker does. The listener cuts the
 * bytes into packets and limits connections, time and memory.
 */
export interface PacketOwner {
  /**
   * The first packet of a connection. The owner MUST call `admit`, `end` or `destroy`, now or later. Nothing more is read before `proceed`.
   * `packet` is valid only during the call.
   */
  onConnect(packet: Uint8Array, connection: PacketConnection): PacketHandlers;
}

/** One client's connection, as packets. */
export interface PacketConnection {
  /** The client's network address. */
  readonly remote: string;
  /** The kind of its listener, as in a URL: `mqtt`, `mqtts`, `ws`, `wss` or `unix`. */
  readonly scheme: string;
  readonly certificate: PeerCertificate | undefined;
  /** True when nothing can be sent any more. */
  readonly closed: boolean;
  /** More bytes wait for the client than the listener allows. `onDrain` follows when they are sent. */
  readonly isFull: boolean;
  /** Packets have come that the owner has not got yet. They outlast the connection for a limited time. */
  readonly hasBacklog: boolean;
  /** The client has closed its side. On a busy node, `closed` can follow much later. */
  readonly wasClosedByPeer?: boolean;
  /** The client is known: the time limit for that ends, and `limits` count from now on. */
  admit(limits: PacketLimits): void;
  /** Reads on after `onConnect`, or after `onPacket` has returned `wait`. */
  proceed(): void;
  /** Silence does not count while the owner holds a packet back. Many clients time their next ping from its answer. */
  excuseSilence(isExcused: boolean): void;
  /** Sends a packet, or its next part. Its bytes MUST NOT be changed later. All packets of one turn of the event loop leave in one write. */
  send(packet: Uint8Array): void;
  /** Gives up the backlog, except for a DISCONNECT, which decides about the will. If the client has not hung up, the owner MUST close the connection next. */
  dropBacklog(): void;
  /** Sends all packets, then closes the connection. */
  end(): void;
  /** Closes the connection at once. */
  destroy(): void;
}

/** Limits of an admitted client. */
export interface PacketLimits {
  /** Longest time without a packet, in milliseconds. */
  readonly silenceMs: number;
  /** The client does not know the size limit: packets above it reach `onLarge`, and the connection stays. */
  readonly keepsLarge: boolean;
}

/** Handlers for what happens on the connection. None of them may throw. */
export interface PacketHandlers {
  /** A whole packet with its header, valid only during the call. After `wait`, `proceed` continues; after `stop` nothing more is read. */
  onPacket(packet: Uint8Array): 'more' | 'wait' | 'stop';
  /** The beginning of a packet above the size limit, after all of it has passed. */
  onLarge(start: Uint8Array): 'more' | 'stop';
  /** The bytes are no packets, or a packet is too large. The owner MUST close the connection. */
  onFault(fault: 'malformed' | 'too-large'): void;
  /** Nothing came for `silenceMs`. The owner MUST close the connection. */
  onSilence(): void;
  onDrain(): void;
  /** The connection has ended behind a backlog. Its packets still come, and then `onClosed`. */
  onHangUp?(): void;
  /** A message of the backlog is given up. */
  onDropped?(): void;
  /** The connection has ended. Called once, and last. */
  onClosed(): void;
}
