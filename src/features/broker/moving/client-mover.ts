import { after, type Clock } from '../../../base/clock.ts';
import { codes } from '../../../io/mqtt/machine/reason-codes.ts';
import type { MoveOrder } from '../admin-rows.ts';
import type { ConnectedClient } from '../broker-context.ts';
import type { BrokerPeers } from '../cluster/broker-peers.ts';

/** Time allowed for a moved client to reconnect. ESP-IDF waits 10 s, and most other clients less. */
export const reconnectGraceMs = 15_000;

/**
 * Disconnects MQTT clients so that they connect to other brokers, when this node stops or the clients are rebalanced.
 * The DISCONNECT names another broker if an address is known. The devices of a moved client stay online for a grace
 * period, so that the move does not look like an outage.
 */
export class ClientMover {
  readonly #clock: Clock;
  readonly #peers: Pick<BrokerPeers, 'others'>;
  readonly #clients: ReadonlySet<ConnectedClient>;
  /** For each moved client id, a function that ends the grace period in which its devices stay online. */
  readonly #endGraceByClientId = new Map<string, () => void>();
  /** Round-robin position among the addresses to which clients are referred. */
  #nextAddressIndex = 0;

  constructor(clock: Clock, peers: Pick<BrokerPeers, 'others'>, clients: ReadonlySet<ConnectedClient>) {
    this.#clock = clock;
    this.#peers = peers;
    this.#clients = clients;
  }

  /**
   * Disconnects up to `count` clients, and returns how many. `to` names the nodes to which they are referred, and
   * clients with a will are skipped unless `withWills` is set. It takes the oldest connections, so a client that
   * reconnects is the last to move again.
   */
  move({ count, to, withWills }: MoveOrder, cause: 'stop' | 'rebalance'): number {
    let moved = 0;
    for (const client of this.#clients) {
      if (moved >= count) break;
      // Skip a busy client, because nobody would resend its QoS 0 messages or its commands.
      if (client.hasBacklog || client.awaitsReply || (client.hasWill && !withWills)) continue;
      this.#beginGrace(client);
      if (cause === 'stop') this.closeForStop(client, to);
      else client.close(codes.useAnotherServer, 'the clients are rebalanced', this.#findReference(client, to));
      moved += 1;
    }
    return moved;
  }

  /** Disconnects a client because this node stops. `to` defaults to all other brokers. */
  closeForStop(client: ConnectedClient, to: readonly string[] = [...this.#peers.others.keys()]): void {
    const reference = this.#findReference(client, to);
    if (reference === undefined) client.close(codes.stopping, 'the broker stops');
    else client.close(codes.useAnotherServer, 'this node stops', reference);
  }

  /** Ends the grace period of a client that has reconnected, so that its previous connection releases its devices. */
  onConnected(clientId: string): void {
    this.#endGraceByClientId.get(clientId)?.();
  }

  stop(): void {
    for (const end of this.#endGraceByClientId.values()) end();
  }

  #beginGrace(client: ConnectedClient): void {
    const { clientId } = client;
    const release = client.keepDevicesOnline();
    if (release === undefined) return;
    const end = (): void => {
      cancel();
      this.#endGraceByClientId.delete(clientId);
      release();
    };
    const cancel = this.#clock.setTimer(after(this.#clock.now(), reconnectGraceMs), end);
    this.#endGraceByClientId.get(clientId)?.();
    this.#endGraceByClientId.set(clientId, end);
  }

  /** Picks the next address among the nodes `to`, for the MQTT 5 property Server Reference. */
  #findReference({ scheme }: ConnectedClient, to: readonly string[]): { serverReference: string } | undefined {
    const addresses = to.flatMap((node) => findAddresses(this.#peers.others.get(node), scheme));
    const serverReference = addresses[this.#nextAddressIndex % addresses.length];
    this.#nextAddressIndex += 1;
    return serverReference === undefined ? undefined : { serverReference };
  }
}

/**
 * The addresses of a broker's listeners with the given scheme. A broker advertises its URLs separated by spaces, and
 * may omit `mqtt://`.
 */
function findAddresses(urls: string | undefined, scheme: string): readonly string[] {
  return (urls?.split(' ') ?? []).flatMap((url) => {
    const [address = '', kind = 'mqtt'] = url.split('://').toReversed();
    return kind === scheme ? [address] : [];
  });
}
