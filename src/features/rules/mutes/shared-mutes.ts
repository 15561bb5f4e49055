import { outsideCalls } from '../../../cluster/rpc/call-scope.js';
import { after, type CancelTimer } from '../../../base/clock.js';
import { ClusterError, readField } from '../../../base/errors.js';
import type { Unlisten } from '../../../base/listeners.js';
import { toOwnName } from '../../../base/tenant-names.js';
import { bytesToText, textToBytes } from '../../../base/text.js';
import { onGrid } from '../../../base/time/grid.js';
import { endsInTime } from '../../../base/time/waiting.js';
import { dueNowMs } from '../../../base/time/cautious-time.js';
import type { HostNode } from '../../../host/host-node.js';
import { hostOf } from '../../../host/host-of.js';
import type { StateTable } from '../../../io/storage/state-store.js';
import { createExemptTable } from '../../../io/storage/state/exempt-table.js';
import { eachSelected } from '../../devices/api/device-facts.js';
import type { Mute, MuteChange } from '../api/rule-state.js';
import { peersContract } from '../cluster/peers-contract.js';
import { findText } from '../state/alarm-requests.js';
import { type MuteRecord, MuteTable } from './mute-table.js';
import { MutedLabels } from './muted-labels.js';
import { mutesContract } from './mutes-contract.js';
import { readMute } from './read-mute.js';

/** The table of the state that has the mutes. */
export const mutesTable = 'alarm-mutes-1';

const pageMax = 100;
const answerMs = 4000;
/** A change and the start of the rules wait this long for the devices of a label. */
const labelsMs = 3000;
const comparePeriodMs = 5000;
/** Reading the keys of a rule again is long work, so changes that follow each other share it. */
const wakeMs = 500;

/**
 * Keeps the mutes of all nodes with rule state equal, and stores them. A change is sent at once. While there are mutes, a comparison from time to
 * time repairs what was lost. Without mutes it has no timer.
 */
export class SharedMutes {
  readonly table: MuteTable;
  readonly #node: HostNode;
  readonly #labels: MutedLabels;
  readonly #wake: (rules: readonly string[]) => void;
  readonly #stored: StateTable | undefined;
  /** The records that the disk has not taken yet. */
  readonly #unstored = new Set<MuteRecord>();
  readonly #toWake = new Set<string>();
  #unlisten: Unlisten | undefined;
  #cancelCompare: CancelTimer | undefined;
  #cancelWake: CancelTimer | undefined;
  #members = '';
  #round = 0;
  #hasLostLabel = false;
  #isStopped = false;

