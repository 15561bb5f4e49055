import { ClusterError } from '../../../core/errors.js';
import type { NodeId } from '../../../core/ids.js';
import { findRendezvous } from '../../../core/rendezvous.js';
import { addTerm, findTerm, type Term } from '../machine/term-history.js';
import type { HostedStream } from '../hosted-stream.js';
import { Confirmations } from './confirmations.js';
import { ConfirmedLog } from './confirmed-log.js';
import { ConfirmedState } from './confirmed-state.js';
import { type CopyParts, updateBytes } from './copy-context.js';
import type { MergeOffer } from './copy-peer.js';
import { CopySender } from './copy-sender.js';
import { DiskTrouble } from './disk-trouble.js';
import type { HeldStream } from './held-stream.js';
import { OwnLog } from './own-log.js';
import { handOverRecording, type Standby } from './recording-handover.js';
import { StreamMerger } from './stream-merger.js';
import type { StrictEntry } from './strict-entry.js';

/** How long a merger stays in memory after its last use. */
const mergerIdleMs = 60_000;
/** How often the home of a strict stream asks whether the registry still knows it. */
const entryCheckMs = 10_000;
/** How often a home that gets records notes how far they are confirmed. */
const markMs = 5000;

/** Runs a stream with copies while this node is its home: finds a node for the copy, keeps it complete, and confirms records. */
export class CopiedHome {
  readonly confirmations: Confirmations;
  /** The registry names another home, or it is a new one. */
  isReplaced = false;
  readonly #held: HeldStream;
  readonly #parts: CopyParts;
  readonly #strict: StrictEntry | undefined;
  /** The term with which this node took over. */
  readonly #firstTerm: Term;
  readonly #state: ConfirmedState;
  readonly #trouble: DiskTrouble;
  /** Nodes that could not keep the copy. They are asked again after all others. */
  readonly #failed = new Set<string>();
  /** Set while the copy is complete. */
  #sender: CopySender | undefined;
  #isAlone = false;
  #isWorking = false;
  #isResting = false;
  #hasWarned = false;
  #log: ConfirmedLog | undefined;
  #hosted: HostedStream | undefined;
  #merger: StreamMerger | undefined;
  #mergedAt = 0;
  #entryCheckedAt: number;
  #markedAt: number;
  #isTryingCopy = false;
  /** This copy could store a change while the disk here was full or hanging. */
  #betterCopy: CopySender | undefined;

  constructor(held: HeldStream, term: Term, strict: StrictEntry | undefined, parts: CopyParts) {
    this.#held = held;
    this.#firstTerm = term;
    this.#strict = strict;
    this.#parts = parts;
    this.confirmations = new Confirmations(held.row.stream, parts.clock, () => this.#wake());
    this.#trouble = new DiskTrouble(parts.clock);
    this.#state = new ConfirmedState(parts.store, this.confirmations, this.#trouble);
    this.#entryCheckedAt = parts.clock.now();
    this.#markedAt = parts.clock.now();
  }

  /** The node that has every confirmed record too. */
  get copy(): string | undefined {
    return this.#sender?.node.name;
  }

  /** The disk here has failed, is full or hangs, and the copy can go on. */
  get mustHandOver(): boolean {
    return this.#sender !== undefined && (this.#log?.hasFailed === true || this.#sender === this.#betterCopy);
  }

  /** Serves the stream at once. Receipts and readers wait for the first confirmation. */
  async start(standby: Standby | undefined): Promise<void> {
    const { row } = this.#held;
    const { confirmations } = this;
    this.#log = new ConfirmedLog(this.#held, confirmations, this.#trouble);
    this.#hosted = await this.#parts.local.host(row.stream, row.definition, {
      log: this.#log,
      ownLog: new OwnLog(this.#held, this.#trouble),
      state: this.#state,
      copies: () => confirmations.copies,
      copy: () => this.copy,
      isNew: row.terms.length === 1,
      findEarlyFeed: () => (standby?.isEnded === false ? standby : undefined),
    });
    this.#claim();
    this.#wake();
  }

