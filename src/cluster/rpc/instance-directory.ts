import { nodeKey, type NodeId } from '../../base/ids.ts';
import { Listeners, type Unlisten } from '../../base/listeners.ts';
import type { InstanceEvent, ServiceInstance } from './api.ts';
import type { SharedTable, TableChange } from '../table/api.ts';
import { toRowKey, readInstance, toInstance, writeInstance } from './instance-row.ts';
import type { Registration } from './serving/registration.ts';

/**
 * A node's index of all service instances in the cluster, including its own, from which callers choose where a call
 * goes. An instance is one registration of a service on one node. The index is built from the replicated table
 * `services`, in which each node writes one row for each of its instances.
 */
export class InstanceDirectory {
  readonly #self: NodeId;
  readonly #table: SharedTable;
  readonly #listeners = new Listeners<InstanceEvent>();
  /** Instances by service, then by node and instance id. */
  readonly #services = new Map<string, Map<string, ServiceInstance>>();
  readonly #unlisten: Unlisten;
  /** Incremented whenever an instance is added or removed, before the listeners are notified. */
  changeCount = 0;
  readonly #onMalformed: () => void;

  /** `onMalformed` is called for each row of another node that cannot be read. */
  constructor(self: NodeId, table: SharedTable, onMalformed: () => void) {
    // Copied, because the epoch of `self` (the number that identifies this run of the node) may change, and the keys of
    // this node's instances must not.
    this.#self = { name: self.name, epoch: self.epoch };
    this.#table = table;
    this.#onMalformed = onMalformed;
    this.#unlisten = table.listen((change) => this.#onTableChange(change));
    for (const node of table.nodes()) {
      for (const [key, value] of table.rowsOf(node)) this.#addFromRow(node, key, value);
    }
  }

  /** Revision of this node's rows. It increases with each local registration that is added or removed. */
  get revision(): number {
    return this.#table.revision;
  }

  /** All instances of one service, or of all services. */
  instances(service?: string): readonly ServiceInstance[] {
    if (service !== undefined) return [...(this.#services.get(service)?.values() ?? [])];
    return [...this.#services.values()].flatMap((instances) => Array.from(instances.values()));
  }

  /**
   * Calls the listener for changes from now on. Read `instances` in the same turn of the event loop, and nothing is
   * missed.
   */
  listen(listener: (event: InstanceEvent) => void): Unlisten {
    return this.#listeners.add(listener);
  }

  /** Announces an instance of this node to all others. Throws `too-large`. */
  add(registration: Registration): void {
    const { contract, id } = registration;
    this.#table.set(toRowKey(contract.name, id), writeInstance(registration));
    this.#addInstance(toInstance(this.#self, registration));
  }

  /** Withdraws an instance of this node. */
  remove(registration: Registration): void {
    const { contract, id } = registration;
    this.#table.remove(toRowKey(contract.name, id));
    this.#removeInstance(contract.name, toIndexKey(this.#self, id));
  }

  /** Calls `done` once, when all peers have received the current rows of this node. */
  whenReplicated(done: () => void): Unlisten {
    return this.#table.whenHeld(this.#table.revision, done);
  }

  stop(): void {
    this.#unlisten();
  }

  #onTableChange(change: TableChange): void {
    switch (change.kind) {
      case 'set':
        this.#addFromRow(change.node, change.key, change.value);
        return;
      case 'removed': {
        const [service = '', id = ''] = change.key.split('/');
        this.#removeInstance(service, toIndexKey(change.node, id));
        return;
      }
      // All rows of a node were removed, because it is no longer a member.
      case 'gone':
        for (const [service, instances] of this.#services) {
          for (const [key, instance] of instances) {
            const isOfNode = instance.node === change.node.name && instance.epoch === change.node.epoch;
            if (isOfNode) this.#removeInstance(service, key);
          }
        }
    }
  }

  #addFromRow(node: NodeId, key: string, value: Uint8Array): void {
    const instance = readInstance(node, key, value);
    if (instance === undefined) this.#onMalformed();
    else this.#addInstance(instance);
  }

  #addInstance(instance: ServiceInstance): void {
    const { name } = instance.service;
    const key = toIndexKey({ name: instance.node, epoch: instance.epoch }, instance.id);
    this.#removeInstance(name, key);
    const instances = this.#services.get(name) ?? new Map<string, ServiceInstance>();
    this.#services.set(name, instances.set(key, instance));
    this.changeCount += 1;
    this.#listeners.tell({ kind: 'added', instance });
  }

  #removeInstance(service: string, key: string): void {
    const instances = this.#services.get(service);
    const instance = instances?.get(key);
    if (instances === undefined || instance === undefined) return;
    instances.delete(key);
    if (instances.size === 0) this.#services.delete(service);
    this.changeCount += 1;
    this.#listeners.tell({ kind: 'removed', instance });
  }
}

function toIndexKey(node: NodeId, id: string): string {
  return `${nodeKey(node)}/${id}`;
}
