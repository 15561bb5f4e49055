import type { Address } from '../../base/address.ts';
import { ClusterError } from '../../base/errors.ts';
import type { DatagramHandler, DatagramSocket } from './datagrams.ts';

/**
 * Wraps a node's gossip socket, so that `scalebus doctor` can check that UDP works in both directions. The doctor first
 * sends 16 bytes over TCP, which are passed to `expect`, and then the same bytes as a datagram. The socket sends that
 * one datagram back, and passes all others to the listener.
 */
export class EchoSocket implements DatagramSocket {
  readonly local: Address;
  readonly #socket: DatagramSocket;
  #expected: Uint8Array | undefined;

  constructor(socket: DatagramSocket) {
    this.#socket = socket;
    this.local = socket.local;
    // Listen right away, because a node with a static member list runs no gossip that would call `listen`.
    this.listen(() => undefined);
  }

  expect(bytes: unknown): void {
    if (!(bytes instanceof Uint8Array) || bytes.length !== 16) throw new ClusterError('invalid-value', 'give 16 bytes');
    this.#expected = new Uint8Array(bytes);
  }

  send(to: string, bytes: Uint8Array): void {
    this.#socket.send(to, bytes);
  }

  leadsTo(address: string, origin: string): boolean {
    return this.#socket.leadsTo?.(address, origin) ?? false;
  }

  listen(handle: DatagramHandler): void {
    this.#socket.listen((from, bytes) => {
      const expected = this.#expected;
      if (expected?.length !== bytes.length || expected.some((byte, at) => byte !== bytes[at])) {
        return handle(from, bytes);
      }
      this.#expected = undefined;
      return this.#socket.send(from, expected);
    });
  }

  close(): Promise<void> {
    return this.#socket.close();
  }
}
