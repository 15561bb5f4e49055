import { findTextCost, heapCosts, type Payer } from '../../../cluster/access/machine/quotas.ts';
import type { Holding, Usage, UsageRefusal } from '../../../cluster/access/usage.ts';
import type { Session, SessionClient } from './session-client.ts';
import type { SessionTable } from './session-table.ts';

export interface ClientChargesDeps {
  readonly usage: Usage;
  readonly sessions: SessionTable;
  readonly payerOf: (user: string) => Payer;
  /** False in a broker, which counts connections and messages itself. */
  readonly countsConnectionsAndMessages: boolean;
}

/**
 * Charges the connections, devices and messages of a gateway's clients to the quotas of their logins, so that one login
 * cannot use up a node. A `Payer` is the login with its quotas, and a `Holding` is what one client currently uses of
 * them.
 */
export class ClientCharges {
  readonly #deps: ClientChargesDeps;
  readonly #holdings = new WeakMap<SessionClient, Holding>();

  constructor(deps: ClientChargesDeps) {
    this.#deps = deps;
  }

  /**
   * Starts to charge a client, with the devices that it already has, to this user. If a refusal is returned, the client
   * MUST be closed.
   */
  startCharging(client: SessionClient, user: string): UsageRefusal | undefined {
    const { usage, sessions, payerOf, countsConnectionsAndMessages: countsClients } = this.#deps;
    this.stopCharging(client);
    const holding = usage.open(client.payer ?? payerOf(user));
    this.#holdings.set(client, holding);
    const devices = sessions.of(client).length;
    holding.add('devices', devices, devices * heapCosts.device);
    // Two kinds of clients do not count as connections, because they never disconnect and would use up the quota for
    // good: a connectionless one (`onlineForMs`), and a pooled one, which stands for unrelated devices.
    if (!countsClients || client.isPooled === true || client.onlineForMs !== undefined) return undefined;
    const [product = '', id = ''] = user.split('/');
    // If the user's device already has a session, allow one connection beyond the quota, because the old one may be
    // dead.
    const refusal = holding.findRefusal('connections', sessions.find({ product, id }) === undefined ? 1 : 0);
    if (refusal !== undefined) return refusal;
    holding.add('connections', 1, heapCosts.connection + findTextCost(client.clientId, client.user));
    // Lets the node close this client when memory is short.
    holding.allowClosing(() => client.close('overloaded'));
    return undefined;
  }

  stopCharging(client: SessionClient): void {
    this.#holdings.get(client)?.close();
  }

  /** Counts a message, or returns a refusal if it is too large or exceeds the rate limit. */
  takeMessage(client: SessionClient, bytes: number): UsageRefusal | undefined {
    const holding = this.#deps.countsConnectionsAndMessages ? this.#holdings.get(client) : undefined;
    return holding?.usage.takeMessage(holding.payer, bytes);
  }

  /**
   * Counts a message of a client that can be slowed down. Returns the milliseconds for which its next message must wait,
   * or a refusal if this one is too large.
   */
  spendMessage(client: SessionClient, bytes: number): UsageRefusal | number {
    const holding = this.#holdings.get(client);
    if (holding === undefined) return 0;
    holding.meter?.countIn(bytes);
    return holding.usage.findSizeRefusal(holding.payer, bytes) ?? holding.usage.spendMessage(holding.payer);
  }

  hasCapacityForDevice(client: SessionClient): boolean {
    return this.#holdings.get(client)?.findRefusal('devices') === undefined;
  }

  isAtDeviceQuota(client: SessionClient): boolean {
    const holding = this.#holdings.get(client);
    return holding?.usage.isAtQuota(holding.payer, 'devices') === true;
  }

  /**
   * Counts a device that has connected (1) or disconnected (-1). Its record in the directory remains, and is still
   * charged.
   */
  countDevice({ client, device }: Session, sign: 1 | -1): void {
    const holding = this.#holdings.get(client);
    holding?.add('devices', sign, sign * heapCosts.device);
    if (sign === -1) holding?.chargeLeftover(`${device.product}/${device.id}`, heapCosts.record);
  }
}