  /** `wake` gets the rules whose muted alarms may have no mute any more. */
  constructor(node: HostNode, wake: (rules: readonly string[]) => void) {
    this.#node = node;
    this.#wake = wake;
    this.#labels = new MutedLabels(node, () => {
      this.#hasLostLabel = true;
      this.#planWake();
    });
    this.table = new MuteTable((device, label) => this.#labels.has(device, label));
    this.#stored = node.parts.storage && createExemptTable(node.parts.storage.state, mutesTable);
    for (const [id, bytes] of Array.from(this.#stored?.entries() ?? [])) {
      if (!this.table.merge(JSON.parse(bytesToText(bytes)), this.#overMs)) this.#stored?.delete(id);
    }
  }

  /** Resolves when this node has the mutes of the others, or they do not answer. It MUST own no key before. */
  async start(): Promise<void> {
    const { rpc, name } = this.#node;
    rpc.register(
      mutesContract,
      {
        mute: (request) => this.#mute(request),
        unmute: (request) => this.#unmute(request),
        list: (request) => this.table.list(findText(request, 'tenant', 24), this.#nowMs),
      },
      { id: 'node' },
    );
    this.#unlisten = rpc.listen(({ kind, instance }) => {
      const isPeer = kind === 'added' && instance.service.name === peersContract.name && instance.node !== name;
      if (isPeer && 'tellMutes' in instance.service.methods && !this.table.isEmpty) void this.#compare(instance.node);
    });
    await Promise.all(this.#findPeers().able.map((peer) => this.#compare(peer)));
    await this.#onChange();
  }

  stop(): void {
    this.#isStopped = true;
    this.#unlisten?.();
    this.#cancelCompare?.();
    this.#cancelWake?.();
    void this.#labels.follow([]);
  }

  /** See `readMutes` of the peers. */
  read({ after: afterId, digest }: { after: string; digest?: number }): readonly MuteRecord[] | undefined {
    if (digest === this.table.digest) return undefined;
    const rest = this.table.records.filter(({ id }) => id > afterId);
    return rest.toSorted((left, right) => (left.id < right.id ? -1 : 1)).slice(0, pageMax);
  }

  /** Resolves when the records hold on this node, and are stored. */
  async take(records: readonly MuteRecord[]): Promise<void> {
    const changes = records.filter((record) => this.table.merge(record, this.#overMs));
    if (changes.length === 0) return;
    for (const record of changes) this.#unstored.add(record);
    const rules = this.table.takeUsers(changes.filter(({ isEnded }) => isEnded === true));
    for (const rule of rules) this.#toWake.add(rule);
    if (rules.length > 0) this.#planWake();
    await Promise.all([this.#onChange(), this.#store()]);
  }

  /** A mute that ends before this time is forgotten. */
  get #overMs(): number {
    return Math.floor(dueNowMs(this.#node.parts.clock));
  }

  get #nowMs(): number {
    return Math.floor(this.#node.parts.clock.wallMs());
  }

  async #mute(request: unknown): Promise<MuteChange> {
    const bytes = hostOf(this.#node).environment.secrets.randomBytes(6);
    const mute = readMute(request, Array.from(bytes, (one) => one.toString(16).padStart(2, '0')).join(''), this.#nowMs);
    const { old } = this.#findPeers();
    if (old.length > 0) {
      const why = `${old.join(', ')} would not mute its alarms: update all nodes with rules first`;
      throw new ClusterError('incompatible', why, { ran: false });
    }
    this.#sweep();
    this.table.checkCapacity(mute);
    if (mute.label !== undefined) await this.#checkLabel(mute.label);
    // Other requests may have come meanwhile.
    this.table.checkCapacity(mute);
    return { ...mute, missing: await this.#spread(mute) };
  }

  async #checkLabel(label: string): Promise<void> {
    for await (const page of eachSelected(this.#node, [label], 1)) if (page.length > 0) return;
    const why = `no device has the label ${toOwnName(label)}; the letter case counts`;
    throw new ClusterError('not-found', why, { ran: false });
  }

  async #unmute(request: unknown): Promise<MuteChange> {
    const id = readField(request, 'id');
    const mute = this.table.list(findText(request, 'tenant', 24), this.#nowMs).find((one) => one.id === id);
    if (mute === undefined) throw new ClusterError('not-found', 'there is no such mute; see scalebus alarm mutes');
    const { by: _by, note: _note, ...short } = mute;
    const missing = await this.#spread({ ...short, isEnded: true });
    return { ...mute, untilMs: Math.max(mute.fromMs, this.#nowMs), missing };
  }

  /** Returns the nodes that did not answer. */
  async #spread(record: MuteRecord): Promise<readonly string[]> {
    const { able } = this.#findPeers();
    const client = this.#node.rpc.client(peersContract);
    const sent = Promise.allSettled(able.map((node) => client.tellMutes([record], { node, timeoutMs: answerMs })));
    await this.take([record]);
    const answers = await sent;
    return able.filter((_peer, index) => answers[index]?.status === 'rejected');
  }

  async #onChange(): Promise<void> {
    if (this.#isStopped) return;
    const { clock } = this.#node.parts;
    const reading = this.#labels.follow(this.table.labels);
    if (this.table.isEmpty) {
      this.#cancelCompare?.();
      this.#cancelCompare = undefined;
      return;
    }
    this.#cancelCompare ??= onGrid(clock, comparePeriodMs, () => this.#repair());
    await endsInTime(clock, labelsMs, reading);
  }

  /** A mute that is only in memory still holds, so a full disk does not fail it. */
  async #store(): Promise<void> {
    const { storage, logger } = this.#node.parts;
    try {
      for (const record of this.#unstored) {
        if (record.untilMs <= this.#overMs) this.#stored?.delete(record.id);
        else this.#stored?.put(record.id, textToBytes(JSON.stringify(record)));
        this.#unstored.delete(record);
      }
      await storage?.state.stored();
    } catch (error) {
      if (this.#round % 12 === 0) logger.warn('mutes were not stored; free up space in the data directory', { error });
    }
  }

  #sweep(): void {
    const over = this.table.sweep(this.#overMs);
    for (const record of over) this.#unstored.add(record);
    if (this.#unstored.size > 0) void this.#store();
    if (over.length > 0) void this.#onChange();
  }

  #repair(): void {
    const members = this.#node.members().map(({ name, epoch }) => `${name} ${epoch}`);
    // A node can die between the change of a label and its announcement.
    if (this.#members !== members.join()) this.#labels.doubt();
    this.#members = members.join();
    this.#round += 1;
    this.#sweep();
    this.#labels.repair();
    const { able } = this.#findPeers();
    const peer = able[this.#round % able.length];
    if (peer !== undefined) void this.#compare(peer);
  }

  /** Gives both nodes the records of both. It never rejects. */
  async #compare(node: string): Promise<void> {
    const client = this.#node.rpc.client(peersContract);
    const options = { node, timeoutMs: answerMs };
    const theirs = new Map<string, MuteRecord>();
    try {
      let page = await outsideCalls(() => client.readMutes({ after: '', digest: this.table.digest }, options));
      if (page === undefined) return;
      while (page !== undefined) {
        for (const record of page) theirs.set(record.id, record);
        await this.take(page);
        const last: string | undefined = page[pageMax - 1]?.id;
        page = last === undefined ? undefined : await client.readMutes({ after: last }, options);
      }
      const lacking = this.table.records.filter(
        ({ id, isEnded }) => !theirs.has(id) || theirs.get(id)?.isEnded !== isEnded,
      );
      for (let at = 0; at < lacking.length; at += pageMax) {
        await client.tellMutes(lacking.slice(at, at + pageMax), options);
      }
    } catch (error) {
      this.#node.parts.logger.info('the mutes of another node were not compared; a later round retries', {
        node,
        error,
      });
    }
  }

  #planWake(): void {
    const { clock } = this.#node.parts;
    this.#cancelWake ??= clock.setTimer(after(clock.now(), wakeMs), () => {
      this.#cancelWake = undefined;
      const ofLabels = this.#hasLostLabel ? this.table.list(undefined, 0).filter(hasLabel) : [];
      const rules = new Set([...this.#toWake, ...this.table.takeUsers(ofLabels)]);
      this.#toWake.clear();
      this.#hasLostLabel = false;
      this.#wake([...rules]);
    });
  }

  #findPeers(): { readonly able: readonly string[]; readonly old: readonly string[] } {
    const { rpc, name } = this.#node;
    const others = rpc.instances(peersContract.name).filter(({ node }) => node !== name);
    const able = others.filter(({ service }) => 'tellMutes' in service.methods).map(({ node }) => node);
    return { able, old: others.map(({ node }) => node).filter((node) => !able.includes(node)) };
  }
}

function hasLabel({ label }: Mute): boolean {
  return label !== undefined;
}
