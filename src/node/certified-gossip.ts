import type { Address } from '../base/address.ts';
import type { Clock } from '../base/clock.ts';
import { BoundedMap } from '../base/collections/bounded-map.ts';
import { ClusterError, withoutCode } from '../base/errors.ts';
import type { Logger } from '../base/logger.ts';
import { KeyLimit } from '../base/time/rate-limit.ts';
import { WarningLog } from '../base/warning-log.ts';
import type { LinkEvent } from '../cluster/link/api.ts';
import { GuestLinks } from '../cluster/link/guest-links.ts';
import { guestNamePrefix } from '../cluster/link/hello-message.ts';
import { type GivenLinkOptions, resolveLinkOptions } from '../cluster/link/link-options.ts';
import type { NodeEnvironment } from '../host/environment.ts';
import type { DatagramHandler, DatagramSocket } from '../io/transport/datagrams.ts';

/**
 * Prefix of the guest name under which a node connects to verify an address. The other side recognizes it by this
 * prefix, and trusts the address that the guest declares.
 */
const verifierNamePrefix = `${guestNamePrefix}node-`;
/** How long an address stays trusted without a link. */
const trustMs = 30_000;
const addressesMax = 4096;
/** Maximum number of datagrams queued for an address during its verification. The oldest is dropped. */
const queuedDatagramsMax = 4;
/**
 * Maximum number of concurrent verifications, by the direction of the datagram that caused one. Unauthenticated senders
 * can trigger only the `in` kind.
 */
const verificationsMax = { in: 16, out: 256 };

/**
 * The gossip socket of a node that has mutual TLS and no cluster key, and so cannot authenticate the UDP datagrams
 * themselves. It passes datagrams only from and to addresses that some node has declared as its own in a handshake over
 * TLS. It is not enough that the port of an address presents a valid certificate, because an attacker could forward
 * that port to a member.
 *
 * Members declare their addresses on their *links*, the connections between them. A node that has not joined yet has no
 * links. A datagram from or to an unknown address is therefore queued while this node verifies the address: it briefly
 * connects to it over TLS as a *guest*, a client that does not join the cluster, and both sides declare their
 * addresses.
 */
export class CertifiedGossip implements DatagramSocket {
  readonly local: Address;
  readonly #socket: DatagramSocket;
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #warnings: WarningLog;
  readonly #verifierLinks: GuestLinks;
  /** Addresses that nodes have declared as their own, and when the trust expires. `Infinity` while there is a link. */
  readonly #trustedUntil = new BoundedMap<string, number>(addressesMax);
  /**
   * Maps a dialed address to the one that its node declared, for a seed that is configured under a different address.
   */
  readonly #declaredByDialed = new BoundedMap<string, string>(addressesMax);
  /** For each address being verified, the callbacks that retry its queued datagrams. */
  readonly #queuedByAddress = new Map<string, (() => void)[]>();
  /** Each address is verified at most once per second for incoming datagrams, and once per 200 ms for outgoing ones. */
  readonly #verificationLimits = { in: new KeyLimit(1000, addressesMax), out: new KeyLimit(200, addressesMax) };

  /** `own.address` is the address that other nodes use for this one. */
  constructor(
    environment: NodeEnvironment,
    own: { readonly socket: DatagramSocket; readonly address: string },
    links: GivenLinkOptions,
  ) {
    const { clock, random } = environment;
    this.local = own.socket.local;
    this.#socket = own.socket;
    this.#clock = clock;
    this.#logger = environment.logger;
    this.#warnings = new WarningLog(clock, environment.logger);
    const self = {
      name: `${verifierNamePrefix}${random
        .fork('visitor')
        .below(2 ** 32)
        .toString(36)}`,
      epoch: clock.wallMs(),
    };
    // Gossip with a node from before 0.4.0 must pass. Otherwise this node would never learn of that member and refuse
    // it, but would start a cluster of its own.
    const options = resolveLinkOptions({ ...links, dialsOldMembers: true });
    this.#verifierLinks = new GuestLinks({ ...environment, self, address: own.address }, options);
  }

