import { ClusterError, readField } from '../../base/errors.js';
import type { Registry, RegistryLock } from '../../state/registry/api.js';
import type { RegistryWrite } from '../../state/registry/api/registry-backend.js';
import type { DeviceRows, StoredRow } from './machine/device-rows.js';
import type { RolloutHead } from './machine/rollout-head.js';

/** What has changed of one rollout. */
export interface RolloutChanges {
  readonly id: string;
  readonly head: RolloutHead | undefined;
  readonly rows: DeviceRows;
  readonly pages: readonly number[];
}

const root = '/rollouts';
const ledPath = `${root}/led`;
const ledPeriodMs = 60_000;
const format = 1;
/** Pages of one read. */
const pagesPerGroup = 32;
/** etcd takes 128 writes and 1.5 MiB. */
const [commitWritesMax, commitLengthMax] = [64, 300_000];

/** The rollouts in the registry. Each commit has the lock of the leader as its condition, so a replaced leader writes nothing. */
export class RolloutStore {
  readonly #registry: Registry;
  readonly #lock: RegistryLock;
  #ledMs: number | undefined;

  constructor(registry: Registry, lock: RegistryLock) {
    this.#registry = registry;
    this.#lock = lock;
  }

  /** The time of the last `markLed`, to a minute. */
  async readLed(): Promise<number | undefined> {
    const entry = await this.#registry.get(ledPath);
    this.#ledMs = entry && Number(entry.value);
    return this.#ledMs;
  }

  /** Notes that a rollout runs now, or that none does. A halt MUST be stored before, because this removes its cause. */
  async markLed(nowMs: number | undefined): Promise<void> {
    const ledMs = this.#ledMs;
    const isFresh = nowMs !== undefined && ledMs !== undefined && Math.abs(nowMs - ledMs) < ledPeriodMs;
    if (isFresh || nowMs === ledMs) return;
    await this.#commit([
      nowMs === undefined ? { type: 'delete', path: ledPath } : { type: 'put', path: ledPath, value: String(nowMs) },
    ]);
    this.#ledMs = nowMs;
  }

  /** The rows of a rollout in their order, a page at a time. */
  async *readPages(id: string): AsyncGenerator<readonly StoredRow[]> {
    for (let group = 0; ; group += 1) {
      const { entries } = await this.#registry.list(`${root}/devices/${id}/${group}`);
      for (const { value } of entries) yield JSON.parse(value);
      if (entries.length < pagesPerGroup) return;
    }
  }

  /** After an error the caller MUST give up the lock, because a late commit could undo a newer one. */
  write(changes: readonly RolloutChanges[]): Promise<void> {
    return this.#commit(toWrites(changes));
  }

  /** The head goes last, so the next leader finishes a removal that was cut off. */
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

/** The heads of all rollouts. Rejects with `incompatible` if a later release has written one. */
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

/** The registry sorts paths as texts. */
function pagePath(id: string, page: number): string {
  return `${root}/devices/${id}/${Math.floor(page / pagesPerGroup)}/${String(page % pagesPerGroup).padStart(2, '0')}`;
}
