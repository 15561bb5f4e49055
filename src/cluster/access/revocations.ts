/**
 * Ends logins when their account, device, token or tenant changes. A *principal* is the authorized identity of one
 * login, and it holds a `RevokedSignal` for its name. `Revocations.revoke` fires the signals of that name: the
 * principals then allow nothing, and their connections are closed. The `Revocation` says what happens to the stored
 * MQTT sessions of the name.
 */
import type { CancelToken } from '../../base/cancel.ts';
import { BoundedMap } from '../../base/collections/bounded-map.ts';
import { Listeners, type Unlisten } from '../../base/listeners.ts';
import type { Action, Subjects } from './grants.ts';

/** Describes why the principals of a name were revoked, and what happens to their sessions. */
export interface Revocation {
  readonly why: string;
  /**
   * True if the user still exists or may return. Connections are closed, but stored sessions remain, because they hold
   * acknowledged messages.
   */
  readonly keepsSessions: boolean;
  /**
   * Whether the remaining sessions lose their delayed MQTT will messages, which may have been set by someone who no
   * longer has the permission.
   */
  readonly endsWills?: boolean;
  /**
   * Set if the application on this node has replaced a secret. Its authentication hook may do that while it checks a
   * login, and that login must then not be revoked; see `afterHook`.
   */
  readonly isByProgram?: boolean;
  /** Set if only an old secret has expired. Logins whose secret was created at or after this time are not revoked. */
  readonly sparesSinceMs?: number;
  /**
   * Set if this node learns of the change late. The name may have logged in again since, and the data of those logins
   * is preserved.
   */
  readonly late?: LateChange | undefined;
  /**
   * Set if a permission was removed. Returns the permissions that apply when it is called. A stored session is checked
   * against them a while later, and ended if they still refuse it.
   */
  readonly findRights?: () => SessionRights;
}

/** A change that was made some time ago. */
export interface LateChange {
  /** Time of the change, by the wall clock of the node that made it. */
  readonly atMs: number;
  /** True if this node verifies logins itself, so every login that it has admitted so far used the old credentials. */
  readonly isCheckedHere: boolean;
}

/**
 * Age above which a change counts as late. For a late change, a node compares timestamps to keep the logins made after
 * it. A prompt change revokes all logins, so that clock skew cannot make an earlier login look like a later one.
 *
 * The caller that changes a device waits up to one second for each node to apply the change. This threshold is half of
 * that, and the other half is a margin for a slow clock.
 */
const lateThresholdMs = 500;

/** Checks whether a node has learned of a change so late that there may be logins from after it. */
export function isReceivedLate(atMs: number, nowMs: number): boolean {
  return nowMs - atMs > lateThresholdMs;
}

/** The part of a principal that is needed to check stored sessions. */
export interface SessionRights {
  readonly scope?: { readonly tenant?: { readonly phase?: string | undefined } | undefined };
  readonly revoked: Pick<CancelToken, 'cancelled'>;
  allows<A extends Action>(action: A, subject: Subjects[A]): boolean;
}

/** Signals that a principal has been revoked. */
export interface RevokedSignal extends CancelToken {
  readonly reason: Revocation | undefined;
  listen(handle: (reason: Revocation) => void): Unlisten;
}

/** The signal of a principal that ends only with its connection or request. */
export const neverRevoked: RevokedSignal = { cancelled: false, reason: undefined, listen: () => ignore };

/** A shared no-op, because each connection retains the function that `listen` returns. */
function ignore(): void {}

/** Returns a signal that fires when either of two signals fires. */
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
interface LastRevocation {
  /** The value of `Revocations.count` after this revocation. */
  readonly count: number;
  readonly revocation: Revocation;
  /**
   * The `count` of the last revocation of this name that the application on this node did not cause, or 0 if there was
   * none.
   */
  readonly lastExternalCount: number;
  /**
   * A revocation with `sparesSinceMs` exempts logins with a newer secret, but those must still notice an earlier
   * revocation that applied to everyone. This is that earlier one.
   */
  readonly lastUnconditional: LastRevocation | undefined;
}

/**
 * Revokes principals by name. A name uses memory only while it has listeners, or while it is among the most recently
 * revoked.
 */
export class Revocations {
  readonly #lastByName = new BoundedMap<string, LastRevocation>(namesMax);
  /** One-time listeners, by name. */
  readonly #onceListeners = new Map<string, Set<(reason: Revocation) => void>>();
  readonly #listeners = new Listeners<readonly [name: string, revocation: Revocation]>();
  #count = 0;

  /**
   * Increases with each revocation. A login reads it before verifying a secret, so that it cannot miss a change during
   * the verification.
   */
  get count(): number {
    return this.#count;
  }

