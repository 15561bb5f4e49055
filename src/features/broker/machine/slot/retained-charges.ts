import type { Payer } from '../../../../cluster/access/machine/quotas.ts';
import type { Holding } from '../../../../cluster/access/usage.ts';
import { findMqttTenant } from '../../../../base/tenant-names.ts';
import type { Message } from '../../../../io/mqtt/machine/message.ts';
import type { SlotUsage } from './slot-host.ts';

/**
 * Returns the user name to store with a retained message, for quota accounting. Returns `undefined` if no quota
 * applies, so that the message does not grow.
 */
export function findRetainer(payer: Payer | undefined, user: string | undefined): string | undefined {
  if (payer === undefined) return undefined;
  // If the payer is a tenant without this quota, the user within it (`part`) may still have one. The empty string
  // stands for a client without a user name.
  return payer.quotas.retainedBytesMax === undefined ? findRetainer(payer.part, user) : (user ?? '');
}

/** The bytes that a stored message counts towards `retainedBytesMax`, and who is charged. */
export interface Charge {
  readonly user: string | undefined;
  readonly tenant: string | undefined;
  readonly bytes: number;
}

/**
 * Returns the charge for a message, or `undefined` if nobody is charged. The tenant is derived from the topic and not
 * from the user, because a tenant's rules and HTTP requests also retain messages, and have no MQTT user.
 */
export function findCharge(message: Message | undefined): Charge | undefined {
  if (message === undefined) return undefined;
  const { topic, keptBytes, retainer: user } = message;
  const tenant = findMqttTenant(topic);
  return (user ?? tenant) === undefined ? undefined : { user, tenant, bytes: keptBytes };
}

/**
 * Enforces the quota `retainedBytesMax` for the retained or delayed messages of one _slot_, a partition of the broker's
 * stored data. It charges each message to its _payer_: its user, or its tenant together with the user within that
 * tenant (`Payer.part`). This is done in the slot, because only the slot sees every way in which a message ends. The
 * charges are recomputed when the slot is loaded.
 */
export class RetainedCharges {
  readonly #users: SlotUsage | undefined;
  readonly #byKey = new Map<string, { readonly account: PayerTotal; readonly bytes: number }>();
  readonly #accounts = new Map<string, PayerTotal>();

  constructor(users: SlotUsage | undefined) {
    this.#users = users;
  }

  /** Whether the quota has capacity for a message that replaces the one with this key. */
  allows(key: string, charge: Charge | undefined): boolean {
    if (charge === undefined || this.#users === undefined) return true;
    const { user, tenant, bytes } = charge;
    const replaced = this.#byKey.get(key);
    const payer = this.#users.payerOf(user, tenant);
    const growthOf = (isSamePayer: boolean): number => bytes - (isSamePayer ? (replaced?.bytes ?? 0) : 0);
    const hasCapacity = (quotaPayer: Payer, growth: number): boolean =>
      growth <= 0 || this.#users?.usage.findRefusal(quotaPayer, 'retained', growth) === undefined;
    const userGrowth = growthOf(replaced?.account.name === toPayerKey(charge));
    if (tenant === undefined) return hasCapacity(payer, userGrowth);
    // The earlier message on this topic was also charged to the tenant, whichever user retained it.
    const { part: userPayer, ...tenantPayer } = payer;
    return hasCapacity(tenantPayer, growthOf(true)) && (userPayer === undefined || hasCapacity(userPayer, userGrowth));
  }

  /** Replaces the charge for this key. `undefined` removes it. */
  set(key: string, charge: Charge | undefined): void {
    this.#release(key);
    if (charge === undefined || this.#users === undefined) return;
    const { user, tenant, bytes } = charge;
    const name = toPayerKey(charge);
    const account = this.#accounts.get(name) ?? {
      name,
      count: 0,
      holding: this.#users.usage.open(this.#users.payerOf(user, tenant)),
    };
    account.count += 1;
    account.holding.add('retained', bytes, 0);
    this.#accounts.set(name, account);
    this.#byKey.set(key, { account, bytes });
  }

  clear(): void {
    for (const key of this.#byKey.keys()) this.#release(key);
  }

  #release(key: string): void {
    const charge = this.#byKey.get(key);
    if (charge === undefined) return;
    const { account, bytes } = charge;
    this.#byKey.delete(key);
    account.holding.add('retained', -bytes, 0);
    account.count -= 1;
    if (account.count > 0) return;
    account.holding.close();
    this.#accounts.delete(account.name);
  }
}

/** The charges of one combination of user and tenant in this slot. `count` is the number of its messages. */
interface PayerTotal {
  readonly name: string;
  readonly holding: Holding;
  count: number;
}

function toPayerKey({ user, tenant }: Charge): string {
  return JSON.stringify([user, tenant]);
}
