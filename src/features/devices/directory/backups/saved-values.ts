import type { StateStore, StateTable } from '../../../../io/storage/state-store.js';
import { mergeActivity, noActivity } from '../activity.js';
import type { DirectoryWire } from '../device-record.js';
import type { DeviceNews } from '../directory-calls.js';
import type { DirectoryContext } from '../directory-context.js';

/** The first byte of a row; see docs/reference/formats.md. */
const format = 1;
/** Each stop can add parts. Beyond this number, the oldest ones become one. */
const partsMax = 8;

type Part = Omit<DeviceNews, 'name'>;

/** The parts stay apart, because a removal between two stops ends only the earlier one. */
interface Row extends Part {
  readonly earlier?: readonly Part[];
}

/** The last values that this node could not bring to their records before it stopped. They wait in its data folder for its next start. */
export class SavedValues {
  readonly #context: DirectoryContext;
  readonly #store: StateStore;
  readonly #table: StateTable;
  readonly #wire: DirectoryWire;

  constructor(context: DirectoryContext, store: StateStore, wire: DirectoryWire) {
    this.#context = context;
    this.#store = store;
    this.#table = store.table('last values');
    this.#wire = wire;
  }

  keys(): readonly string[] {
    return Array.from(this.#table.entries(), ([name]) => name);
  }

  /** The oldest first. The row of a newer release is left alone. */
  get(name: string): readonly DeviceNews[] {
    return this.#partsOf(name).map((part) => Object.assign(part, { name }));
  }

  delete(name: string): void {
    try {
      this.#table.delete(name);
    } catch (error) {
      this.#context.logger.debug('saved values of a device stay, and are stored again after a restart', { error });
    }
  }

  /** Resolves when the values are on the disk. Rejects like `StateStore.stored`. */
  async add(news: readonly DeviceNews[]): Promise<void> {
    for (const { name, claim, activity = noActivity, since } of news) {
      await this.#context.pacer.take(0.1);
      await this.#store.ready();
      const body = this.#wire.encode({
        // A claim makes the record of a new device. Only for that of a connection does the owner check that no removal came later.
        claim: claim?.session === undefined ? undefined : claim,
        activity,
        since,
        savedMs: this.#context.clock.wallMs(),
        earlier: makeRoom(this.#partsOf(name)),
      } satisfies Row);
      const row = new Uint8Array(1 + body.length);
      row[0] = format;
      row.set(body, 1);
      this.#table.put(name, row);
    }
    await this.#store.stored();
  }

  #partsOf(name: string): readonly Part[] {
    const row = this.#table.get(name);
    if (row?.[0] !== format) return [];
    const { earlier = [], ...last } = this.#wire.decode<Row>(row.subarray(1));
    return [...earlier, last];
  }
}

function makeRoom(parts: readonly Part[]): readonly Part[] {
  const [first, second, ...rest] = parts;
  if (first === undefined || second === undefined || parts.length < partsMax) return parts;
  const activity = mergeActivity(first.activity ?? noActivity, second.activity ?? noActivity);
  return [{ ...first, claim: second.claim ?? first.claim, activity }, ...rest];
}
