import type { CancelToken } from '../../base/cancel.ts';
import type { Clock } from '../../base/clock.ts';
import { ClusterError } from '../../base/errors.ts';
import { Listeners } from '../../base/listeners.ts';
import { findTenant, toOwnName } from '../../base/tenant-names.ts';
import { waitUntil } from '../../base/time/waiting.ts';
import { createCurrentStore } from './current-store.ts';
import type { HistoryDefinition } from './history-definition.ts';
import type { HistoryStore, HistoryStores, NamedStore } from './history-store.ts';
import type { RunningStore, StoreContext } from './running-store.ts';

/** A history that runs on this node. */
export interface RunningHistory extends Omit<RunningStore, 'store'> {}

export interface HistoriesDeps {
  readonly clock: Clock;
  readonly runStore: (context: StoreContext) => Promise<RunningStore>;
  /** Called after each change, with whether this node has any history. */
  readonly onPresence: (isPresent: boolean) => void;
}

export interface RunOptions {
  /**
   * Whether the history's document still exists. A history that failed to start keeps its products reserved, and nobody
   * calls its `stop`. This is how the reservation ends when its document is deleted.
   */
  readonly documentExists?: () => boolean;
  readonly runStore?: HistoriesDeps['runStore'];
}

/** A history and its store. It keeps the history's products reserved even while the store is not running. */
interface HistoryRecord {
  readonly definition: HistoryDefinition;
  /** The store. It is `undefined` while it starts, after a failed start, and after it has stopped. */
  running: RunningStore | undefined;
  /** The store for requests that have begun. Unlike `running`, it stays while the node stops, so that they can finish. */
  store: HistoryStore | undefined;
  /** Until this time, requests wait for the store of a changed document. */
  replacingUntilMs: number;
  readonly documentExists: () => boolean;
}

/** How long a new store may take to start before requests fail. It is as long as they wait for a new leader. */
const replaceWaitMs = 15_000;

/**
 * The histories that this node knows, indexed by the products that they record. A history stores the data of devices,
 * and is defined by the node's `history` option or by a resource document. This class starts and stops the store of
 * each, ensures that a product has only one history, and finds the store for a query.
 */
export class NodeHistories implements HistoryStores {
  readonly #deps: HistoriesDeps;
  readonly #histories = new Map<string, HistoryRecord>();
  readonly #changes = new Listeners<void>();
  #byProduct = new Map<string, HistoryRecord>();
  /** For each tenant, the history that records all products that no other one lists. */
  #catchAllByTenant = new Map<string | undefined, HistoryRecord>();

  constructor(deps: HistoriesDeps) {
    this.#deps = deps;
  }

