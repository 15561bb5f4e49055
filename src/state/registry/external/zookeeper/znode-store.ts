import { ClusterError } from '../../../../base/errors.ts';
import type { WarningLog } from '../../../../base/warning-log.ts';
import type { CommitPlan } from '../../machine/commit-plan.ts';
import { unavailable } from '../store-calls.ts';
import { pathsUpFrom, retainedTransactions, ZnodeMirror } from './znode-mirror.ts';
import { escapePath, type Head, readEntry, readHead, readHistory, writeHead } from './znode-records.ts';
import type { Znode, ZookeeperClient } from './zookeeper-client.ts';
import { anyVersion, multi, type Operation, operations, results, writePacket } from './zookeeper-wire.ts';

const concurrentReadsMax = 64;
const dataLossMessage =
  'the servers have lost data that this node has seen; give them their data back, or restart all nodes to continue with what they have';
const restoredMessage = 'the servers have come back with older data than this node has seen: restart all nodes';

/**
 * Reads and writes the registry's znodes (the nodes of ZooKeeper's tree) for `ZookeeperBackend`, and mirrors them in
 * memory. Below the root, `keys` has the entries, `changes` the commits of each recent transaction, `sessions` the open
 * sessions, and `head` the number of transactions and the revision. docs/reference/formats.md has the details.
 *
 * Each transaction updates `head` conditionally on its version, which serializes the writers. Calls must not overlap.
 */
export class ZnodeStore {
  readonly #client: ZookeeperClient;
  readonly #root: string;
  readonly #requestBytesMax: number;
  readonly #errorLog: WarningLog;
  #mirror: ZnodeMirror | undefined;
  /** Version of the `head` znode at the last read. A write succeeds only if it is unchanged. */
  #headVersion = 0;
  /** Creation stamp of the `head` znode at the last read. A different one means that the znode was recreated. */
  #headCreationStamp = '';
  /**
   * Whether the servers were restored from a backup. It is never reset: once other nodes have written enough new
   * transactions, the count would look right again although the data differs.
   */
  #wasRestored = false;
  #hasLostData = false;

  constructor(client: ZookeeperClient, root: string, requestBytesMax: number, errorLog: WarningLog) {
    this.#errorLog = errorLog;
    this.#client = client;
    this.#root = root;
    this.#requestBytesMax = requestBytesMax;
  }

  /** The keys as last read, or `undefined` before the first `refresh`. */
  get mirror(): ZnodeMirror | undefined {
    return this.#mirror;
  }

  /** Whether the last `refresh` that reached the servers found that they have lost data. */
  get hasLostData(): boolean {
    return this.#hasLostData;
  }

  /**
   * Waits until the connected server has every write that was confirmed before this call. It sends a no-op transaction
   * with one `check` operation, which goes through ZooKeeper's leader like a write, and so is ordered after those
   * writes.
   */
  async barrier(): Promise<void> {
    await this.#client.call(multi([[operations.check, `${this.#root}/head`, anyVersion]]), results.noNode);
  }

