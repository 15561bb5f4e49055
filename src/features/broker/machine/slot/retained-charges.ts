import type { Payer } from '../../../../cluster/access/machine/quotas.js';
import type { Holding } from '../../../../cluster/access/usage.js';
import type { Message } from '../../../../io/mqtt/machine/message.js';
import type { SlotUsage } from './slot-host.js';

/** The name that a retained message of this user gets; `undefined` without a quota, so that such messages cost nothing more. */
export function findRetainer(payer: Payer | undefined, user: string | undefined): string | undefined {
  if (payer === undefined) return undefined;
  return payer.quotas.retainedBytesMax === undefined ? findRetainer(payer.part, user) : (user ?? '');
}

/**
 * Counts the retained messages of one slot for the quotas of their users. Only the slot sees every way in which a message ends, and it counts them
 * again when it is loaded.
 */
export class RetainedCharges {
  readonly #users: SlotUsage | undefined;
  readonly #byKey = new Map<string, { readonly account: Account; readonly bytes: number }>();
  readonly #accounts = new Map<string, Account>();

  constructor(users: SlotUsage | undefined) {
    this.#users = users;
  }

  /** Says whether the quota has room for a message in place of the one with this key. */
  allows(key: string, message: Message): boolean {
    const { retainer } = message;
    if (retainer === undefined || this.#users === undefined) return true;
    const earlier = this.#byKey.get(key);
    const growth = sizeOf(message) - (earlier?.account.user === retainer ? earlier.bytes : 0);
    return (
      growth <= 0 || this.#users.usage.findRefusal(this.#users.payerOf(retainer), 'retained', growth) === undefined
    );
  }

  /** Counts a message, or none, in place of the one with this key. */
  set(key: string, message: Message | undefined): void {
    this.#release(key);
    const user = message?.retainer;
    if (message === undefined || user === undefined || this.#users === undefined) return;
    const account = this.#accounts.get(user) ?? {
      user,
      count: 0,
      holding: this.#users.usage.open(this.#users.payerOf(user)),
    };
    const bytes = sizeOf(message);
    account.count += 1;
    account.holding.add('retained', bytes, 0);
    this.#accounts.set(user, account);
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
    this.#accounts.delete(account.user);
  }
}

interface Account {
  readonly user: string;
  readonly holding: Holding;
  count: number;
}

function sizeOf({ topic, payload }: Message): number {
  return topic.length + payload.length;
}
