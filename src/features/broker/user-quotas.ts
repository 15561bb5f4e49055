import type { Access, FixedAccess } from '../../cluster/access/api.ts';
import { heapCosts, noQuotas, type Payer, type Quotas } from '../../cluster/access/machine/quotas.ts';
import type { Holding, Usage, UsageRefusal } from '../../cluster/access/usage.ts';
import type { SlotUsage } from './machine/slot/slot-host.ts';
import { toTenantPayer } from '../../cluster/access/tenant.ts';

/** Where the quotas of a broker's users come from. */
export interface QuotaSources {
  /** Provides the quotas of accounts and tenants. */
  readonly access?: Pick<FixedAccess, 'rightsOf'> & Partial<Pick<Access, 'findTenant'>>;
  /** The quotas of a user whose account specifies none. */
  readonly defaultQuotas?: Quotas | undefined;
  /** If false, user names are unverified, so all clients share one quota. */
  readonly verifiesUsers: boolean;
}

/**
 * Decides whose quotas an MQTT client uses, and enforces the limit on connections.
 *
 * A `Payer` has the quotas that apply to a client, and the `owner` under whose name its usage is counted: a user or a
 * tenant. All clients with the same owner share one count. A `Holding` tracks what one connection has added to that
 * count, so that all of it can be released when the connection ends.
 *
 * Quotas are found by user name, because a persistent session stores nothing else about its login.
 */
export class UserQuotas implements SlotUsage {
  readonly usage: Usage;
  readonly #sources: QuotaSources;
  /** Number of connections by owner and client id. Only tracked for owners with `connectionsMax`. */
  readonly #connected = new Map<string, number>();

  constructor(usage: Usage, sources: QuotaSources) {
    this.usage = usage;
    this.#sources = sources;
  }

  /**
   * Returns who is charged for a client, with the current quotas. For a client of a tenant, that is the tenant and also
   * the client's user, if it has one.
   *
   * The broker can load the stored sessions of a tenant before this node knows the tenant. They are still counted under
   * the tenant's name, only without its quotas.
   */
  payerOf(user: string | undefined, tenant: string | undefined): Payer {
    const { access, defaultQuotas: usual = noQuotas, verifiesUsers } = this.#sources;
    // Unverified users share the owner with the empty name.
    const owner = verifiesUsers || tenant !== undefined ? (user ?? '') : '';
    const payer = { owner, quotas: access?.rightsOf(owner).quotas ?? usual };
    if (tenant === undefined) return payer;
    return toTenantPayer(access?.findTenant?.(tenant) ?? { name: tenant }, user === undefined ? undefined : payer);
  }

  /**
   * Counts a connection until `end` is called, which must happen once. Returns a refusal if the quota is exhausted.
   *
   * A client that reconnects with the same client id is not refused, because its old connection may be dead and still
   * be counted. This allows only one extra connection for each client id.
   */
  connect(payer: Payer, clientId: string): { readonly holding: Holding; end(): void } | UsageRefusal {
    const key = payer.quotas.connectionsMax === undefined ? undefined : `${payer.owner}\0${clientId}`;
    const isTakeover = key !== undefined && this.#connected.get(key) === 1;
    const refusal = isTakeover ? undefined : this.usage.findRefusal(payer, 'connections');
    if (refusal !== undefined) return refusal;
    const holding = this.usage.open(payer);
    holding.add('connections', 1, heapCosts.connection);
    this.#countConnected(key, 1);
    return {
      holding,
      end: () => {
        holding.close();
        this.#countConnected(key, -1);
      },
    };
  }

  #countConnected(key: string | undefined, change: 1 | -1): void {
    if (key === undefined) return;
    const count = (this.#connected.get(key) ?? 0) + change;
    if (count === 0) this.#connected.delete(key);
    else this.#connected.set(key, count);
  }
}