  tick(): void {
    this.confirmations.expire();
    this.#isResting = false;
    if (this.#sender !== undefined && !this.#isPresent(this.#sender.node)) this.#loseCopy(undefined);
    if (this.#parts.clock.now() - this.#mergedAt > mergerIdleMs) this.#useMerger(undefined);
    if (this.#trouble.isBlocked && !this.#isTryingCopy) void this.#tryCopy();
    if (this.#parts.clock.now() - this.#entryCheckedAt > entryCheckMs) void this.#checkEntry();
    if (this.#parts.clock.now() - this.#markedAt > markMs) void this.#markConfirmed();
    this.#wake();
  }

  /** Lets the copy record the topics of the stream from now on. Never rejects. */
  async handOverRecording(): Promise<void> {
    const { copy } = this;
    if (this.#hosted === undefined || copy === undefined) return;
    try {
      await handOverRecording(this.#hosted, copy, this.#parts);
    } catch (error) {
      const text = 'the copy of a stream has not taken over the recording, so the stream will show a gap';
      this.#parts.logger.warn(text, { stream: this.#held.row.stream, error });
    }
  }

  /** Takes nothing new, and resolves when the rest is confirmed. */
  async drain(reason: ClusterError): Promise<void> {
    this.#hosted?.retire(reason);
    if (this.#sender === undefined && !this.#isAlone) return;
    // The writers get the error.
    await Promise.allSettled([this.#hosted?.home.stored(), this.#state.stored()]);
  }

  stop(error: ClusterError): void {
    void this.#markConfirmed();
    this.confirmations.end();
    this.#parts.local.unhost(this.#held.row.stream, error);
    this.#sender?.close();
  }

  /** See `CopyPeer.merge`. */
  async merge({ term, fork, terms, consumers, batches }: MergeOffer): Promise<void> {
    const hosted = this.#hosted;
    const { log, row } = this.#held;
    if (hosted === undefined || !row.terms.some(({ id }) => id === term)) throw this.#movedError();
    this.#mergedAt = this.#parts.clock.now();
    const known = this.#merger;
    const merger = known !== undefined && known.fork <= fork ? known : new StreamMerger(log, row.terms, fork);
    this.#useMerger(merger);
    try {
      await merger.ready;
      if (this.#merger !== merger) throw new ClusterError('overloaded', `stream ${row.stream} runs another merge`);
      for (const [name, settings] of consumers) await hosted.adoptConsumer(name, settings);
      for (const batch of batches) {
        if (batch.kind === 'records') for (const part of merger.select(batch, terms)) hosted.writeMerged(part);
        else if (batch.reason === 'damaged') hosted.writeLost(row.id, batch.next - batch.first);
      }
      await log.stored('synced');
    } catch (error) {
      // It may know records that are not there.
      if (this.#merger === merger) this.#useMerger(undefined);
      throw error;
    }
    // The sender may be the only node that can keep the copy, so a home without one cannot wait for it. A term without a copy says that no
    // other node may take these records for unconfirmed.
    if (this.#sender !== undefined) await this.confirmations.wait(log.end, 0);
    else await this.#beginTerm(undefined);
  }

  /** If the copy has no room either, the stream stays: without a home, nobody could read it. */
  async #tryCopy(): Promise<void> {
    const sender = this.#sender;
    const { stream, id } = this.#held.row;
    this.#isTryingCopy = true;
    try {
      if (sender !== undefined) await this.#parts.peer(sender.node.name).tryDisk({ stream, id });
      // After a pause of this process, the disk only seemed to hang.
      if (this.#trouble.isBlocked) this.#betterCopy = sender;
    } catch (error) {
      this.#parts.logger.debug('a stream cannot move to its copy', { stream, error });
    }
    this.#trouble.forget();
    this.#isTryingCopy = false;
  }

  /** A new registry must learn of the stream while both holders are there. After a failure, one alone could not enter it. */
  async #checkEntry(): Promise<void> {
    this.#entryCheckedAt = this.#parts.clock.now();
    if (this.#strict === undefined || this.#sender === undefined) return;
    try {
      if (await this.#strict.isReplaced(this.#firstTerm.id)) this.isReplaced = true;
    } catch (error) {
      this.#parts.logger.debug('the registry did not answer for a stream', { stream: this.#held.row.stream, error });
    }
  }

  /** See `HeldRow.confirmed`. Never rejects. */
  async #markConfirmed(): Promise<void> {
    this.#markedAt = this.#parts.clock.now();
    const { next, isEnded } = this.confirmations;
    const { stream, terms, confirmed } = this.#held.row;
    const term = findTerm(terms, next - 1)?.id;
    if (isEnded || term === undefined || (term === confirmed?.term && next === confirmed.next)) return;
    try {
      await this.#held.save({ confirmed: { term, next } });
    } catch (error) {
      this.#parts.logger.debug('a home could not note how far its stream is confirmed', { stream, error });
    }
  }

  #useMerger(merger: StreamMerger | undefined): void {
    this.#merger = merger;
    this.#hosted?.home.watch(merger);
  }

  #wake(): void {
    if (this.confirmations.isEnded || this.#hosted === undefined) return;
    if (this.#isAlone) this.#confirm(this.#held.log.end, this.#state.revision, 1);
    if (!this.#isWorking && !this.#isResting && this.#sender?.isBehind !== false) void this.#work();
  }

  async #work(): Promise<void> {
    this.#isWorking = true;
    try {
      if (this.#sender === undefined) await this.#findCopy();
      for (let sender = this.#sender; sender?.isBehind === true; sender = this.#sender) {
        await this.#send(sender);
        this.#confirm(sender.next, sender.revision, 2);
      }
    } catch (error) {
      if (!this.confirmations.isEnded) this.#loseCopy(error);
    }
    this.#isResting = this.#sender === undefined;
    this.#isWorking = false;
  }

  async #findCopy(): Promise<void> {
    const node = this.#choose();
    if (node === undefined) {
      await this.#goOnAlone();
      return;
    }
    const sender = new CopySender(node, this.#held, this.#state, this.#parts);
    try {
      await this.#complete(sender);
    } catch (error) {
      sender.close();
      this.#failed.add(node.name);
      await this.#onRefusal(ClusterError.from(error, 'internal'));
      throw error;
    }
    this.#sender = sender;
    this.#failed.clear();
    this.#hasWarned = false;
    this.#confirm(sender.next, sender.revision, 2);
    this.#claim();
    this.#parts.logger.info('the copy of a stream is complete', { stream: this.#held.row.stream, copy: node.name });
  }

  /** Handles the refusals that would come again at each try. */
  async #onRefusal({ code }: ClusterError): Promise<void> {
    if (this.#strict !== undefined) {
      // Nobody takes over while this node claims the stream, not even its successor after a restart.
      if (code === 'conflict') this.isReplaced = await this.#strict.isReplaced(this.#firstTerm.id);
      return;
    }
    const isLast = this.#parts.dataNodes().every(({ name }) => this.#failed.has(name));
    if (isLast && (code === 'disk-failed' || code === 'disk-full')) await this.#goOnAlone();
  }

  /** Lets a node catch up, and begins a term in which each receipt needs it. */
  async #complete(sender: CopySender): Promise<void> {
    const { log, row } = this.#held;
    const holder = await sender.open();
    // A copy that lost its disk is no witness of the current term any more.
    if (sender.next < this.confirmations.next && row.terms.at(-1)?.copy === sender.node.name) {
      await this.#beginTerm(undefined);
    }
    do await this.#send(sender);
    while (sender.next < log.end && log.bytesFrom(sender.next) > 4 * updateBytes);
    this.#isAlone = false;
    if (this.#strict === undefined) await this.#beginTerm(sender.node.name);
    const { end } = log;
    do await this.#send(sender);
    while (sender.next < end);
    if (this.#strict === undefined) return;
    this.isReplaced = !(await this.#strict.list(this.#firstTerm.id, [row.holder, holder]));
    // Only now: without a majority, each try would add a term.
    await this.#beginTerm(sender.node.name);
    await this.#send(sender);
  }

  async #goOnAlone(): Promise<void> {
    if (this.#isAlone || this.#strict !== undefined) return;
    await this.#beginTerm(undefined);
    this.#isAlone = true;
    this.#claim();
    const text = 'a stream goes on without its copy: no other node has a data folder that works';
    this.#parts.logger.warn(text, { stream: this.#held.row.stream });
    this.#wake();
  }

  /** The last partner, which needs the fewest records; else the first by rendezvous order, on another host if there is one. */
  #choose(): NodeId | undefined {
    const { dataNodes, isOnThisHost } = this.#parts;
    const { stream, terms } = this.#held.row;
    const all = dataNodes();
    if (all.every(({ name }) => this.#failed.has(name))) this.#failed.clear();
    const untried = all.filter(({ name }) => !this.#failed.has(name));
    const distant = untried.filter(({ name }) => !isOnThisHost(name));
    const nodes = distant.length > 0 ? distant : untried;
    const last = terms.findLast(({ copy }) => copy !== undefined);
    const names = nodes.map(({ name }) => name);
    return nodes.find(({ name }) => name === last?.copy || name === last?.home) ?? nodes[findRendezvous(stream, names)];
  }

  async #send(sender: CopySender): Promise<void> {
    this.#checkHome();
    await sender.send();
    this.#checkHome();
  }

  async #beginTerm(copy: string | undefined): Promise<void> {
    this.#checkHome();
    const { row, log } = this.#held;
    if (row.terms.at(-1)?.copy === copy) {
      await this.#parts.store.stored();
      return;
    }
    // A copy that takes over adds 1. So a home that only lost sight of its copy wins when they meet again.
    const number = this.#number + (this.#strict === undefined ? 2 : 0);
    const partner = copy === undefined ? undefined : { copy };
    const term = { id: this.#parts.newId(), number, first: log.end, home: this.#parts.self, ...partner };
    await this.#held.save({ terms: addTerm(row.terms, term, log.first) });
    this.#checkHome();
  }

  get #number(): number {
    return (this.#held.row.terms.at(-1) ?? this.#firstTerm).number;
  }

  #confirm(next: number, revision: number, copies: number): void {
    this.#held.keepFrom(next);
    this.confirmations.confirm(next, revision, copies);
  }

  #loseCopy(error: unknown): void {
    const text = 'a stream has no complete copy and looks for a node that keeps it';
    if (!this.#hasWarned) this.#parts.logger.warn(text, { stream: this.#held.row.stream, error });
    this.#hasWarned = true;
    this.#sender?.close();
    this.#sender = undefined;
  }

  #claim(): void {
    if (this.confirmations.isEnded) return;
    const { stream, definition, createdMs } = this.#held.row;
    this.#parts.directory.claim(stream, { definition, createdMs, term: this.#number, copy: this.copy });
  }

  #isPresent(node: NodeId): boolean {
    return this.#parts.dataNodes().some(({ name, epoch }) => name === node.name && epoch === node.epoch);
  }

  #checkHome(): void {
    if (this.confirmations.isEnded || this.isReplaced) throw this.#movedError();
  }

  #movedError(): ClusterError {
    return new ClusterError('unavailable', `stream ${this.#held.row.stream} has changed its home`);
  }
}
