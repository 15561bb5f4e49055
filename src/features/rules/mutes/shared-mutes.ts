import { after, type CancelTimer } from '../../../base/clock.ts';
import { ClusterError, readField } from '../../../base/errors.ts';
import { toOwnName } from '../../../base/tenant-names.ts';
import { endsInTime } from '../../../base/time/waiting.ts';
import { dueNowMs } from '../../../base/time/cautious-time.ts';
import { GossipedMap } from '../../../host/gossiped-map.ts';
import type { HostNode } from '../../../host/host-node.ts';
import { hostOf } from '../../../host/host-of.ts';
import { eachPageOfDevices } from '../../devices/api/device-attributes.ts';
import type { Mute, MuteChange } from '../api/rule-state.ts';
import { peersContract } from '../cluster/peers-contract.ts';
import { findStringField } from '../state/alarm-requests.ts';
import { type MuteRecord, MuteTable } from './mute-table.ts';
import { MutedLabels } from './muted-labels.ts';
import { mutesContract } from './mutes-contract.ts';
import { readMute } from './read-mute.ts';

/** Name of the state table that stores the mutes. */
export const mutesTable = 'alarm-mutes-1';

const pageMax = 100;
const responseTimeoutMs = 4000;
/** Maximum time that a mute change, or the start of the rules, waits for the devices of a label to be loaded. */
const labelsTimeoutMs = 3000;
/** Delay before waking rules. Rereading the keys of a rule is expensive, so nearby changes share one wake-up. */
const wakeDelayMs = 500;

/**
 * Replicates the mutes, which are maintenance windows that silence alarms, among all nodes with stateful rules. It also
 * persists them and serves `mutesContract`. It needs no registry: `GossipedMap` sends each change to all peers, and
 * repairs missed ones in periodic rounds. When a mute ends early, the rules that it has matched are woken to announce
 * their alarms. No timer runs while there are no mutes.
 */
export class SharedMutes {
  readonly table: MuteTable;
  readonly #node: HostNode;
  readonly #labels: MutedLabels;
  readonly #wake: (rules: readonly string[]) => void;
  readonly #map: GossipedMap<MuteRecord>;
  readonly #rulesToWake = new Set<string>();
  #cancelWake: CancelTimer | undefined;
  /**
   * Names and epochs of the members in the last round, to detect membership changes. An epoch changes when a node
   * restarts.
   */
  #members = '';
  /** True if a device may have lost a muted label since the last wake-up. */
  #hasLostLabel = false;
  #isStopped = false;

