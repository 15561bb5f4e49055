import type { CancelToken } from '../../base/cancel.js';
import { BoundedMap } from '../../base/collections/bounded-map.js';
import { Listeners, type Unlisten } from '../../base/listeners.js';
import type { Action, Subjects } from './grants.js';

/** Why the principals of a name have ended. */
export interface Revocation {
  readonly why: string;
  /** The user goes on, or may come back. Connections end, but stored sessions stay, because they hold acknowledged messages. */
  readonly keepsSessions: boolean;
  /** Sessions that stay lose their delayed wills, which somebody without the right may have left. */
  readonly endsWills?: boolean;
  /** The program of this node has replaced a secret, which one of its hooks may do for the very login that it checks. */
  readonly isByProgram?: boolean;
  /** An old secret has ended. Logins with a secret from this time on go on. */
  readonly sparesSinceMs?: number;
  /** Set if this node hears of the change late. The name may have logged in again since, and what those logins have stored stays. */
  readonly late?: LateChange | undefined;
  /** A right was taken away. Gives the rights at the time of the call: a session ends if they still refuse it a while later. */
  readonly findRights?: () => SessionRights;
}

/** A change that was made some time ago. */
export interface LateChange {
  /** By the wall clock of the node that made it. */
  readonly atMs: number;
  /** This node checks logins itself, so all that it has admitted until now are old ones. */
  readonly isCheckedHere: boolean;
}

/**
 * Half of the second for which the change of a device waits for each node. The other half is a margin for a slow clock. A change that comes sooner ends
 * everything without a look at clocks, so that a login from just before it is never taken for a later one.
 */
const timelyMs = 500;

/** Says whether a node hears of a change so late that there may be logins from after it. */
export function isHeardLate(atMs: number, nowMs: number): boolean {
  return nowMs - atMs > timelyMs;
}

/** What stored sessions ask a principal. */
export interface SessionRights {
  readonly scope?: { readonly tenant?: { readonly phase?: string | undefined } | undefined };
  readonly revoked: Pick<CancelToken, 'cancelled'>;
  allows<A extends Action>(action: A, subject: Subjects[A]): boolean;
}

/** Says that a principal has ended. */
export interface RevokedSignal extends CancelToken {
  readonly reason: Revocation | undefined;
  listen(handle: (reason: Revocation) => void): Unlisten;
}

/** The signal of a principal that only ends with its connection or request. */
export const neverRevoked: RevokedSignal = { cancelled: false, reason: undefined, listen: () => ignore };

/** One function for all listeners, because each connection keeps what it gets. */
function ignore(): void {}

/** A signal that ends with the first of two. */
export function firstRevoked(one: RevokedSignal, other: RevokedSignal): RevokedSignal {
  return {
    get cancelled() {
      return one.cancelled || other.cancelled;
    },
    get reason() {
      return one.reason ?? other.reason;
    },
    listen: (handle) => {
      const unlistens = [one.listen(handle), other.listen(handle)];
      return () => {
        for (const unlisten of unlistens) unlisten();
      };
    },
  };
}

/** The last revocation of a name. */
interface Last {
  readonly count: number;
  readonly revocation: Revocation;
  /** The count of the last one that was not by the program, or 0. */
  readonly countOfOthers: number;
  /** If this one spares some logins: the last one that spared none. */
  readonly firm: Last | undefined;
}

/** Ends principals by their name. A name costs memory only while somebody listens to it, or shortly after it was revoked. */
export class Revocations {
  readonly #last = new BoundedMap<string, Last>(namesMax);
  readonly #handles = new Map<string, Set<(reason: Revocation) => void>>();
  readonly #listeners = new Listeners<readonly [name: string, revocation: Revocation]>();
  #count = 0;

  /** Grows with each revocation. A login reads it before it checks a secret, so that it misses no change during the check. */
  get count(): number {
    return this.#count;
  }

  /** The signal for a login that began when `count` was `since`. `secretSinceMs` is when its secret was made, if that is known. */
  signalOf(name: string, since: number = this.#count, secretSinceMs?: number): RevokedSignal {
    return new NameSignal(this, name, since, secretSinceMs);
  }

  revoke(name: string, revocation: Revocation): void {
    this.#count += 1;
    const last = this.#last.get(name);
    const countOfOthers = revocation.isByProgram === true ? (last?.countOfOthers ?? 0) : this.#count;
    const lastFirm = last?.revocation.sparesSinceMs === undefined ? last : last.firm;
    const firm = revocation.sparesSinceMs === undefined ? undefined : lastFirm;
    this.#last.set(name, { count: this.#count, revocation, countOfOthers, firm });
    const handles = this.#handles.get(name) ?? [];
    this.#handles.delete(name);
    this.#listeners.tell([name, revocation]);
    for (const handle of handles) handle(revocation);
  }

  /** Reports every revocation, also of a name without a connection. */
  listen(listener: (name: string, revocation: Revocation) => void): Unlisten {
    return this.#listeners.add(([name, revocation]) => listener(name, revocation));
  }

  /** The last revocation of a name that does not spare the login, if it came after `since`. */
  find(name: string, since: number, secretSinceMs?: number): Revocation | undefined {
    const newest = this.#last.get(name);
    const last = newest !== undefined && spares(newest.revocation, secretSinceMs) ? newest.firm : newest;
    return last !== undefined && last.count > since ? last.revocation : undefined;
  }

  /** The `since` for a login that a hook has just admitted. A hook that renews the secret at each login would otherwise let nobody in. */
  afterHook(name: string, since: number): number {
    return (this.#last.get(name)?.countOfOthers ?? 0) > since ? since : this.#count;
  }

  /** Calls `handle` at the next revocation of a name. */
  once(name: string, handle: (reason: Revocation) => void): Unlisten {
    const handles = this.#handles.get(name) ?? new Set();
    this.#handles.set(name, handles.add(handle));
    return () => {
      handles.delete(handle);
      if (handles.size === 0 && this.#handles.get(name) === handles) this.#handles.delete(name);
    };
  }
}

const namesMax = 100_000;

function spares({ sparesSinceMs = Infinity }: Revocation, secretSinceMs = -Infinity): boolean {
  return secretSinceMs >= sparesSinceMs;
}

class NameSignal implements RevokedSignal {
  readonly #all: Revocations;
  readonly #name: string;
  readonly #secretSinceMs: number | undefined;
  #seen: number;
  #reason: Revocation | undefined;

  constructor(all: Revocations, name: string, since: number, secretSinceMs: number | undefined) {
    this.#secretSinceMs = secretSinceMs;
    this.#all = all;
    this.#name = name;
    this.#seen = since;
  }

  /** Every message asks, so the name is looked up only after a revocation. */
  get reason(): Revocation | undefined {
    if (this.#seen !== this.#all.count) {
      this.#reason ??= this.#all.find(this.#name, this.#seen, this.#secretSinceMs);
      this.#seen = this.#all.count;
    }
    return this.#reason;
  }

  get cancelled(): boolean {
    return this.reason !== undefined;
  }

  listen(handle: (reason: Revocation) => void): Unlisten {
    const { reason } = this;
    if (reason !== undefined) {
      handle(reason);
      return () => undefined;
    }
    if (this.#secretSinceMs === undefined) return this.#all.once(this.#name, handle);
    const hear = (revocation: Revocation): void => {
      if (spares(revocation, this.#secretSinceMs)) unlisten = this.#all.once(this.#name, hear);
      else handle(revocation);
    };
    let unlisten = this.#all.once(this.#name, hear);
    return () => unlisten();
  }
}
