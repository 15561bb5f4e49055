import type { IsFull, Sliced } from '../../../../base/time/slices.js';
import type { Message } from '../../../../io/mqtt/machine/message.js';
import { matchesFilter } from '../../../../io/mqtt/machine/topic-filter.js';
import type { StoredMessage } from '../delivery.js';
import type { Session, Subscription } from '../session.js';
import { memberTerms } from '../shared-group.js';
import { findTerms } from './find-terms.js';
import { encode } from './layout.js';
import { type GapRecord, type KeptRecord, keyMarks, recordLayouts } from './records.js';
import type { SlotClients } from './slot-clients.js';
import { serialToText, type SlotJournal } from './slot-journal.js';
import { recordSteps, type SlotRecords } from './slot-records.js';
import { bytesToMessage } from './stored-message.js';

/** The nodes that may have records of a slot, and until when its clients wait for them. */
export type Absence = Pick<GapRecord, 'nodes' | 'waitsUntil'>;

/** `waiting`: no message may be lost, see also `holdsClients`. `keeping`: messages are kept up to the limit. `full`: no more messages are kept. `closed`: no node is missing. */
export type GapState = 'waiting' | 'keeping' | 'full' | 'closed';

interface Gap {
  readonly id: string;
  record: GapRecord;
  /** By message id, the oldest first. */
  readonly kept: Map<string, KeptRecord>;
  /** The subscriptions that get their messages directly, see `subscriptionKey`. */
  readonly known: Set<string>;
}

/**
 * A slot has a gap if it began while nodes with its records were away. It cannot know their subscriptions, so it keeps every message, and notes the
 * subscriptions that it does know. Any other subscription that it finds after a merge has missed these messages. A slot has several gaps only if
 * several sides of a merge had one.
 */
export class SlotGaps {
  state: GapState = 'closed';
  /** A merge has brought members of shared subscriptions. Publishers choose the member, so they must learn of them before their next confirmation. */
  hasReturnedMembers = false;
  readonly #journal: SlotJournal;
  readonly #clients: SlotClients;
  readonly #gaps = new Map<string, Gap>();
  /** The gap that takes new messages. */
  #current: Gap | undefined;
  #count = 0;
  #bytes = 0;

  constructor(journal: SlotJournal, clients: SlotClients) {
    this.#journal = journal;
    this.#clients = clients;
  }

