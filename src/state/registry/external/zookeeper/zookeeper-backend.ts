import { must } from '../../../../base/assert.ts';
import { WarningLog } from '../../../../base/warning-log.ts';
import type { Unlisten } from '../../../../base/listeners.ts';
import { bytesToText } from '../../../../base/text.ts';
import { createSerializer } from '../../../../base/time/serializer.ts';
import { deletionOf, planCommits, sessionsOf } from '../../machine/commit-plan.ts';
import type {
  ChangeFollower,
  CommitResult,
  RegistryBackend,
  RegistryCommit,
  RegistryContext,
  RegistryEntry,
  RegistryListing,
} from '../../api/registry-backend.ts';
import { Batches } from '../batches.ts';
import { Followers } from '../followers.ts';
import type { ZookeeperOptions } from '../../store-options.ts';
import { ServerList } from '../server-list.ts';
import { commitSize, repeatEvery, unavailable } from '../store-calls.ts';
import type { ZnodeMirror } from './znode-mirror.ts';
import { ZnodeStore } from './znode-store.ts';
import { ZookeeperClient, type ZookeeperClientDeps } from './zookeeper-client.ts';
import { anyVersion, operations, readBytes, results } from './zookeeper-wire.ts';
import { WatchedTls } from '../../../../io/tls/certificates.ts';

const sweepPauseMs = 500;

/**
 * Stores the registry in ZooKeeper. Reads and watches are served from a mirror of all keys in this node's memory.
 * Before a read that must not be stale, a *barrier* waits until the connected server has every confirmed write, and the
 * mirror is refreshed.
 *
 * A registry session, which keeps the locks and ephemeral keys of a node, is an ephemeral znode. Its keys are ordinary
 * znodes. When it ends, any node deletes them with normal commits, so that all watches see it.
 */
export class ZookeeperBackend implements RegistryBackend {
  readonly #context: RegistryContext;
  readonly #deps: ZookeeperClientDeps;
  readonly #sessionsPath: string;
  readonly #client: ZookeeperClient;
  readonly #store: ZnodeStore;
  readonly #inOrder = createSerializer();
  /** The client of each session, by id. Each has its own connection, so that only its renewals keep it alive. */
  readonly #sessionClients = new Map<string, ZookeeperClient>();
  readonly #reads: Batches<undefined, ZnodeMirror>;
  readonly #commits: Batches<RegistryCommit, CommitResult>;
  readonly #followers = new Followers(async (after) =>
    (await this.#inOrder(() => this.#store.refresh())).history(after),
  );
  readonly #stop: () => void;
  #isClosed = false;

