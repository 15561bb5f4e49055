import { findTextCost, heapCosts, type Payer } from '../../../cluster/access/machine/quotas.js';
import type { Holding, Usage, UsageRefusal } from '../../../cluster/access/usage.js';
import type { DeviceClient, DeviceSession, Sessions } from '../api/device.js';

/** What the counts of a gateway need. */
export interface ClientChargesDeps {
  readonly usage: Usage;
  readonly sessions: Sessions;
  readonly payerOf: (user: string) => Payer;
  /** False in a broker, which counts connections and messages itself. */
  readonly countsClients: boolean;
}

/** What each client of a gateway adds to the counts of its login. */
export class ClientCharges {
  readonly #deps: ClientChargesDeps;
  readonly #holdings = new WeakMap<DeviceClient, Holding>();

  constructor(deps: ClientChargesDeps) {
    this.#deps = deps;
  }

  /** Counts a client with the devices that it has already, from now on for this user. After a refusal it MUST be closed. */
  enter(client: DeviceClient, user: string): UsageRefusal | undefined {
    const { usage, sessions, payerOf, countsClients } = this.#deps;
    this.leave(client);
    const holding = usage.open(payerOf(user));
    this.#holdings.set(client, holding);
    const devices = sessions.of(client).length;
    holding.add('devices', devices, devices * heapCosts.device);
    // A client that has no connection cannot hang up, so it would keep its successor out.
    if (!countsClients || client.isPooled === true || client.onlineForMs !== undefined) return undefined;
    const [product = '', id = ''] = user.split('/');
    // The old connection of a device may be dead, so one more may come to take the device over.
    const refusal = holding.findRefusal('connections', sessions.find({ product, id }) === undefined ? 1 : 0);
    if (refusal !== undefined) return refusal;
    holding.add('connections', 1, heapCosts.connection + findTextCost(client.clientId, client.user));
    holding.allowClosing(() => client.close('overloaded'));
    return undefined;
  }

  leave(client: DeviceClient): void {
    this.#holdings.get(client)?.close();
  }

  /** Counts a message, unless it is too large or above the rate. */
  takeMessage(client: DeviceClient, bytes: number): UsageRefusal | undefined {
    const holding = this.#deps.countsClients ? this.#holdings.get(client) : undefined;
    return holding?.usage.takeMessage(holding.payer, bytes);
  }

  hasCapacityForDevice(client: DeviceClient): boolean {
    return this.#holdings.get(client)?.findRefusal('devices') === undefined;
  }

  /** A device has come or gone. Its record in the directory stays. */
  countDevice({ client, device }: DeviceSession, sign: 1 | -1): void {
    const holding = this.#holdings.get(client);
    holding?.add('devices', sign, sign * heapCosts.device);
    if (sign === -1) holding?.leave(`${device.product}/${device.id}`, heapCosts.record);
  }
}
