import { ClusterError } from '../../../base/errors.ts';
import type { Unlisten } from '../../../base/listeners.ts';
import type { Result } from '../machine/responses.ts';
import { sessionId } from '../machine/replicated-state.ts';
import type { Query } from '../machine/requests.ts';
import type {
  ChangeFollower,
  CommitResult,
  RegistryBackend,
  RegistryCommit,
  RegistryEntry,
  RegistryListing,
} from '../api/registry-backend.ts';
import { VoterCalls, type VoterCallsDeps } from './voter-calls.ts';

/** Implements `RegistryBackend` with calls to the *voters*, the nodes that keep the embedded registry by Raft. */
export class EmbeddedBackend implements RegistryBackend {
  readonly #calls: VoterCalls;
  readonly #client: string;
  #lastId = 0;

  constructor(deps: VoterCallsDeps) {
    this.#calls = new VoterCalls(deps);
    this.#client = deps.client;
  }

  async get(path: string, stale: boolean): Promise<RegistryEntry | undefined> {
    return listingOf(await this.#query(stale ? 'stale-get' : 'get', path)).entries[0];
  }

  async list(path: string, stale: boolean): Promise<RegistryListing> {
    return listingOf(await this.#query(stale ? 'stale-list' : 'list', path));
  }

  async commit({ conditions = [], writes }: RegistryCommit, listPath?: string): Promise<CommitResult> {
    // Copy the arrays: the commit is encoded later, and the caller may reuse them.
    const commit = { conditions: [...conditions], writes: [...writes] };
    const { value: revision, listing } = await this.#calls.call({
      type: 'commit',
      id: this.#nextId(),
      commit,
      listPath,
    });
    // The voter responds with revision 0 if it has refused the commit.
    if (revision === 0) return { committed: false };
    return listing === undefined ? { committed: true, revision } : { committed: true, revision, listing };
  }

  follow(subject: string, revision: number, follower: ChangeFollower): Unlisten {
    return this.#calls.follow({ type: 'follow', id: this.#nextId(), subject, revision }, follower);
  }

  async openSession(sessionMs: number): ReturnType<RegistryBackend['openSession']> {
    const { id } = await this.#calls.call({ type: 'open', id: this.#nextId(), sessionMs });
    return { id: sessionId(this.#client, id), sessionMs };
  }

  async renewSession(id: string): Promise<boolean> {
    return (await this.#query('renew', id)).value === 1;
  }

  async closeSession(session: string): Promise<void> {
    await this.#calls.call({ type: 'close', id: this.#nextId(), session });
  }

  /** Resolves when the change is committed. Adding or removing a voter twice is not an error. */
  async changeVoters(change: 'add' | 'remove', address: string): Promise<void> {
    await this.#query(change, address);
  }

  close(): Promise<void> {
    this.#calls.close();
    return Promise.resolve();
  }

  /**
   * Sends a query. `subject` is a path, a session id or an address, depending on the type. Only `follow` uses
   * `revision`.
   */
  #query(type: Query['type'], subject: string): Promise<Result> {
    return this.#calls.call({ type, id: this.#nextId(), subject, revision: 0 });
  }

  #nextId(): number {
    this.#lastId += 1;
    return this.#lastId;
  }
}

function listingOf({ listing }: Result): RegistryListing {
  if (listing === undefined) throw new ClusterError('protocol', 'a voter has answered a read without keys');
  return listing;
}