  /** Updates the mirror to the state of the connected server, and watches for the next change. */
  async refresh(): Promise<ZnodeMirror> {
    const head = await this.#readHead();
    if (this.#mirror === undefined || !(await this.#replay(this.#mirror, head))) this.#mirror = await this.#load(head);
    return this.#mirror;
  }

  /**
   * Writes a plan that was made after `refresh`. Returns false if another node wrote first, or if one of the sessions
   * has ended.
   */
  async write(mirror: ZnodeMirror, plan: CommitPlan, sessions: readonly string[]): Promise<boolean> {
    const root = this.#root;
    const transactions = mirror.transactions + 1;
    const parts: Operation[] = [
      [operations.setData, `${root}/head`, writeHead({ transactions, revision: plan.revision }), this.#headVersion],
      ...sessions.map((id): Operation => [operations.check, `${root}/sessions/${id}`, anyVersion]),
      this.#client.createOperation(`${root}/changes/${transactions}`, JSON.stringify(plan.history)),
    ];
    if (transactions > retainedTransactions) {
      parts.push([operations.delete, `${root}/changes/${transactions - retainedTransactions}`, anyVersion]);
    }
    for (const { type, path, entry } of mirror.changesFor(plan)) {
      const [znode, text] = [`${root}/keys${escapePath(path)}`, entry === undefined ? '' : JSON.stringify(entry)];
      if (type === 'create') parts.push(this.#client.createOperation(znode, text));
      else if (type === 'update') parts.push([operations.setData, znode, text, anyVersion]);
      else parts.push([operations.delete, znode, anyVersion]);
    }
    const transaction = multi(parts);
    const { length } = writePacket(transaction);
    if (length > this.#requestBytesMax) {
      const advice = 'raise jute.maxbuffer of all servers, and then the option requestMax';
      throw new ClusterError('too-large', `this commit needs a request of ${length} bytes to ZooKeeper; ${advice}`);
    }
    if ((await this.#client.call(transaction, results.badVersion, results.noNode)) === undefined) return false;
    mirror.apply(plan.history);
    return true;
  }

  async #readHead(): Promise<Head> {
    const client = this.#client;
    const found = await this.#findHead();
    if (found !== undefined) {
      this.#headCreationStamp = found.creationStamp;
      this.#headVersion = found.version;
      return readHead(found.text);
    }
    const missing = ['keys', 'changes', 'sessions'].map((name) => `${this.#root}/${name}`);
    // Create only the missing ancestors. Creating one that exists would need permissions outside the namespace.
    for (const path of pathsUpFrom(this.#root)) {
      if ((await client.read(path)) !== undefined) break;
      missing.unshift(path);
    }
    for (const path of missing) await client.call(client.createOperation(path, ''), results.nodeExists);
    await client.call(
      client.createOperation(`${this.#root}/head`, writeHead({ transactions: 0, revision: 0 })),
      results.nodeExists,
    );
    return this.#readHead();
  }

  /**
   * Reads the `head` znode, and rejects if the servers have lost data. Continuing would repeat revisions, and so
   * reissue fencing tokens.
   */
  async #findHead(): Promise<Znode | undefined> {
    const seenTransactions = this.#mirror?.transactions ?? 0;
    const read = (): Promise<Znode | undefined> => this.#client.read(`${this.#root}/head`, true);
    // `head` must be the same znode as before, and count at least the transactions seen so far.
    const isConsistent = (head: Znode | undefined): boolean =>
      seenTransactions === 0 ||
      (!this.#wasRestored &&
        head?.creationStamp === this.#headCreationStamp &&
        readHead(head.text).transactions >= seenTransactions);
    let head = await read();
    if (!isConsistent(head)) {
      // This server may merely lag behind the others.
      await this.barrier();
      head = await read();
    }
    this.#hasLostData = !isConsistent(head);
    if (!this.#hasLostData) return head;
    // The same znode with fewer transactions means that an older backup was restored.
    this.#wasRestored ||= head?.creationStamp === this.#headCreationStamp;
    const text = this.#wasRestored ? restoredMessage : dataLossMessage;
    this.#errorLog.warn(`ZooKeeper: ${text}`, this.#root, { namespace: this.#root });
    throw unavailable('ZooKeeper', text);
  }

  /** Applies the transactions up to `head` to the mirror. Returns false if they are no longer retained. */
  async #replay(mirror: ZnodeMirror, head: Head): Promise<boolean> {
    while (mirror.transactions < head.transactions) {
      const length = Math.min(concurrentReadsMax, head.transactions - mirror.transactions);
      const paths = Array.from({ length }, (_, index) => `${this.#root}/changes/${mirror.transactions + index + 1}`);
      for (const record of await Promise.all(paths.map((path) => this.#client.read(path)))) {
        if (record === undefined) return false;
        mirror.apply(readHistory(record.text));
      }
    }
    return mirror.transactions === head.transactions;
  }

  /**
   * Builds a new mirror by walking the tree. Other nodes may write during the walk, so their transactions are replayed
   * afterwards to make it consistent.
   */
  async #load(before: Head): Promise<ZnodeMirror> {
    const mirror = new ZnodeMirror();
    const paths = [`${this.#root}/keys`];
    const visit = async (path: string): Promise<void> => {
      const { text = '', hasChildren = false } = (await this.#client.read(path)) ?? {};
      const entry = text === '' ? undefined : readEntry(text);
      if (entry !== undefined) mirror.set(entry.path, entry);
      if (hasChildren) for (const name of await this.#client.children(path)) paths.push(`${path}/${name}`);
    };
    while (paths.length > 0) await Promise.all(paths.splice(-concurrentReadsMax).map(visit));
    const head = await this.#readHead();
    // Also replay some earlier transactions, for watches that start at a past revision.
    mirror.transactions = Math.max(0, Math.min(before.transactions, head.transactions - retainedTransactions / 2));
    if (await this.#replay(mirror, head)) return mirror;
    throw unavailable('ZooKeeper', 'the keys changed too often while this node read them');
  }
}