  /** The nodes that the slot waits for; some of them may be back. */
  get nodes(): readonly string[] {
    return [...this.#gaps.values()].flatMap(({ record }) => record.nodes);
  }

  /** Messages that wait for the missing sessions. */
  get keptCount(): number {
    return this.#count;
  }

  get isKeeping(): boolean {
    return this.state === 'waiting' || this.state === 'keeping';
  }

  /** A message was not kept. */
  get hasOverflowed(): boolean {
    return [...this.#gaps.values()].some(({ record }) => record.isFull);
  }

  /** Unknown clients are not admitted. They are if the node may as well be the first one of a new cluster. */
  get holdsClients(): boolean {
    return this.state === 'waiting' && this.nodes.some((node) => node !== unmet);
  }

  /** Publishers must wait, because their messages cannot be kept. */
  get isCrowded(): boolean {
    return this.state === 'waiting' && this.#hasKept(1);
  }

  /** Takes its records. It MUST run before the queues are loaded: they remove the messages that nobody waits for. */
  *load(records: SlotRecords, messages: ReadonlyMap<string, Uint8Array>): Sliced<void> {
    const journal = this.#journal;
    yield* journal.read(records, 'gap', recordLayouts.gap, (record, id) => void this.#add(id, record));
    yield* journal.readInOrder(records, 'kept', recordLayouts.kept, (record, key) => {
      const [gap, id] = this.#split(key);
      const bytes = messages.get(id);
      if (gap === undefined || bytes === undefined) journal.write(keyMarks.kept + key, undefined);
      else {
        this.#clients.queues.restoreHold(id);
        this.#note(gap, { id, bytes }, record);
      }
    });
    yield* journal.read(records, 'known', recordLayouts.known, (_known, key) => {
      const [gap, subscription] = this.#split(key);
      if (gap === undefined) journal.write(keyMarks.known + key, undefined);
      else gap.known.add(subscription);
    });
  }

  /** After the clients are loaded: gives the sessions that have returned what they have missed, and opens a gap for an absence. */
  *start(loading: Loading, absence: Absence | undefined): Sliced<void> {
    for (const gap of this.#gaps.values()) yield* this.#catchUp(gap, loading);
    if (absence !== undefined) this.#open(absence);
    if (this.#current === undefined) return;
    for (const session of this.#sessions()) {
      for (const text of session.subscriptions.keys()) {
        this.onSubscribed(session.clientId, text);
        if (loading.isFull(recordSteps)) yield;
      }
    }
    this.tick();
  }

  /** A stored subscription gets its messages directly from now on. */
  onSubscribed(clientId: string, text: string): void {
    const key = subscriptionKey(clientId, text);
    for (const { id, known } of this.#gaps.values()) {
      if (!known.has(key)) this.#journal.write(`${keyMarks.known}${id}\0${key}`, encode(recordLayouts.known, true));
      known.add(key);
    }
  }

  /** Keeps a message for the missing sessions, or for one of them. */
  keep({ topic }: Message, stored: StoredMessage, recipient?: string): void {
    const journal = this.#journal;
    const gap = this.#current;
    if (gap === undefined || !this.isKeeping || gap.kept.has(stored.id)) return;
    if (this.#hasKept(this.state === 'waiting' ? overdraft : 1)) {
      if (!gap.record.isFull) this.#save(gap, { isFull: true });
      this.tick();
      return;
    }
    const groups = recipient === undefined ? journal.host.findGroups(topic) : [];
    const record = { place: journal.nextStamp(), recipient, groups };
    this.#clients.queues.hold(stored);
    this.#note(gap, stored, record);
    journal.write(keptKey(gap, stored.id), encode(recordLayouts.kept, record));
  }

  /** Follows the time and the nodes that come back. */
  tick(): void {
    if (this.#current === undefined) return;
    const { now, host } = this.#journal;
    const records = Array.from(this.#gaps.values(), ({ record }) => record);
    const ageMs = Math.min(...records.map(({ since }) => now - since));
    // The age counts too, because the list of brokers may still have the missing nodes when a gap opens.
    const awaited = [...new Set(this.nodes)].filter((node) => !host.isLost(node));
    const presentMs = awaited.map((node) => host.findPresentMs(node));
    const backMs = Math.min(ageMs, ...presentMs);
    const lacksReplicas = host.mayLackReplicas(presentMs.filter((ms) => ms < mergedMs).length);
    const isOver = backMs >= forgetMs || ageMs >= gapMsMax;
    if (isOver && backMs < mergedMs) for (let left = this.#count; left > 0; left -= 1) host.onDropped('expired', '');
    if (isOver) this.#close();
    if (isOver || backMs >= mergedMs) this.state = 'closed';
    else if (lacksReplicas && records.some(({ waitsUntil }) => now < waitsUntil)) this.state = 'waiting';
    else this.state = this.hasOverflowed ? 'full' : 'keeping';
    this.#clients.subscriptions.wantAll(this.isKeeping);
  }

  /** Forgets the subscriptions that have ended. */
  sweep(): void {
    for (const { id, known } of this.#gaps.values()) {
      for (const key of known) {
        const [clientId = '', text = ''] = key.split('\0');
        if (this.#clients.all.get(clientId)?.session?.subscriptions.has(text) === true) continue;
        known.delete(key);
        this.#journal.write(`${keyMarks.known}${id}\0${key}`, undefined);
      }
    }
  }

  #hasKept(factor: number): boolean {
    return this.#count >= factor * this.#journal.host.limits.missingQueueMax || this.#bytes >= factor * keptBytesMax;
  }

  #open({ nodes, waitsUntil }: Absence): void {
    const { host, slot, now } = this.#journal;
    const gap =
      this.#current ??
      this.#add(serialToText(host.nameJob(slot)), { nodes: [], since: now, waitsUntil: 0, isFull: false });
    const { record } = gap;
    this.#save(gap, {
      nodes: [...new Set([...record.nodes, ...nodes])],
      since: now,
      waitsUntil: Math.max(waitsUntil, record.waitsUntil),
    });
  }

  #close(): void {
    const journal = this.#journal;
    for (const gap of this.#gaps.values()) {
      for (const id of gap.kept.keys()) this.#forget(gap, id);
      for (const key of gap.known) journal.write(`${keyMarks.known}${gap.id}\0${key}`, undefined);
      journal.write(keyMarks.gap + gap.id, undefined);
    }
    this.#gaps.clear();
    this.#current = undefined;
    this.#count = 0;
    this.#bytes = 0;
  }

  *#findReturned(gap: Gap, isFull: IsFull): Sliced<readonly Returned[]> {
    const returned: Returned[] = [];
    for (const session of this.#sessions()) {
      const [missed, served]: [Subscription[], Subscription[]] = [[], []];
      for (const one of session.subscriptions.values()) {
        if (one.qos === 0) continue;
        if (!gap.known.has(subscriptionKey(session.clientId, one.text))) missed.push(one);
        else if (one.group === undefined) served.push(one);
        if (isFull()) yield;
      }
      if (missed.length === 0) continue;
      const queued = new Set(Array.from(session.deliveries(), ({ stored }) => stored?.id));
      returned.push({ session, missed, served, queued });
      if (isFull(1 + queued.size)) yield;
    }
    return returned;
  }

  *#catchUp(gap: Gap, { messages, isFull }: Loading): Sliced<void> {
    const journal = this.#journal;
    const returned = yield* this.#findReturned(gap, isFull);
    this.hasReturnedMembers ||= returned.some(({ missed }) => missed.some(({ group }) => group !== undefined));
    for (const [id, record] of gap.kept) {
      if (record.recipient === undefined && returned.length === 0) continue;
      const bytes = messages.get(id);
      const message = bytes && bytesToMessage(bytes, 0);
      if (bytes === undefined || message === undefined) continue;
      const sinceMs = record.place / 1000;
      if (journal.hasExpired(message) || journal.isOver(sinceMs, sinceMs + journal.host.limits.queueAgeMaxMs)) continue;
      const kept = { message, stored: { id, bytes } };
      if (record.recipient === undefined) yield* this.#giveToAll(gap, kept, returned, isFull);
      else this.#giveToRecipient(gap, kept, record.recipient);
      if (isFull(recordSteps)) yield;
    }
  }

  *#giveToAll(gap: Gap, kept: KeptMessage, returned: readonly Returned[], isFull: IsFull): Sliced<void> {
    for (const one of returned) {
      this.#giveToSession(gap, kept, one);
      if (isFull(one.missed.length + one.served.length)) yield;
    }
  }

  #giveToSession(gap: Gap, { message, stored }: KeptMessage, { session, missed, served, queued }: Returned): void {
    const { queues } = this.#clients;
    const matches = ({ filter, noLocal }: Subscription): boolean =>
      matchesFilter(filter, message.topic) && !(noLocal && session.clientId === message.publisher);
    const matching = missed.filter(matches);
    const plain = matching.filter(({ group }) => group === undefined);
    if (plain.length > 0 && !queued.has(stored.id) && !served.some(matches)) {
      queues.deliver(session, message, stored, findTerms(session, plain, message));
    }
    for (const member of matching) {
      const record = gap.kept.get(stored.id);
      if (member.group === undefined || record === undefined || record.groups.includes(member.text)) continue;
      const id = `${stored.id} ${member.text}`;
      if (!queued.has(id)) queues.deliver(session, message, { id, bytes: stored.bytes }, memberTerms(member, message));
      const changed = { ...record, groups: [...record.groups, member.text] };
      gap.kept.set(stored.id, changed);
      this.#journal.write(keptKey(gap, stored.id), encode(recordLayouts.kept, changed));
    }
  }

