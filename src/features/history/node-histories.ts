import { ClusterError } from '../../base/errors.js';
import { findTenant, toOwnName } from '../../base/tenant-names.js';
import type { HistoryDefinition } from './history-definition.js';
import type { HistoryStore, HistoryStores, NamedStore } from './history-store.js';
import type { RunningStore, StoreContext } from './running-store.js';

/** A history that runs on this node. */
export interface RunningHistory extends Omit<RunningStore, 'store'> {}

export interface HistoriesDeps {
  readonly runStore: (context: StoreContext) => Promise<RunningStore>;
  /** Called after each change, with whether this node has any history. */
  readonly onPresence: (isPresent: boolean) => void;
}

export interface RunOptions {
  /**
   * Whether the history's document still exists. This is needed because `stop` is never called for a history that
   * failed to start.
   */
  readonly isWanted?: () => boolean;
  readonly runStore?: HistoriesDeps['runStore'];
}

interface Held {
  readonly definition: HistoryDefinition;
  /** The store. It is `undefined` while it starts, after a failed start, and after it has stopped. */
  running: RunningStore | undefined;
  readonly isWanted: () => boolean;
}

/** The histories of a node, indexed by the products that they record. */
export class NodeHistories implements HistoryStores {
  readonly #deps: HistoriesDeps;
  readonly #held = new Map<string, Held>();
  #ofProduct = new Map<string, Held>();
  /** For each tenant, the history that records all products that no other one lists. */
  #ofTenant = new Map<string | undefined, Held>();

  constructor(deps: HistoriesDeps) {
    this.#deps = deps;
  }

  /** Throws `invalid-options` if another history already has the name, or one of the products. */
  check({ name, tenant, products, document }: HistoryDefinition): void {
    this.#forgetDeleted();
    const same = this.#held.get(name)?.definition;
    if (same !== undefined && same.document === undefined && document !== undefined) {
      throw new ClusterError('invalid-options', `name: the option history of the nodes has the name ${name}`);
    }
    for (const product of products ?? [undefined]) {
      const other = (product === undefined ? this.#ofTenant.get(tenant) : this.#ofProduct.get(product))?.definition;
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
    const { isWanted = () => true, runStore = this.#deps.runStore } = options;
    const { name } = definition;
    this.check(definition);
    const held: Held = { definition, isWanted, running: undefined };
    this.#held.set(name, held);
    this.#index();
    const owns = (product: string): boolean => this.#findHeld(product)?.definition.name === name;
    const running = await runStore({ ...definition, owns });
    held.running = running;
    return {
      trouble: () => running.trouble?.(),
      stop: async (reason) => {
        if (held.running === undefined) return;
        held.running = undefined;
        try {
          await running.stop(reason);
        } finally {
          this.#forgetDeleted();
        }
      },
    };
  }

  async stopAll(): Promise<void> {
    const stores = [...this.#held.values()].flatMap((held) => {
      const { running } = held;
      held.running = undefined;
      return running ?? [];
    });
    await Promise.all(stores.map((running) => running.stop('node-stops')));
  }

  find(product: string): NamedStore | undefined {
    const held = this.#findHeld(product);
    return held && toNamed(held);
  }

  list(tenant: string | undefined): readonly NamedStore[] {
    this.#forgetDeleted();
    const all = [...this.#held.values()];
    return all.filter(({ definition }) => tenant === undefined || definition.tenant === tenant).map(toNamed);
  }

  #findHeld(product: string): Held | undefined {
    const held = this.#ofProduct.get(product) ?? this.#ofTenant.get(findTenant(product));
    if (held === undefined || !isDeleted(held)) return held;
    this.#forgetDeleted();
    return this.#findHeld(product);
  }

  #forgetDeleted(): void {
    const deleted = [...this.#held.values()].filter(isDeleted);
    for (const { definition } of deleted) this.#held.delete(definition.name);
    if (deleted.length > 0) this.#index();
  }

  #index(): void {
    this.#ofProduct = new Map();
    this.#ofTenant = new Map();
    for (const held of this.#held.values()) {
      const { products, tenant } = held.definition;
      if (products === undefined) this.#ofTenant.set(tenant, held);
      for (const product of products ?? []) this.#ofProduct.set(product, held);
    }
    this.#deps.onPresence(this.#held.size > 0);
  }
}

function isDeleted({ running, isWanted }: Held): boolean {
  return running === undefined && !isWanted();
}

function toNamed({ definition: { name, tenant, products, settings, database }, running }: Held): NamedStore {
  const open = (): HistoryStore => {
    if (running !== undefined) return running.store;
    throw new ClusterError('unavailable', `history ${toOwnName(name)} does not run yet: see scalebus status`);
  };
  const { keepMs, keepSummariesMs } = settings;
  return { name, tenant, products, keepMs, keepSummariesMs, database: database?.type, open };
}