  constructor(context: RegistryContext, options: ZookeeperOptions) {
    const { username, password = '', requestBytesMax = 950_000 } = options;
    const servers = new ServerList(options, 2181);
    const login = username === undefined ? undefined : `${username}:${password}`;
    const onWatch = (): void => void this.#followers.poll();
    this.#context = context;
    const tls = servers.tls && new WatchedTls(servers.tls, context);
    this.#deps = { clock: context.clock, servers, tls, login, sessionMs: context.timeoutMs * 2, onWatch };
    this.#sessionsPath = `${servers.root}/sessions`;
    this.#client = new ZookeeperClient({ ...this.#deps, mayDiscardSession: true });
    this.#store = new ZnodeStore(
      this.#client,
      servers.root,
      requestBytesMax,
      new WarningLog(context.clock, context.logger),
    );
    this.#reads = new Batches(context, Infinity, async (reads) => {
      const mirror = await this.#inOrder(() => this.#readCurrent());
      return reads.map(() => mirror);
    });
    // Leave room: a value is written twice, and JSON escaping can make it six times as long.
    this.#commits = new Batches(context, requestBytesMax / 16, (commits) => this.#inOrder(() => this.#write(commits)));
    this.#stop = repeatEvery(context, sweepPauseMs, () => this.#sweep());
  }

  async get(path: string, stale: boolean): Promise<RegistryEntry | undefined> {
    return (await this.#read(stale)).keys.get(path);
  }

  async list(path: string, stale: boolean): Promise<RegistryListing> {
    const { revision, keys } = await this.#read(stale);
    return { revision, entries: keys.list(path) };
  }

  commit(commit: RegistryCommit): Promise<CommitResult> {
    return this.#commits.add(commit, commitSize(commit));
  }

  follow(path: string, afterRevision: number, follower: ChangeFollower): Unlisten {
    return this.#followers.add(path, afterRevision, follower);
  }

  async openSession(sessionMs: number): Promise<{ id: string; sessionMs: number }> {
    await this.#sweep();
    const client = new ZookeeperClient({ ...this.#deps, sessionMs });
    try {
      const response = await client.call(
        client.createOperation(`${this.#sessionsPath}/s`, this.#context.nodeName, 'ephemeral-sequential'),
      );
      if (this.#isClosed) throw unavailable('ZooKeeper', 'the client is closed');
      const id = bytesToText(readBytes(must(response, 'the name of the znode'))).slice(this.#sessionsPath.length + 1);
      this.#sessionClients.set(id, client);
      return { id, sessionMs: client.sessionMs };
    } catch (error) {
      client.close();
      throw error;
    }
  }

  /** Renews with a write, because a server that has lost its majority would still respond to a ping. */
  async renewSession(id: string): Promise<boolean> {
    // After a data loss, end the session. A restored backup may contain the session but not its locks, so this node
    // would go on believing that it holds locks that others can acquire.
    if (this.#store.hasLostData) return false;
    const renewal = [operations.setData, `${this.#sessionsPath}/${id}`, this.#context.nodeName, anyVersion] as const;
    return (await this.#sessionClients.get(id)?.call(renewal, results.noNode, results.expired)) !== undefined;
  }

  async closeSession(id: string): Promise<void> {
    this.#sessionClients.get(id)?.close();
    this.#sessionClients.delete(id);
    // If ZooKeeper has lost its data, this id may belong to another node. The refresh rejects in that case.
    await this.#inOrder(() => this.#store.refresh());
    await this.#client.call([operations.delete, `${this.#sessionsPath}/${id}`, anyVersion], results.noNode);
    await this.#sweep();
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#stop();
    this.#deps.tls?.stop();
    for (const client of [this.#client, ...this.#sessionClients.values()]) client.close();
  }

  async #read(stale: boolean): Promise<ZnodeMirror> {
    return (stale ? this.#store.mirror : undefined) ?? this.#reads.add(undefined);
  }

  async #readCurrent(): Promise<ZnodeMirror> {
    await this.#store.barrier();
    return this.#store.refresh();
  }

  /**
   * Plans the commits against the mirror and writes them optimistically. If the mirror was stale, ZooKeeper rejects the
   * write, and they are planned again.
   */
  async #write(commits: readonly RegistryCommit[]): Promise<readonly CommitResult[]> {
    const { clock, timeoutMs } = this.#context;
    const deadline = clock.now() + timeoutMs;
    // Session ids are the names of sequential znodes. Any other id is treated as an ended session.
    let sessions = sessionsOf(commits).filter((id) => /^s-?\d+$/.test(id));
    for (let isMirrorCurrent = false; clock.now() < deadline; isMirrorCurrent = true) {
      // Refresh even if this node made the last write and so has a current mirror. The other nodes need this round trip
      // before they can write. A node that skipped it would win every race, and starve them.
      const mirror = await this.#store.refresh();
      const { revision, keys } = mirror;
      const openSessions = new Set(sessions);
      const plan = planCommits(
        { revision, get: (path) => keys.get(path), hasSession: (id) => openSessions.has(id) },
        commits,
      );
      // If no commit passes its conditions, nothing is written, so ZooKeeper cannot reveal that the mirror was stale.
      // The commits are therefore refused only in a later round, when the mirror was refreshed after a barrier or a
      // rejected write.
      if (plan.history.length > 0 ? await this.#store.write(mirror, plan, sessions) : isMirrorCurrent) {
        return plan.results;
      }
      // A rejected write has already gone through the leader, so it needs no barrier.
      if (plan.history.length === 0) await this.#store.barrier();
      if (openSessions.size > 0) {
        sessions = (await this.#client.children(this.#sessionsPath)).filter((id) => openSessions.has(id));
      }
    }
    throw unavailable('ZooKeeper', 'other nodes always wrote first; try again');
  }

  /** Deletes the ephemeral keys of sessions that have ended. */
  async #sweep(): Promise<void> {
    const orphans = await this.#inOrder(async () => {
      const { sessions, keys } = await this.#store.refresh();
      // Sessions are read after the keys, so a missing session has ended and is not merely new.
      const findOrphans = async (): Promise<RegistryEntry[]> => {
        const openSessions = new Set(await this.#client.children(this.#sessionsPath));
        return [...sessions].flatMap(([path, id]) => (openSessions.has(id) ? [] : (keys.get(path) ?? [])));
      };
      if ((await findOrphans()).length === 0) return [];
      // The client may have reconnected to a server that lags behind, and that does not have a new session's znode yet.
      // Check again after a barrier before deleting anything.
      await this.#store.barrier();
      return findOrphans();
    });
    // Delete the newest keys first. The oldest key of a lock holds it. If an ended session has both the holder's key
    // and a waiter's, deleting the older one first would briefly show the dead waiter as the holder.
    const ordered = orphans.toSorted((left, right) => right.created - left.created);
    await Promise.all(
      ordered.map(({ path, revision }) => this.commit({ ...deletionOf([path]), conditions: [{ path, revision }] })),
    );
    // Poll too, because a ZooKeeper watch is lost with its connection.
    await this.#followers.poll();
  }
}
