import {
  denyKey,
  type DenyList,
  type DenyRecord,
  type DenyRule,
  type DenyTarget,
  readDenyRecord,
} from './access/deny-list.ts';
import { ClusterError } from '../../base/errors.ts';
import { majorityMs } from '../../base/time/cautious-time.ts';
import { GossipedMap } from '../../host/gossiped-map.ts';
import type { HostNode } from '../../host/host-node.ts';
import type { DenyReport } from './admin-rows.ts';
import { denyContract as contract } from './operations.ts';

/**
 * Replicates the deny list, which names the MQTT clients that may not connect, between all brokers, and persists the
 * local replica. A change is broadcast immediately. Brokers also compare the digests of their lists, and fetch a list
 * that differs, so that a broker catches up on changes that it has missed.
 */
export class SharedDenyList {
  readonly #node: HostNode;
  readonly #list: DenyList;
  readonly #map: GossipedMap<DenyRecord>;

  constructor(node: HostNode, list: DenyList, onChange: () => void) {
    this.#node = node;
    this.#list = list;
    this.#map = new GossipedMap<DenyRecord>(node, {
      table: 'mqtt-deny-1',
      peers: { service: contract.name, method: 'merge' },
      logLines: {
        notStored: 'the deny list was not stored; free up space in the data directory',
        notCompared: 'the deny list of another broker was not copied; a later round retries',
      },
      needsDisk: true,
      parse: (json) => readDenyRecord(JSON.parse(json)),
      keyOf: denyKey,
      merge: (record) => list.merge(record),
      sweep: () => list.sweep(),
      send: (peer, record) => node.rpc.client(contract).merge(record, { node: peer, timeoutMs }),
      compare: (peer) => this.#pull(peer),
      onChange,
    });
  }

  /** Loads the stored list, and merges those of the other brokers. Returns the function that stops the replication. */
  async start(): Promise<() => void> {
    const list = this.#list;
    this.#map.load();
    const service = this.#node.rpc.register(contract, {
      deny: (rule) => this.deny(rule),
      allow: (target) => this.allow(target),
      list: () => list.rules,
      merge: (record) => this.#map.mergeEntries([readDenyRecord(record)]),
      // `from` is the offset of a page. An empty first page tells the caller that the lists are equal.
      read: ({ digest, from }) =>
        from === 0 && digest === list.digest ? [] : list.records.slice(from, from + pageMax),
    });
    await this.#map.start();
    return () => {
      this.#map.stop();
      service.stop();
    };
  }

  async deny(rule: DenyRule): Promise<DenyReport> {
    const record = this.#list.createRecord(rule);
    // `majorityMs` is the wall time according to the majority of the machines.
    if ((record.untilMs ?? Number.POSITIVE_INFINITY) > majorityMs(this.#node.parts.clock)) return this.#change(record);
    throw new ClusterError('invalid-options', 'the end of an entry of the deny list must be in the future');
  }

  /** Removes an entry by writing a tombstone, which is a record with `untilMs: 0`. */
  async allow({ by, value }: DenyTarget): Promise<DenyReport> {
    const record = this.#list.createRecord({ by, value, untilMs: 0 });
    if (this.#list.has(record)) return this.#change(record);
    throw new ClusterError('invalid-options', `the deny list has no entry for ${by} ${value}`);
  }

  /** Broadcasts a record. `missing` lists the brokers that have not confirmed it. */
  async #change(record: DenyRecord): Promise<DenyReport> {
    return { missing: await this.#map.broadcast(record) };
  }

  async #pull(node: string): Promise<void> {
    const client = this.#node.rpc.client(contract);
    const { digest } = this.#list;
    for (let from = 0; ; from += pageMax) {
      const page = await client.read({ digest, from }, { node, timeoutMs });
      await this.#map.mergeEntries(page.map(readDenyRecord));
      if (page.length < pageMax) return;
    }
  }
}

const pageMax = 500;
const timeoutMs = 2000;
