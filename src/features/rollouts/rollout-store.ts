import { ClusterError, readField } from '../../base/errors.ts';
import type { Registry, RegistryLock } from '../../state/registry/api.ts';
import type { RegistryWrite } from '../../state/registry/api/registry-backend.ts';
import type { DeviceRows, StoredRow } from './machine/device-rows.ts';
import type { RolloutHead } from './machine/rollout-head.ts';

/** The unstored changes of one rollout. `head` is undefined if it has not changed. */
export interface RolloutChanges {
  readonly id: string;
  readonly head: RolloutHead | undefined;
  readonly rows: DeviceRows;
  /** The numbers of the pages of `rows` that have changed. */
  readonly pages: readonly number[];
}

const root = '/rollouts';
const heartbeatPath = `${root}/led`;
const heartbeatPeriodMs = 60_000;
const format = 1;
/** Number of pages under one registry prefix, which one request reads. */
const pagesPerGroup = 32;
/** Limits of one commit. etcd accepts at most 128 writes and 1.5 MiB. */
const [commitWritesMax, commitLengthMax] = [64, 300_000];

/**
 * Stores the firmware rollouts in the registry, so that the next leader can continue them. A rollout has one key for
 * its head, which is its overall state, and one key for each page of rows, which are the states of its devices. Each
 * commit is conditional on the leader's lock, so a replaced leader cannot write.
 */
export class RolloutStore {
  readonly #registry: Registry;
  readonly #lock: RegistryLock;
  #heartbeatMs: number | undefined;

  constructor(registry: Registry, lock: RegistryLock) {
    this.#registry = registry;
    this.#lock = lock;
  }

  /** Returns the time of the last `writeHeartbeat`, accurate to one minute. */
  async readHeartbeat(): Promise<number | undefined> {
    const entry = await this.#registry.get(heartbeatPath);
    this.#heartbeatMs = entry && Number(entry.value);
    return this.#heartbeatMs;
  }

  /**
   * Stores the heartbeat of the leader: the current time while a rollout is running, or `undefined` while none is.
   *
   * If a new leader finds an old heartbeat, the state may come from a backup, and it halts the running rollouts. It
   * MUST store those halts before it calls this. If it failed in between, the next leader would find a fresh heartbeat,
   * and would let the rollouts run.
   */
  async writeHeartbeat(nowMs: number | undefined): Promise<void> {
    const heartbeatMs = this.#heartbeatMs;
    const isFresh =
      nowMs !== undefined && heartbeatMs !== undefined && Math.abs(nowMs - heartbeatMs) < heartbeatPeriodMs;
    if (isFresh || nowMs === heartbeatMs) return;
    await this.#commit([
      nowMs === undefined
        ? { type: 'delete', path: heartbeatPath }
        : { type: 'put', path: heartbeatPath, value: String(nowMs) },
    ]);
    this.#heartbeatMs = nowMs;
  }

  /** Reads the rows of a rollout in order, one page at a time. */
  async *readPages(id: string): AsyncGenerator<readonly StoredRow[]> {
    for (let group = 0; ; group += 1) {
      const { entries } = await this.#registry.list(`${root}/devices/${id}/${group}`);
      for (const { value } of entries) yield JSON.parse(value);
      if (entries.length < pagesPerGroup) return;
    }
  }

  /**
   * Stores the changes. After an error the caller MUST release the lock, because a delayed commit could overwrite a
   * newer one.
   */
  write(changes: readonly RolloutChanges[]): Promise<void> {
    return this.#commit(toWrites(changes));
  }

  /** Deletes a rollout. The head is deleted last, so that the next leader finishes an interrupted removal. */
  remove(id: string, pageCount: number): Promise<void> {
    const pages = Array.from({ length: pageCount }, (_, page) => pagePath(id, page)).toReversed();
    return this.#commit([...pages, `${root}/heads/${id}`].map((path) => ({ type: 'delete', path })));
  }

  async #commit(all: Iterable<RegistryWrite>): Promise<void> {
    let [writes, length]: [RegistryWrite[], number] = [[], 0];
    const flush = async (): Promise<void> => {
      const { committed } = await this.#registry.commit({ conditions: [this.#lock.condition], writes });
      if (!committed) throw new ClusterError('unavailable', 'another node leads the rollouts now');
      [writes, length] = [[], 0];
    };
    for (const write of all) {
      writes.push(write);
      length += write.type === 'put' ? write.value.length : 0;
      if (writes.length >= commitWritesMax || length >= commitLengthMax) await flush();
    }
    if (writes.length > 0) await flush();
  }
}

/** Reads the heads of all rollouts. Rejects with `incompatible` if one has the format of a later release. */
export async function readHeads(registry: Registry): Promise<readonly RolloutHead[]> {
  const { entries } = await registry.list(`${root}/heads`);
  return entries.map(({ path, value }) => {
    const head: RolloutHead = JSON.parse(value);
    if (readField(head, 'format') === format) return head;
    throw new ClusterError('incompatible', `${path} has a format that this release cannot read: upgrade this node`);
  });
}

function* toWrites(changes: readonly RolloutChanges[]): Generator<RegistryWrite> {
  for (const { id, head, rows, pages } of changes) {
    if (head !== undefined) {
      yield { type: 'put', path: `${root}/heads/${id}`, value: JSON.stringify({ ...head, format }) };
    }
    for (const page of pages) {
      yield { type: 'put', path: pagePath(id, page), value: JSON.stringify(rows.readPage(page)) };
    }
  }
}

/** The page number is zero-padded, because the registry sorts paths as strings. */
function pagePath(id: string, page: number): string {
  return `${root}/devices/${id}/${Math.floor(page / pagesPerGroup)}/${String(page % pagesPerGroup).padStart(2, '0')}`;
}