  #giveToRecipient(gap: Gap, { message, stored }: KeptMessage, clientId: string): void {
    const client = this.#clients.all.get(clientId);
    if (client?.record.isStored !== true) return;
    const session = this.#clients.sessionOf(client);
    if (![...session.deliveries()].some((delivery) => delivery.stored?.id === stored.id)) {
      const terms = { qos: message.qos, retain: false, subscriptionIds: undefined, shared: undefined };
      this.#clients.queues.deliver(session, message, stored, terms);
    }
    this.#forget(gap, stored.id);
    this.#count -= 1;
    this.#bytes -= stored.bytes.length;
  }

  #sessions(): readonly Session[] {
    return [...this.#clients.all.values()].flatMap(({ record, session }) => (record.isStored && session) || []);
  }

  #add(id: string, record: GapRecord): Gap {
    this.#current = { id, record, kept: new Map(), known: new Set() };
    this.#gaps.set(id, this.#current);
    return this.#current;
  }

  #save(gap: Gap, changes: Partial<GapRecord>): void {
    gap.record = { ...gap.record, ...changes };
    this.#journal.write(keyMarks.gap + gap.id, encode(recordLayouts.gap, gap.record));
  }

  #note(gap: Gap, { id, bytes }: StoredMessage, record: KeptRecord): void {
    gap.kept.set(id, record);
    this.#count += 1;
    this.#bytes += bytes.length;
  }

  #forget(gap: Gap, id: string): void {
    gap.kept.delete(id);
    this.#journal.write(keptKey(gap, id), undefined);
    this.#clients.queues.release(id);
  }

  /** The gap of a key, and the rest of the key. */
  #split(key: string): readonly [Gap | undefined, string] {
    const at = key.indexOf('\0');
    return [this.#gaps.get(key.slice(0, at)), key.slice(at + 1)];
  }
}

interface Loading {
  /** The stored messages by their ids. */
  readonly messages: ReadonlyMap<string, Uint8Array>;
  readonly isFull: IsFull;
}

interface KeptMessage {
  readonly message: Message;
  readonly stored: StoredMessage;
}

/** A session that a merge has brought, or has brought subscriptions for. */
interface Returned {
  readonly session: Session;
  readonly missed: readonly Subscription[];
  /** Its subscriptions that got their messages during the gap. */
  readonly served: readonly Subscription[];
  /** The ids of its messages: the earlier owner may have stored a message without confirming it. */
  readonly queued: ReadonlySet<string | undefined>;
}

function subscriptionKey(clientId: string, text: string): string {
  return `${clientId}\0${text}`;
}

function keptKey(gap: Gap, messageId: string): string {
  return `${keyMarks.kept}${gap.id}\0${messageId}`;
}

/** Stands for the nodes behind the seeds, whose names an empty data folder does not have. No node can have this name. */
export const unmet = '(seeds that have not answered)';
/** After this time the missing nodes count as gone for good. */
export const gapMsMax = 86_400_000;
/** The records of a node that has been back this long are merged, so the slot works as usual. */
export const mergedMs = 10_000;
/** The kept messages stay for longer, because a large merge is slow. */
const forgetMs = 60_000;
const keptBytesMax = 16 * 1024 * 1024;
/** While publishers are held back, a slot still takes what is on its way, and what no client can repeat: this many times its limits. */
const overdraft = 4;
