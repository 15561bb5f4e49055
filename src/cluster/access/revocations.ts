import type { CancelToken } from '../../core/cancel.js';
import { BoundedMap } from '../../core/collections/bounded-map.js';
import { Listeners, type Unlisten } from '../../core/listeners.js';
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
  /** A right was taken away. Gives the rights at the time of the call: a session ends if they still refuse it a while later. */
  readonly findRights?: () => SessionRights;
}

/** What stored sessions ask a principal. */
export interface SessionRights {
  readonly revoked: Pick<CancelToken, 'cancelled'>;
  allows<A extends Action>(action: A, subject: Subjects[A]): boolean;
}

/** Says that a principal has ended. */
export interface RevokedSignal extends CancelToken {
  readonly reason: Revocation | undefined;
  listen(handle: (reason: Revocation) => void): Unlisten;
}

/** The signal of a principal that only ends with its connection or request. */
export const neverRevoked: RevokedSignal = { cancelled: false, reason: undefined, listen: () => () => undefined };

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

  /** The signal for a login that began when `count` was `since`. */
  signalOf(name: string, since: number = this.#count): RevokedSignal {
    return new NameSignal(this, name, since);
  }

  revoke(name: string, revocation: Revocation): void {
    this.#count += 1;
    const countOfOthers = revocation.isByProgram === true ? (this.#last.get(name)?.countOfOthers ?? 0) : this.#count;
    this.#last.set(name, { count: this.#count, revocation, countOfOthers });
    const handles = this.#handles.get(name) ?? [];
    this.#handles.delete(name);
    this.#listeners.tell([name, revocation]);
    for (const handle of handles) handle(revocation);
  }

  /** Reports every revocation, also of a name without a connection. */
  listen(listener: (name: string, revocation: Revocation) => void): Unlisten {
    return this.#listeners.add(([name, revocation]) => listener(name, revocation));
  }

  /** The last revocation of a name, if it came after `since`. */
  find(name: string, since: number): Revocation | undefined {
    const last = this.#last.get(name);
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

class NameSignal implements RevokedSignal {
  readonly #all: Revocations;
  readonly #name: string;
  #seen: number;
  #reason: Revocation | undefined;

  constructor(all: Revocations, name: string, since: number) {
    this.#all = all;
    this.#name = name;
    this.#seen = since;
  }

  /** Every message asks, so the name is looked up only after a revocation. */
  get reason(): Revocation | undefined {
    if (this.#seen !== this.#all.count) {
      this.#reason ??= this.#all.find(this.#name, this.#seen);
      this.#seen = this.#all.count;
    }
    return this.#reason;
  }

  get cancelled(): boolean {
    return this.reason !== undefined;
  }

  listen(handle: (reason: Revocation) => void): Unlisten {
    const { reason } = this;
    if (reason === undefined) return this.#all.once(this.#name, handle);
    handle(reason);
    return () => undefined;
  }
}
