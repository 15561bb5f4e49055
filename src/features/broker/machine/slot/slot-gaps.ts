/**
 * Keeps persistent MQTT sessions from missing messages while every node that stores them is down or partitioned away.
 * Sessions are partitioned into _slots_. Without strict replication, another node then takes the slot over without
 * those records, and _placement_, which replicates the slots, merges the two versions later.
 */
import type { IsFull, Sliced } from '../../../../base/time/slices.ts';
import type { Message } from '../../../../io/mqtt/machine/message.ts';
import { matchesFilter } from '../../../../io/mqtt/machine/topic-filter.ts';
import type { StoredMessage } from '../delivery.ts';
import type { Session, Subscription } from '../session.ts';
import { memberTerms } from '../shared-group.ts';
import { findTerms } from './find-terms.ts';
import { encode } from './layout.ts';
import { type GapRecord, type BufferedRecord, keyPrefixes, recordLayouts } from './records.ts';
import type { SlotClients } from './slot-clients.ts';
import { serialToText, type SlotJournal } from './slot-journal.ts';
import { recordSteps, type SlotRecords } from './slot-records.ts';
import { bytesToMessage } from './stored-message.ts';

/** The absent nodes that may have records of a slot, and until when its clients wait for them. */
export type Absence = Pick<GapRecord, 'nodes' | 'waitsUntil'>;

/**
 * How a slot treats messages for its missing sessions.
 * - `waiting`: no message may be lost, so publishers are held back at the limit. See also `holdsClients`.
 * - `keeping`: messages are buffered up to the limit.
 * - `full`: no more messages are buffered.
 * - `closed`: no node is missing.
 */
export type GapState = 'waiting' | 'keeping' | 'full' | 'closed';

interface Gap {
  readonly id: string;
  record: GapRecord;
  /**
   * The buffered messages by id, oldest first. The `place` of each is a stamp that tracks the wall time in
   * microseconds.
   */
  readonly kept: Map<string, BufferedRecord>;
  /** The subscriptions that receive their messages directly, by `subscriptionKey`. */
  readonly known: Set<string>;
}

/**
 * Buffers messages for sessions that a slot does not know about.
 *
 * A slot has a gap if it was started while nodes with its records were absent. It cannot know their subscriptions, so
 * it buffers every message at QoS 1 and 2, and records the subscriptions that it does know. When the nodes return,
 * placement merges the records and the slot is loaded again. Every subscription that was not recorded has missed the
 * buffered messages, and `start` delivers them.
 *
 * `tick` derives the `GapState` from the time and from the nodes that are back. The state is `closed` once all are back
 * for `mergedMs`. The buffer is deleted after they are back for `bufferRetentionMs`, or when the gap is older than
 * `gapMsMax`.
 *
 * A slot has several gaps only if several sides of a merge had one. New messages go only to `#current`.
 */
export class SlotGaps {
  state: GapState = 'closed';
  /**
   * True if a merge has restored members of shared subscriptions. The publisher's node chooses the member, so all
   * brokers must learn of them before the slot confirms another message.
   */
  hasReturnedMembers = false;
  readonly #journal: SlotJournal;
  readonly #clients: SlotClients;
  readonly #gaps = new Map<string, Gap>();
  /** The gap that buffers new messages. Undefined if the slot has no gap. */
  #current: Gap | undefined;
  /** Number of buffered messages in all gaps. `#bytes` is their size. */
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

  /** Number of messages that are buffered for the missing sessions. */
  get bufferedCount(): number {
    return this.#count;
  }

  get isBuffering(): boolean {
    return this.state === 'waiting' || this.state === 'keeping';
  }