  /** `wake` is called with the rules whose muted alarms may no longer have a mute. */
  constructor(node: HostNode, wake: (rules: readonly string[]) => void) {
    this.#node = node;
    this.#wake = wake;
    this.#labels = new MutedLabels(node, () => {
      this.#hasLostLabel = true;
      this.#scheduleWake();
    });
    this.table = new MuteTable((device, label) => this.#labels.has(device, label));
    this.#map = new GossipedMap<MuteRecord>(node, {
      table: mutesTable,
      peers: { service: peersContract.name, method: 'tellMutes' },
      logLines: {
        notStored: 'mutes were not stored; free up space in the data directory',
        notCompared: 'the mutes of another node were not compared; a later round retries',
      },
      warningsPerMinute: 1,
      needsDisk: false,
      parse: (json) => JSON.parse(json),
      keyOf: ({ id }) => id,
      merge: (record) => this.table.merge(record, this.#expiryThresholdMs),
      sweep: () => this.#sweep(),
      send: (peer, record) =>
        node.rpc.client(peersContract).tellMutes([record], { node: peer, timeoutMs: responseTimeoutMs }),
      compare: (peer) => this.#compare(peer),
      isIdle: () => this.table.isEmpty,
      onChange: (changes) => this.#onChange(changes),
      onRound: () => this.#repairLabels(),
    });
    this.#map.load();
  }

  /**
   * Resolves when this node has the mutes of its peers, or they do not respond. The node MUST NOT own the state of a
   * rule before then, or it could announce a muted alarm.
   */
  async start(): Promise<void> {
    this.#node.rpc.register(
      mutesContract,
      {
        mute: (request) => this.#mute(request),
        unmute: (request) => this.#unmute(request),
        list: (request) => this.table.list(findStringField(request, 'tenant', 24), this.#nowMs),
      },
      { id: 'node' },
    );
    await this.#map.start();
    await this.#followLabels();
  }

  stop(): void {
    this.#isStopped = true;
    this.#map.stop();
    this.#cancelWake?.();
    void this.#labels.follow([]);
  }

  /** Serves `readMutes` for a peer: returns the page of records after an id, or `undefined` if the digests match. */
  read({ after: afterId, digest }: { after: string; digest?: number }): readonly MuteRecord[] | undefined {
    if (digest === this.table.digest) return undefined;
    const remaining = this.table.records.filter(({ id }) => id > afterId);
    return remaining.toSorted((left, right) => (left.id < right.id ? -1 : 1)).slice(0, pageMax);
  }

  /** Merges records from a peer. Resolves when they are in effect on this node and are stored. */
  take(records: readonly MuteRecord[]): Promise<void> {
    return this.#map.mergeEntries(records);
  }

  #onChange(changes: readonly MuteRecord[]): Promise<void> {
    const rules = this.table.takeMatchedRules(changes.filter(({ isEnded }) => isEnded === true));
    for (const rule of rules) this.#rulesToWake.add(rule);
    if (rules.length > 0) this.#scheduleWake();
    return this.#followLabels();
  }

  /** Expiry threshold: a mute that ends before this time is deleted. */
  get #expiryThresholdMs(): number {
    return Math.floor(dueNowMs(this.#node.parts.clock));
  }

  get #nowMs(): number {
    return Math.floor(this.#node.parts.clock.wallMs());
  }

  async #mute(request: unknown): Promise<MuteChange> {
    const bytes = hostOf(this.#node).environment.secrets.randomBytes(6);
    const mute = readMute(request, Array.from(bytes, (one) => one.toString(16).padStart(2, '0')).join(''), this.#nowMs);
    this.#map.sweep();
    this.table.checkCapacity(mute);
    if (mute.label !== undefined) await this.#checkLabel(mute.label);
    // Check again, because other requests may have added mutes during the await.
    this.table.checkCapacity(mute);
    // `missing` lists the nodes that did not confirm the change.
    return { ...mute, missing: await this.#map.broadcast(mute) };
  }

  async #checkLabel(label: string): Promise<void> {
    for await (const page of eachPageOfDevices(this.#node, [label], 1)) if (page.length > 0) return;
    const why = `no device has the label ${toOwnName(label)}; the letter case counts`;
    throw new ClusterError('not-found', why, { ran: false });
  }

  async #unmute(request: unknown): Promise<MuteChange> {
    const id = readField(request, 'id');
    const mute = this.table.list(findStringField(request, 'tenant', 24), this.#nowMs).find((one) => one.id === id);
    if (mute === undefined) throw new ClusterError('not-found', 'there is no such mute; see scalebus alarm mutes');
    const { by: _by, note: _note, ...withoutAuthor } = mute;
    const missing = await this.#map.broadcast({ ...withoutAuthor, isEnded: true });
    return { ...mute, untilMs: Math.max(mute.fromMs, this.#nowMs), missing };
  }

  async #followLabels(): Promise<void> {
    if (this.#isStopped) return;
    const loading = this.#labels.follow(this.table.labels);
    if (!this.table.isEmpty) await endsInTime(this.#node.parts.clock, labelsTimeoutMs, loading);
  }

  #sweep(): readonly string[] {
    const expired = this.table.sweep(this.#expiryThresholdMs);
    if (expired.length > 0) void this.#followLabels();
    return expired.map(({ id }) => id);
  }

  #repairLabels(): void {
    const members = this.#node.members().map(({ name, epoch }) => `${name} ${epoch}`);
    // A node can die after changing a label and before announcing it, so a membership change triggers a reload.
    if (this.#members !== members.join()) this.#labels.markStale();
    this.#members = members.join();
    this.#labels.repair();
  }

  /** Synchronizes the records with a peer, in both directions. */
  async #compare(node: string): Promise<void> {
    const client = this.#node.rpc.client(peersContract);
    const options = { node, timeoutMs: responseTimeoutMs };
    const peerRecords = new Map<string, MuteRecord>();
    let page = await client.readMutes({ after: '', digest: this.table.digest }, options);
    if (page === undefined) return;
    while (page !== undefined) {
      for (const record of page) peerRecords.set(record.id, record);
      await this.take(page);
      // Only a full page can be followed by another.
      const last: string | undefined = page[pageMax - 1]?.id;
      page = last === undefined ? undefined : await client.readMutes({ after: last }, options);
    }
    const missingOnPeer = this.table.records.filter(
      ({ id, isEnded }) => !peerRecords.has(id) || peerRecords.get(id)?.isEnded !== isEnded,
    );
    for (let at = 0; at < missingOnPeer.length; at += pageMax) {
      await client.tellMutes(missingOnPeer.slice(at, at + pageMax), options);
    }
  }

  #scheduleWake(): void {
    const { clock } = this.#node.parts;
    this.#cancelWake ??= clock.setTimer(after(clock.now(), wakeDelayMs), () => {
      this.#cancelWake = undefined;
      const labelMutes = this.#hasLostLabel ? this.table.list(undefined, 0).filter(hasLabel) : [];
      const rules = new Set([...this.#rulesToWake, ...this.table.takeMatchedRules(labelMutes)]);
      this.#rulesToWake.clear();
      this.#hasLostLabel = false;
      this.#wake([...rules]);
    });
  }
}

function hasLabel({ label }: Mute): boolean {
  return label !== undefined;
}