  /**
   * Returns the signal for a login. `countAtLogin` is the value that `count` had when the login began, and only later
   * revocations fire the signal. `secretSinceMs` is when the login's secret was created, if known.
   */
  signalOf(name: string, countAtLogin: number = this.#count, secretSinceMs?: number): RevokedSignal {
    return new NameSignal(this, name, countAtLogin, secretSinceMs);
  }

  revoke(name: string, revocation: Revocation): void {
    this.#count += 1;
    const last = this.#lastByName.get(name);
    const lastExternalCount = revocation.isByProgram === true ? (last?.lastExternalCount ?? 0) : this.#count;
    const previousUnconditional = last?.revocation.sparesSinceMs === undefined ? last : last.lastUnconditional;
    const lastUnconditional = revocation.sparesSinceMs === undefined ? undefined : previousUnconditional;
    this.#lastByName.set(name, {
      count: this.#count,
      revocation,
      lastExternalCount,
      lastUnconditional,
    });
    const handles = this.#onceListeners.get(name) ?? [];
    this.#onceListeners.delete(name);
    this.#listeners.tell([name, revocation]);
    for (const handle of handles) handle(revocation);
  }

  /** Reports every revocation, also of a name without a connection. */
  listen(listener: (name: string, revocation: Revocation) => void): Unlisten {
    return this.#listeners.add(([name, revocation]) => listener(name, revocation));
  }

  /** Returns the last revocation of a name that does not exempt the login, if it happened after `countAtLogin`. */
  find(name: string, countAtLogin: number, secretSinceMs?: number): Revocation | undefined {
    const newest = this.#lastByName.get(name);
    const last = newest !== undefined && exempts(newest.revocation, secretSinceMs) ? newest.lastUnconditional : newest;
    return last !== undefined && last.count > countAtLogin ? last.revocation : undefined;
  }

  /**
   * Returns the count to pass to `signalOf`, for a login that the application's authentication hook has just admitted.
   * `countAtLogin` is the count from before the hook ran.
   *
   * A hook may replace the device's secret during each login. That revokes the name, and would end the very login that
   * the hook admits. So if all revocations in the meantime came from the application, they are skipped.
   */
  afterHook(name: string, countAtLogin: number): number {
    return (this.#lastByName.get(name)?.lastExternalCount ?? 0) > countAtLogin ? countAtLogin : this.#count;
  }

  /** Calls `handle` at the next revocation of a name. */
  once(name: string, handle: (reason: Revocation) => void): Unlisten {
    const handles = this.#onceListeners.get(name) ?? new Set();
    this.#onceListeners.set(name, handles.add(handle));
    return () => {
      handles.delete(handle);
      if (handles.size === 0 && this.#onceListeners.get(name) === handles) this.#onceListeners.delete(name);
    };
  }
}

const namesMax = 100_000;

/**
 * Checks whether a login is exempt from a revocation, because its secret is new enough. If either time is missing, it
 * is not exempt.
 */
function exempts({ sparesSinceMs = Infinity }: Revocation, secretSinceMs = -Infinity): boolean {
  return secretSinceMs >= sparesSinceMs;
}

/**
 * The signal of one login. It stores nothing in `Revocations` until somebody listens, and instead looks up its name
 * when it is read.
 */
class NameSignal implements RevokedSignal {
  readonly #revocations: Revocations;
  readonly #name: string;
  readonly #secretSinceMs: number | undefined;
  /** The `Revocations.count` up to which `#reason` is current. */
  #checkedCount: number;
  #reason: Revocation | undefined;

  constructor(revocations: Revocations, name: string, countAtLogin: number, secretSinceMs: number | undefined) {
    this.#secretSinceMs = secretSinceMs;
    this.#revocations = revocations;
    this.#name = name;
    this.#checkedCount = countAtLogin;
  }

  /** This getter runs for every message, so it looks up the name only after a new revocation. */
  get reason(): Revocation | undefined {
    if (this.#checkedCount !== this.#revocations.count) {
      this.#reason ??= this.#revocations.find(this.#name, this.#checkedCount, this.#secretSinceMs);
      this.#checkedCount = this.#revocations.count;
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
    if (this.#secretSinceMs === undefined) return this.#revocations.once(this.#name, handle);
    const onRevocation = (revocation: Revocation): void => {
      if (exempts(revocation, this.#secretSinceMs)) unlisten = this.#revocations.once(this.#name, onRevocation);
      else handle(revocation);
    };
    let unlisten = this.#revocations.once(this.#name, onRevocation);
    return () => unlisten();
  }
}