  /** True if a message was lost because the buffer was full. */
  get hasOverflowed(): boolean {
    return [...this.#gaps.values()].some(({ record }) => record.isFull);
  }

  /**
   * True if a client that wants to resume an unknown session must wait, because an absent node may have that session.
   * It need not wait if the only absent nodes are seed nodes that this node has never met, because this node could then
   * be the first of a new cluster.
   */
  get holdsClients(): boolean {
    return this.state === 'waiting' && this.nodes.some((node) => node !== unknownSeeds);
  }

  /** True if publishers must wait, because the buffer is at its limit. */
  get isCrowded(): boolean {
    return this.state === 'waiting' && this.#isAtLimit(1);
  }

  /** Loads the records of the gaps. This MUST run before the queues are loaded, which removes unreferenced messages. */
  *load(records: SlotRecords, messages: ReadonlyMap<string, Uint8Array>): Sliced<void> {
    const journal = this.#journal;
    yield* journal.read(records, 'gap', recordLayouts.gap, (record, id) => void this.#add(id, record));
    yield* journal.readInOrder(records, 'kept', recordLayouts.kept, (record, key) => {
      const [gap, id] = this.#split(key);
      const bytes = messages.get(id);
      if (gap === undefined || bytes === undefined) journal.write(keyPrefixes.kept + key, undefined);
      else {
        // Messages are reference-counted, and the buffer holds a reference.
        this.#clients.queues.restoreHold(id);
        this.#track(gap, { id, bytes }, record);
      }
    });
    yield* journal.read(records, 'known', recordLayouts.known, (_known, key) => {
      const [gap, subscription] = this.#split(key);
      if (gap === undefined) journal.write(keyPrefixes.known + key, undefined);
      else gap.known.add(subscription);
    });
  }

  /**
   * Called after the clients are loaded. Delivers the missed messages to sessions that have returned, and opens a gap
   * if there is an `absence`.
   */
  *start(loading: Loading, absence: Absence | undefined): Sliced<void> {
    for (const gap of this.#gaps.values()) yield* this.#catchUp(gap, loading);
    if (absence !== undefined) this.#open(absence);
    if (this.#current === undefined) return;
    for (const session of this.#sessions()) {
      for (const text of session.subscriptions.keys()) {
        this.onSubscribed(session.clientId, text);
        if (loading.isSliceUsedUp(recordSteps)) yield;
      }
    }
    this.tick();
  }

  /** Records that a subscription receives its messages directly from now on. */
  onSubscribed(clientId: string, text: string): void {
    const key = subscriptionKey(clientId, text);
    for (const { id, known } of this.#gaps.values()) {
      if (!known.has(key)) this.#journal.write(`${keyPrefixes.known}${id}\0${key}`, encode(recordLayouts.known, true));
      known.add(key);
    }
  }

  /** Buffers a message for all missing sessions, or only for `recipient`. */
  buffer({ topic }: Message, stored: StoredMessage, recipient?: string): void {
    const journal = this.#journal;
    const gap = this.#current;
    if (gap === undefined || !this.isBuffering || gap.kept.has(stored.id)) return;
    if (this.#isAtLimit(this.state === 'waiting' ? overflowAllowanceFactor : 1)) {
      if (!gap.record.isFull) this.#save(gap, { isFull: true });
      this.tick();
      return;
    }
    const groups = recipient === undefined ? journal.host.findGroups(topic) : [];
    const record = { place: journal.nextStamp(), recipient, groups };
    this.#clients.queues.hold(stored);
    this.#track(gap, stored, record);
    journal.write(bufferedKey(gap, stored.id), encode(recordLayouts.kept, record));
  }

  /** Updates the state from the time and from the nodes that have returned. */
  tick(): void {
    if (this.#current === undefined) return;
    const { now, host } = this.#journal;
    const records = Array.from(this.#gaps.values(), ({ record }) => record);
    const ageMs = Math.min(...records.map(({ since }) => now - since));
    // `allPresentMs` is how long all awaited nodes have been back. It is capped at the age of the gap, because a node
    // that has just failed may still be in the list of brokers, and would seem to have been present for long.
    const awaited = [...new Set(this.nodes)].filter((node) => !host.isLost(node));
    const presentMs = awaited.map((node) => host.findPresentMs(node));
    const allPresentMs = Math.min(ageMs, ...presentMs);
    const mayMissReplicas = host.mayMissAllReplicas(presentMs.filter((ms) => ms < mergedMs).length);
    const canDeleteBuffer = allPresentMs >= bufferRetentionMs || ageMs >= gapMsMax;
    // The nodes never returned, so the buffered messages are lost. Report each one.
    if (canDeleteBuffer && allPresentMs < mergedMs) {
      for (let left = this.#count; left > 0; left -= 1) host.onDropped('expired', '');
    }
    if (canDeleteBuffer) this.#close();
    if (canDeleteBuffer || allPresentMs >= mergedMs) this.state = 'closed';
    else if (mayMissReplicas && records.some(({ waitsUntil }) => now < waitsUntil)) this.state = 'waiting';
    else this.state = this.hasOverflowed ? 'full' : 'keeping';
    // While it buffers, the slot must be sent every message, whatever its topic.
    this.#clients.subscriptions.setMatchAll(this.isBuffering);
  }

  /** Forgets the subscriptions that have ended. */
  sweep(): void {
    for (const { id, known } of this.#gaps.values()) {
      for (const key of known) {
        const [clientId = '', text = ''] = key.split('\0');
        if (this.#clients.all.get(clientId)?.session?.subscriptions.has(text) === true) continue;
        known.delete(key);
        this.#journal.write(`${keyPrefixes.known}${id}\0${key}`, undefined);
      }
    }
  }

  #isAtLimit(factor: number): boolean {
    return (
      this.#count >= factor * this.#journal.host.limits.missingQueueMax || this.#bytes >= factor * bufferedBytesMax
    );
  }

  #open({ nodes, waitsUntil }: Absence): void {
    const { host, slot, now } = this.#journal;
    const gap =
      this.#current ??
      this.#add(serialToText(host.createJobId(slot)), { nodes: [], since: now, waitsUntil: 0, isFull: false });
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
      for (const id of gap.kept.keys()) this.#removeBuffered(gap, id);
      for (const key of gap.known) journal.write(`${keyPrefixes.known}${gap.id}\0${key}`, undefined);
      journal.write(keyPrefixes.gap + gap.id, undefined);
    }
    this.#gaps.clear();
    this.#current = undefined;
    this.#count = 0;
    this.#bytes = 0;
  }

  *#findReturned(gap: Gap, isFull: IsFull): Sliced<readonly ReturnedSession[]> {
    const returned: ReturnedSession[] = [];
    for (const session of this.#sessions()) {
      const [missed, served]: [Subscription[], Subscription[]] = [[], []];
      for (const subscription of session.subscriptions.values()) {
        if (subscription.qos === 0) continue;
        if (!gap.known.has(subscriptionKey(session.clientId, subscription.text))) missed.push(subscription);
        else if (subscription.group === undefined) served.push(subscription);
        if (isFull()) yield;
      }
      if (missed.length === 0) continue;
      const queued = new Set(Array.from(session.deliveries(), ({ stored }) => stored?.id));
      returned.push({ session, missed, alreadyServed: served, queuedIds: queued });
      if (isFull(1 + queued.size)) yield;
    }
    return returned;
  }

  /** Delivers the buffered messages of a gap to the subscriptions and recipients that a merge has restored. */
  *#catchUp(gap: Gap, { messages, isSliceUsedUp: isFull }: Loading): Sliced<void> {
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
      const buffered = { message, stored: { id, bytes } };
      if (record.recipient === undefined) yield* this.#deliverToAll(gap, buffered, returned, isFull);
      else this.#deliverToRecipient(gap, buffered, record.recipient);
      if (isFull(recordSteps)) yield;
    }
  }

  *#deliverToAll(
    gap: Gap,
    buffered: BufferedMessage,
    returned: readonly ReturnedSession[],
    isSliceUsedUp: IsFull,
  ): Sliced<void> {
    for (const returnedSession of returned) {
      this.#deliverToSession(gap, buffered, returnedSession);
      if (isSliceUsedUp(returnedSession.missed.length + returnedSession.alreadyServed.length)) yield;
    }
  }

  #deliverToSession(
    gap: Gap,
    { message, stored }: BufferedMessage,
    { session, missed, alreadyServed: served, queuedIds: queued }: ReturnedSession,
  ): void {
    const { queues } = this.#clients;
    const matches = ({ filter, noLocal }: Subscription): boolean =>
      matchesFilter(filter, message.topic) && !(noLocal && session.clientId === message.publisher);
    const matching = missed.filter(matches);
    const unshared = matching.filter(({ group }) => group === undefined);
    if (unshared.length > 0 && !queued.has(stored.id) && !served.some(matches)) {
      queues.deliver(session, message, stored, findTerms(session, unshared, message));
    }
    // A shared subscription gets the message once, so record each group that has received it.
    for (const member of matching) {
      const record = gap.kept.get(stored.id);
      if (member.group === undefined || record === undefined || record.groups.includes(member.text)) continue;
      const id = `${stored.id} ${member.text}`;
      if (!queued.has(id)) queues.deliver(session, message, { id, bytes: stored.bytes }, memberTerms(member, message));
      const changed = { ...record, groups: [...record.groups, member.text] };
      gap.kept.set(stored.id, changed);
      this.#journal.write(bufferedKey(gap, stored.id), encode(recordLayouts.kept, changed));
    }
  }