  send(to: string, bytes: Uint8Array): void {
    if (this.#trySend(to, bytes)) return;
    const copy = bytes.slice();
    this.#queueAndVerify(to, 'out', () => this.#trySend(to, copy));
  }

  leadsTo(address: string, origin: string): boolean {
    return this.#socket.leadsTo?.(address, origin) ?? false;
  }

  listen(handle: DatagramHandler): void {
    this.#socket.listen((from, bytes) => {
      if (this.#isTrusted(from)) return handle(from, bytes);
      const copy = bytes.slice();
      // A node declares its address before it sends, but this node may have restarted or forgotten it since.
      return this.#queueAndVerify(from, 'in', () => (this.#isTrusted(from) ? handle(from, copy) : undefined));
    });
  }

  /** Cancels the verifications. The underlying socket stays open. */
  close(): Promise<void> {
    this.#queuedByAddress.clear();
    return this.#verifierLinks.stop();
  }

  /**
   * Updates the trusted addresses from an event of the node's own links. A member is trusted while its link is up, and
   * for `trustMs` afterwards. A joining node that connects to verify this one is trusted for `trustMs`.
   */
  onLink({ kind, link: { peer } }: LinkEvent): void {
    if (peer.role === 'peer') this.#trust(peer.address, kind === 'up' ? Infinity : trustMs);
    else if (
      kind === 'up' &&
      peer.role === 'guest' &&
      peer.account === undefined &&
      peer.name.startsWith(verifierNamePrefix)
    ) {
      if (!this.#isDeclared(peer.address)) this.#trust(peer.address, trustMs);
    }
  }

  /**
   * Whether datagrams may pass from and to an address. They come from an IP address even if the node declared a host
   * name, so an IP address is also trusted while a declared name resolves to it.
   */
  #isTrusted(address: string): boolean {
    if (this.#isDeclared(address)) return true;
    const now = this.#clock.now();
    for (const [declared, untilMs] of this.#trustedUntil) {
      if (now < untilMs && this.leadsTo(declared, address)) return true;
    }
    return false;
  }

  /** True if a node has declared exactly this address as its own, and the trust has not expired. */
  #isDeclared(address: string): boolean {
    return this.#clock.now() < (this.#trustedUntil.get(address) ?? -Infinity);
  }

  #trySend(to: string, bytes: Uint8Array): boolean {
    const target = this.#isTrusted(to) ? to : this.#declaredByDialed.get(to);
    if (target === undefined || !this.#isTrusted(target)) return false;
    this.#socket.send(target, bytes);
    return true;
  }

  #queueAndVerify(address: string, direction: 'in' | 'out', retry: () => void): void {
    const retries = this.#queuedByAddress.get(address);
    if (retries !== undefined) {
      if (retries.push(retry) > queuedDatagramsMax) retries.shift();
    } else if (
      this.#queuedByAddress.size < verificationsMax[direction] &&
      this.#verificationLimits[direction].take(address, this.#clock.now())
    ) {
      this.#queuedByAddress.set(address, [retry]);
      void this.#verify(address, direction);
    }
  }

  async #verify(address: string, direction: 'in' | 'out'): Promise<void> {
    try {
      const link = await this.#verifierLinks.dial(address);
      const declared = link.peer.address;
      link.close('left');
      if (direction === 'out') this.#declaredByDialed.set(address, declared);
      if (!this.#isDeclared(declared)) this.#trust(declared, trustMs);
    } catch (error) {
      // Debug level suffices for other errors: TLS warns about a wrong certificate, and membership warns about a seed
      // that does not respond.
      if (error instanceof ClusterError && error.code === 'incompatible') {
        this.#warnings.warn(`gossip is dropped, because ${withoutCode(error.message)}`, address, { address });
      } else {
        this.#logger.debug('gossip with an address is dropped, because it shows no certificate', { address, error });
      }
    }
    const retries = this.#queuedByAddress.get(address) ?? [];
    this.#queuedByAddress.delete(address);
    for (const retry of retries) retry();
  }

  #trust(address: string, forMs: number): void {
    this.#trustedUntil.set(address, this.#clock.now() + forMs);
  }
}
