import type { Address } from '../../base/address.js';

/** Opens datagram sockets: UDP, or a network in memory. */
export interface Datagrams {
  /** Binds a socket; port 0 chooses a free one. Rejects with `address-in-use` or `unavailable` and leaves nothing open. */
  bind(local: Address): Promise<DatagramSocket>;
}

/** Sends and receives small messages without guarantee: one may be lost, delayed, repeated, or arrive out of order. */
export interface DatagramSocket {
  /** The bound address, with its actual port. */
  readonly local: Address;
  /**
   * Sends at most `datagramBytesMax` bytes to `host:port`. It MUST NOT throw for an address that cannot be reached, and MUST NOT keep the
   * bytes after it returns, so that the caller can reuse them.
   */
  send(to: string, bytes: Uint8Array): void;
  /**
   * Says whether `origin`, the IP address and port of a sender, is one that `address` stands for now. It MUST NOT wait for a look-up, so it
   * is false until a host name is known. A socket that looks up no names leaves it out.
   */
  leadsTo?(address: string, origin: string): boolean;
  /** Sets the handler of received datagrams; a second call replaces the first. The bytes are valid only during the call. */
  listen(handle: DatagramHandler): void;
  /** Closes the socket; nothing is delivered after this call. Idempotent. */
  close(): Promise<void>;
}

/** Receives one datagram; `from` is the sender's `host:port`. It MUST NOT throw. */
export type DatagramHandler = (from: string, bytes: Uint8Array) => void;