  /** Throws `invalid-options` if another history already has the name, or one of the products. */
  check({ name, tenant, products, document }: HistoryDefinition): void {
    this.#forgetDeleted();
    const sameName = this.#histories.get(name)?.definition;
    // A definition without a `document` comes from the node's `history` option.
    if (sameName !== undefined && sameName.document === undefined && document !== undefined) {
      throw new ClusterError('invalid-options', `name: the option history of the nodes has the name ${name}`);
    }
    // `undefined` stands for "all products that no other history lists".
    for (const product of products ?? [undefined]) {
      const other = (product === undefined ? this.#catchAllByTenant.get(tenant) : this.#byProduct.get(product))
        ?.definition;
      if (other === undefined || other.name === name) continue;
      const holder = other.document === undefined ? 'the option history of the nodes' : `history/${other.name}`;
      const what = product === undefined ? 'all products already: name some' : `${product}: take it out there first`;
      throw new ClusterError('invalid-options', `products: ${holder} records ${what}`);
    }
  }

  /**
   * Starts the store of a history. If that fails, the history still owns its products, so that no other history serves
   * queries for them.
   */
  async run(definition: HistoryDefinition, options: RunOptions = {}): Promise<RunningHistory> {
    const { documentExists = () => true, runStore = this.#deps.runStore } = options;
    const { name } = definition;
    this.check(definition);
    const replacingUntilMs = this.#histories.get(name)?.replacingUntilMs ?? -Infinity;
    const record: HistoryRecord = {
      definition,
      documentExists,
      running: undefined,
      store: undefined,
      replacingUntilMs,
    };
    this.#histories.set(name, record);
    this.#rebuildIndexes();
    const owns = (product: string): boolean => this.#findHistory(product)?.definition.name === name;
    const running = await runStore({ ...definition, owns });
    record.running = running;
    record.store = running.store;
    record.replacingUntilMs = -Infinity;
    this.#changes.tell();
    return {
      // The reason why the store cannot record at the moment, if any.
      trouble: () => running.trouble?.(),
      stop: async (reason) => {
        if (record.running === undefined) return;
        record.running = undefined;
        if (reason !== 'node-stops') record.store = undefined;
        if (reason === 'replaced') record.replacingUntilMs = this.#deps.clock.now() + replaceWaitMs;
        try {
          await running.stop(reason);
        } finally {
          this.#forgetDeleted();
        }
      },
    };
  }

  async stopAll(): Promise<void> {
    const stores = [...this.#histories.values()].flatMap((record) => {
      const { running } = record;
      record.running = undefined;
      return running ?? [];
    });
    await Promise.all(stores.map((running) => running.stop('node-stops')));
  }

  find(product: string): NamedStore | undefined {
    const record = this.#findHistory(product);
    return record && this.#toNamed(record);
  }

  /** Lists the histories of a tenant, or all histories if `tenant` is undefined. */
  list(tenant: string | undefined): readonly NamedStore[] {
    this.#forgetDeleted();
    const all = [...this.#histories.values()];
    return all
      .filter(({ definition }) => tenant === undefined || definition.tenant === tenant)
      .map((record) => this.#toNamed(record));
  }

  #toNamed({ definition, running, replacingUntilMs }: HistoryRecord): NamedStore {
    const { name, tenant, products, settings, database } = definition;
    const open = (): HistoryStore => {
      if (running === undefined && replacingUntilMs === -Infinity) throw createNotRunningError(name);
      const isCurrent = (store: HistoryStore): boolean => this.#histories.get(name)?.store === store;
      return createCurrentStore({ find: (cancel) => this.#findStore(name, cancel), isCurrent }, database === undefined);
    };
    const { keepMs, keepSummariesMs } = settings;
    return { name, tenant, products, keepMs, keepSummariesMs, database: database?.type, open };
  }

  async #findStore(name: string, cancel: CancelToken): Promise<HistoryStore> {
    const { clock } = this.#deps;
    const findWaitMs = (): number => (this.#histories.get(name)?.replacingUntilMs ?? -Infinity) - clock.now();
    await waitUntil(
      clock,
      findWaitMs(),
      () => findWaitMs() <= 0 || cancel.cancelled,
      (wake) => this.#changes.add(wake),
      (wake) => cancel.listen(wake),
    );
    const record = this.#histories.get(name);
    if (record?.store !== undefined) return record.store;
    if (record !== undefined && !isDeleted(record)) throw createNotRunningError(name);
    throw new ClusterError('not-found', `history ${toOwnName(name)} was deleted`);
  }

  #findHistory(product: string): HistoryRecord | undefined {
    const record = this.#byProduct.get(product) ?? this.#catchAllByTenant.get(findTenant(product));
    if (record === undefined || !isDeleted(record)) return record;
    this.#forgetDeleted();
    return this.#findHistory(product);
  }

  #forgetDeleted(): void {
    const deleted = [...this.#histories.values()].filter(isDeleted);
    for (const { definition } of deleted) this.#histories.delete(definition.name);
    if (deleted.length > 0) this.#rebuildIndexes();
  }

  #rebuildIndexes(): void {
    this.#byProduct = new Map();
    this.#catchAllByTenant = new Map();
    for (const record of this.#histories.values()) {
      const { products, tenant } = record.definition;
      if (products === undefined) this.#catchAllByTenant.set(tenant, record);
      for (const product of products ?? []) this.#byProduct.set(product, record);
    }
    this.#changes.tell();
    this.#deps.onPresence(this.#histories.size > 0);
  }
}

function isDeleted({ running, documentExists }: HistoryRecord): boolean {
  return running === undefined && !documentExists();
}

function createNotRunningError(name: string): ClusterError {
  return new ClusterError('unavailable', `history ${toOwnName(name)} does not run yet: see scalebus status`);
}