  #deliverToRecipient(gap: Gap, { message, stored }: BufferedMessage, clientId: string): void {
    const client = this.#clients.all.get(clientId);
    if (client?.record.isStored !== true) return;
    const session = this.#clients.sessionOf(client);
    if (![...session.deliveries()].some((delivery) => delivery.stored?.id === stored.id)) {
      const terms = { qos: message.qos, retain: false, subscriptionIds: undefined, shared: undefined };
      this.#clients.queues.deliver(session, message, stored, terms);
    }
    this.#removeBuffered(gap, stored.id);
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
    this.#journal.write(keyPrefixes.gap + gap.id, encode(recordLayouts.gap, gap.record));
  }

  #track(gap: Gap, { id, bytes }: StoredMessage, record: BufferedRecord): void {
    gap.kept.set(id, record);
    this.#count += 1;
    this.#bytes += bytes.length;
  }

  #removeBuffered(gap: Gap, id: string): void {
    gap.kept.delete(id);
    this.#journal.write(bufferedKey(gap, id), undefined);
    this.#clients.queues.release(id);
  }

  /** Splits a key into its gap and the remainder. */
  #split(key: string): readonly [Gap | undefined, string] {
    const at = key.indexOf('\0');
    return [this.#gaps.get(key.slice(0, at)), key.slice(at + 1)];
  }
}

