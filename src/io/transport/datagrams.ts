import type { Address } from '../../base/address.ts';

/** Opens datagram sockets: UDP, or a network in memory. */
export interface Datagrams {
  /**
   * Binds a socket; port 0 chooses a free one. Rejects with `address-in-use` or `unavailable` and leaves nothing open.
   */
  bind(local: Address): Promise<DatagramSocket>;
}

/**
 * Sends and receives small messages with no delivery guarantee: a message may be lost, delayed, duplicated or
 * reordered.
 */
export interface DatagramSocket {
  /** The bound address, with its actual port. */
  readonly local: Address;
  /**
   * Sends at most `datagramBytesMax` bytes to `host:port`. It MUST NOT throw for an unreachable address, and MUST NOT
   * retain the bytes after it returns, so that the caller can reuse them.
   */
  send(to: string, bytes: Uint8Array): void;
  /**
   * Whether `address` currently resolves to `origin`, the IP address and port of a sender. It MUST NOT wait for a DNS
   * lookup, so it returns false until the host name is resolved. A socket that resolves no names omits this method.
   */
  leadsTo?(address: string, origin: string): boolean;
  /**
   * Sets the handler of received datagrams; a second call replaces the first. The bytes are valid only during the call.
   */
  listen(handle: DatagramHandler): void;
  /** Closes the socket; nothing is delivered after this call. Idempotent. */
  close(): Promise<void>;
}

/** Receives one datagram; `from` is the sender's `host:port`. It MUST NOT throw. */
export type DatagramHandler = (from: string, bytes: Uint8Array) => void;
