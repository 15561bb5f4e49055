import {
  denyKey,
  type DenyList,
  type DenyRecord,
  type DenyRule,
  type DenyTarget,
  readDenyRecord,
} from './access/deny-list.js';
import type { CancelTimer } from '../../base/clock.js';
import { ClusterError } from '../../base/errors.js';
import { LimitedLog } from '../../base/limited-log.js';
import { bytesToText, textToBytes } from '../../base/text.js';
import { onGrid } from '../../base/time/grid.js';
import { majorityMs } from '../../base/time/cautious-time.js';
import { createExemptTable } from '../../io/storage/state/exempt-table.js';
import type { StateTable } from '../../io/storage/state-store.js';
import type { HostNode } from '../../host/host-node.js';
import type { DenyReport } from './admin-rows.js';
import { denyContract as contract } from './operations.js';

/** Keeps the deny lists of all brokers equal, and stores this one. Changes are sent at once; a comparison from time to time repairs what was lost. */
export class SharedDenyList {
  readonly #node: HostNode;
  readonly #list: DenyList;
  readonly #onChange: () => void;
  readonly #log: LimitedLog;
  readonly #table: StateTable | undefined;
  /** Keys and records that the disk has not taken yet; no record deletes the key. */
  readonly #unstored = new Map<string, DenyRecord | undefined>();
  #cancel: CancelTimer | undefined;
  #round = 0;

  constructor(node: HostNode, list: DenyList, onChange: () => void) {
    this.#node = node;
    this.#list = list;
    this.#onChange = onChange;
    this.#log = new LimitedLog(node.parts.logger, node.parts.clock);
    this.#table = node.parts.storage && createExemptTable(node.parts.storage.state, 'mqtt-deny-1');
  }

  /** Reads the stored list and those of the other brokers. Returns the function that stops it. */
  async start(): Promise<() => void> {
    const { rpc, name } = this.#node;
    const list = this.#list;
    for (const [key, bytes] of Array.from(this.#table?.entries() ?? [])) {
      if (!list.merge(readDenyRecord(JSON.parse(bytesToText(bytes))))) this.#unstored.set(key, undefined);
    }
    this.#storeAgain();
    const service = rpc.register(contract, {
      deny: (rule) => this.deny(rule),
      allow: (target) => this.allow(target),
      list: () => list.rules,
      merge: (record) => this.#merge([record]),
      read: ({ digest, from }) =>
        from === 0 && digest === list.digest ? [] : list.records.slice(from, from + pageMax),
    });
    const unlisten = rpc.listen(({ kind, instance }) => {
      if (kind === 'added' && instance.service.name === contract.name && instance.node !== name) {
        void this.#pull(instance.node);
      }
    });
    await Promise.all(this.#peers().map((peer) => this.#pull(peer)));
    this.#cancel = onGrid(this.#node.parts.clock, comparePeriodMs, () => this.#compare());
    return () => {
      this.#cancel?.();
      unlisten();
      service.stop();
    };
  }

  async deny(rule: DenyRule): Promise<DenyReport> {
    const record = this.#list.createRecord(rule);
    if ((record.untilMs ?? Number.POSITIVE_INFINITY) > majorityMs(this.#node.parts.clock)) return this.#change(record);
    throw new ClusterError('invalid-options', 'the end of an entry of the deny list must be in the future');
  }

  async allow({ by, value }: DenyTarget): Promise<DenyReport> {
    const record = this.#list.createRecord({ by, value, untilMs: 0 });
    if (this.#list.has(record)) return this.#change(record);
    throw new ClusterError('invalid-options', `the deny list has no entry for ${by} ${value}`);
  }

  async #change(record: DenyRecord): Promise<DenyReport> {
    const peers = this.#peers();
    const client = this.#node.rpc.client(contract);
    const sent = Promise.allSettled(peers.map((node) => client.merge(record, { node, timeoutMs })));
    await this.#merge([record]);
    const answers = await sent;
    return { missing: peers.filter((_peer, index) => answers[index]?.status === 'rejected') };
  }

  async #merge(records: readonly unknown[]): Promise<void> {
    const changes = records.map(readDenyRecord).filter((record) => this.#list.merge(record));
    if (changes.length === 0) return;
    this.#onChange();
    for (const record of changes) this.#unstored.set(denyKey(record), record);
    await this.#store();
  }

  async #store(): Promise<void> {
    for (const [key, record] of this.#unstored) {
      if (record === undefined) this.#table?.delete(key);
      else this.#table?.put(key, textToBytes(JSON.stringify(record)));
      this.#unstored.delete(key);
    }
    await this.#node.parts.storage?.state.stored();
  }

  /** The list in memory has these changes, so no other broker would send them again. */
  #storeAgain(): void {
    if (this.#unstored.size === 0) return;
    this.#store().catch((error: unknown) => {
      this.#log.warn('the deny list was not stored; free up space in the data directory', { error });
    });
  }

  async #pull(node: string): Promise<void> {
    const client = this.#node.rpc.client(contract);
    const { digest } = this.#list;
    try {
      for (let from = 0; ; from += pageMax) {
        const page = await client.read({ digest, from }, { node, timeoutMs });
        await this.#merge(page);
        if (page.length < pageMax) return;
      }
    } catch (error) {
      this.#node.parts.logger.info('the deny list of another broker was not copied; a later round retries', {
        node,
        error,
      });
    }
  }

  #compare(): void {
    for (const key of this.#list.sweep()) this.#unstored.set(key, undefined);
    this.#storeAgain();
    const peers = this.#peers();
    this.#round += 1;
    const peer = peers[this.#round % peers.length];
    if (peer !== undefined) void this.#pull(peer);
  }

  #peers(): readonly string[] {
    const { rpc, name } = this.#node;
    return rpc
      .instances(contract.name)
      .map(({ node }) => node)
      .filter((node) => node !== name);
  }
}

const pageMax = 500;
const timeoutMs = 2000;
const comparePeriodMs = 5000;