interface Loading {
  /** The stored messages by their ids. */
  readonly messages: ReadonlyMap<string, Uint8Array>;
  /** Counts steps of work, and returns true when the current time slice is used up. */
  readonly isSliceUsedUp: IsFull;
}

interface BufferedMessage {
  readonly message: Message;
  readonly stored: StoredMessage;
}

/** A session with subscriptions that a merge has restored (`missed`). */
interface ReturnedSession {
  readonly session: Session;
  readonly missed: readonly Subscription[];
  /** The session's subscriptions that received their messages during the gap. */
  readonly alreadyServed: readonly Subscription[];
  /**
   * The ids of the messages in the session's queue, so that none is queued twice. The previous owner may have queued a
   * message without confirming it, and the publisher's retry then went into the buffer.
   */
  readonly queuedIds: ReadonlySet<string | undefined>;
}

function subscriptionKey(clientId: string, text: string): string {
  return `${clientId}\0${text}`;
}

function bufferedKey(gap: Gap, messageId: string): string {
  return `${keyPrefixes.kept}${gap.id}\0${messageId}`;
}

/**
 * Stands for the nodes at the configured seed addresses. A node with an empty data directory does not know their names
 * until it has met them. It is not a valid node name.
 */
export const unknownSeeds = '(seeds that have not answered)';
/** Maximum age of a gap. After it, the missing nodes count as permanently gone. */
export const gapMsMax = 86_400_000;
/** Time after the return of a node by which its records are assumed to be merged, so that the slot works normally. */
export const mergedMs = 10_000;
/**
 * Time after the return of the nodes at which the buffer is deleted. It exceeds `mergedMs`, because a large merge is
 * slow.
 */
const bufferRetentionMs = 60_000;
const bufferedBytesMax = 16 * 1024 * 1024;
/**
 * Factor by which the buffer may exceed its limits while publishers are held back. It makes room for messages in
 * flight, and for those that no client can resend.
 */
const overflowAllowanceFactor = 4;
