import { ClusterError } from '../../../base/errors.ts';
import type { RegistryBackend, RegistryEntry } from '../api/registry-backend.ts';
import { nameToPath } from '../api/registry-checks.ts';

/** Identifies a user's *place*, its entry in the queue of a lock, by the id of its session. */
export interface LockHandle {
  readonly name: string;
  readonly session: string;
}

/** The state of a place in the queue. `token` is set as soon as it holds the lock. */
export interface LockState {
  readonly token?: number;
}

/**
 * Registry locks that this node takes on behalf of users of the console's HTTP API, such as `scalebus registry lock`
 * with a login. A user's *place* is an ephemeral key in the lock's queue, and the oldest key holds the lock.
 *
 * Each place has a registry session of its own, which only its user renews. So it ends with that user's process and not
 * with this node, and the node keeps no state.
 */
export class UserLocks {
  readonly #backend: RegistryBackend;

  constructor(backend: RegistryBackend) {
    this.#backend = backend;
  }

  /** Joins the queue of a lock. If the response is lost, the place ends with its session. */
  async enter(user: string, name: string, sessionMs: number): Promise<LockHandle & { readonly sessionMs: number }> {
    const queue = toQueue(name);
    const granted = await this.#backend.openSession(sessionMs);
    const path = toPlace(queue, granted.id);
    await this.#backend.commit({ writes: [{ type: 'put', path, value: user, session: granted.id }] });
    return { name, session: granted.id, sessionMs: granted.sessionMs };
  }

  /** Renews the session. Throws `not-found` if the place is lost. */
  async renew(user: string, handle: LockHandle): Promise<LockState> {
    const { entries } = await this.#backend.list(toQueue(handle.name), false);
    const userEntry = entries.find((entry) => isOwn(entry, user, handle));
    if (userEntry === undefined || !(await this.#backend.renewSession(handle.session))) {
      throw new ClusterError('not-found', `the place in the queue of lock ${handle.name} was lost`);
    }
    const isFirst = entries.every(({ session, created }) => session === undefined || created >= userEntry.created);
    return isFirst ? { token: userEntry.created } : {};
  }

  /** Leaves the queue, which releases the lock. A place that is already lost is not an error. */
  async leave(user: string, handle: LockHandle): Promise<void> {
    const entry = await this.#backend.get(toPlace(toQueue(handle.name), handle.session), false);
    if (entry !== undefined && isOwn(entry, user, handle)) await this.#backend.closeSession(handle.session);
  }
}

function toQueue(name: string): string {
  return nameToPath('/locks', name);
}

/** The path of a user's place. The suffix distinguishes it from the places of nodes, which end with a number. */
function toPlace(queue: string, session: string): string {
  return `${queue}/${encodeURIComponent(session)}-login`;
}

/**
 * True if an entry is this user's place. The console's API has no other way to write a key that belongs to a session,
 * so a match proves that `enter` opened the session for this user.
 */
function isOwn({ path, session, value }: RegistryEntry, user: string, handle: LockHandle): boolean {
  return session === handle.session && value === user && path === toPlace(toQueue(handle.name), session);
}
