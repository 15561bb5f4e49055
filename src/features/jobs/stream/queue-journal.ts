import { ClusterError, readField } from '../../../base/errors.js';
import { nextTurn } from '../../../base/time/waiting.js';
import type { StreamEvent, StreamGap } from '../../../state/streams/api.js';
import { EventReader, type HostedStream, type NodeStreams } from '../../../state/streams/api/engine.js';
import type { RunHead } from '../machine/job-queue.js';
import { entryToText, findEntry, type JournalEntry, readBodies } from '../machine/journal-entry.js';
import { JournaledQueue } from '../machine/journaled-queue.js';

const topic = '/scalebus/job';
const head = { source: '', headers: {}, id: undefined, key: undefined, edge: undefined, missed: undefined };
/** The stream deletes the entries before its position. */
const consumer = '$job';
/** The log refuses records while too many bytes wait for the disk. */
const entriesPerWrite = 32;
const [readBytes, scanBytes] = [64 * 1024, 2 * 1024 * 1024];
/** Characters of the entries that stay in memory. Then all are forgotten. */
const cacheSizeMax = 2_000_000;
/** The log is compacted while it is larger than twice its runs and this. */
const slackBytes = 8 * 1024 * 1024;

/** Stores a queue in the stream that this node leads. After one failed write, the queue is ahead of the stream, so all later calls fail. */
export class QueueJournal {
  readonly machine: JournaledQueue = new JournaledQueue();
  readonly #hosted: HostedStream;
  readonly #streams: NodeStreams;
  readonly #cache = new Map<number, string | ReadonlyMap<string, string>>();
  #cacheSize = 0;
  #written: Promise<void> = Promise.resolve();
  #isWritePlanned = false;
  #isClosed = false;
  /** No run needs an entry before this one. */
  #first = 0;

  constructor(hosted: HostedStream, streams: NodeStreams) {
    this.#hosted = hosted;
    this.#streams = streams;
  }

  /** False when the stream has another leader or definition, or a write has failed. */
  get isOpen(): boolean {
    return !this.#isClosed && this.#streams.local?.findHosted(this.#hosted.leader.name) === this.#hosted;
  }

  close(): void {
    this.#isClosed = true;
  }

  checkOpen(): void {
    if (!this.isOpen) throw new ClusterError('link-lost', `stream ${this.#hosted.leader.name} changes its leader`);
  }

  async replay(): Promise<void> {
    const { log, name: stream } = this.#hosted.leader;
    const { clock, logger } = this.#streams.parts;
    await this.#hosted.consumer({ stream, consumer, settings: {} });
    await log.stored();
    this.#first = log.first;
    const replay = (sequence: number, text: string): void => {
      const entry = findEntry(text, sequence);
      if (entry === undefined) {
        logger.warn('a job ignores changes that were merged into its stream', { stream, sequence });
      } else this.machine.replay(entry);
    };
    for (let next = log.first; next < log.end; await nextTurn(clock)) next = await this.#read(next, scanBytes, replay);
  }

  /** Resolves when all changes so far are confirmed. One write is under way at a time, and later changes share the next. */
  stored(): Promise<void> {
    if (this.#isWritePlanned || !this.machine.hasChanges) return this.#written;
    this.#isWritePlanned = true;
    this.#written = this.#written.then(() => this.#writeAll());
    return this.#written;
  }

  /** Like `stored`, and rejects if another leader may have newer changes. */
  async confirmed(): Promise<void> {
    await Promise.all([this.stored(), this.#hosted.leader.copied?.checkLeader()]);
  }

  /** Copies of the heads, with their records as bodies. */
  async load(runs: readonly RunHead[]): Promise<RunHead[]> {
    const loaded: RunHead[] = [];
    for (const run of runs) {
      const { key, body: place } = run;
      const body =
        typeof place === 'string' ? place : (this.#findBodies(place) ?? (await this.#readBodies(place)))?.get(key);
      if (body === undefined) {
        throw new ClusterError('damaged', `stream ${this.#hosted.leader.name} lacks the run ${key}`);
      }
      loaded.push({ ...run, body });
    }
    return loaded;
  }

  /** Deletes the oldest entries while most of the log is out of date. So a byte is written again about once, however long the queue is. */
  async compact(): Promise<void> {
    const { log, name: stream } = this.#hosted.leader;
    const { machine } = this;
    while (
      this.isOpen &&
      log.bytesFrom(this.#first) > 2 * (machine.queue.open.size + machine.queue.ended.size) + slackBytes
    ) {
      const next = await this.#read(this.#first, scanBytes, (sequence, text) =>
        machine.rescue(sequence, readBodies(text)),
      );
      // The newest state must outlive these entries.
      machine.update({});
      await this.stored();
      this.checkOpen();
      await this.#streams.hostOf(stream).acknowledge({ stream, consumer, settings: {} }, next - 1);
      this.#first = next;
    }
  }

  async #writeAll(): Promise<void> {
    this.#isWritePlanned = false;
    const entries = this.machine.takeEntries();
    try {
      while (entries.length > 0) await this.#write(entries.splice(0, entriesPerWrite));
    } catch (cause) {
      this.close();
      if (readField(cause, 'code') === 'disk-full') throw cause;
      throw new ClusterError('link-lost', `stream ${this.#hosted.leader.name} may not have stored a change`, { cause });
    }
  }

  async #write(entries: readonly JournalEntry[]): Promise<void> {
    this.checkOpen();
    const { leader } = this.#hosted;
    const first = leader.log.next;
    for (const [index, entry] of entries.entries()) {
      const text = entryToText(entry, first + index);
      leader.write({ topic, head, value: this.#streams.parts.codec.encode(text), expect: undefined });
      this.#remember(first + index, text);
    }
    await leader.stored();
    for (const [index, { rows }] of entries.entries()) {
      for (const row of rows) {
        if (typeof row !== 'string' && typeof row.body === 'string') this.machine.queue.noteStored(row, first + index);
      }
    }
  }

  #findBodies(sequence: number): ReadonlyMap<string, string> | undefined {
    const cached = this.#cache.get(sequence);
    if (typeof cached !== 'string') return cached;
    const bodies = readBodies(cached);
    this.#cache.set(sequence, bodies);
    return bodies;
  }

  async #readBodies(wanted: number): Promise<ReadonlyMap<string, string> | undefined> {
    let bodies: ReadonlyMap<string, string> | undefined;
    await this.#read(wanted, readBytes, (sequence, text) => {
      this.#remember(sequence, text);
      if (sequence === wanted) bodies = this.#findBodies(sequence);
    });
    return bodies;
  }

  #remember(sequence: number, text: string): void {
    if (this.#cacheSize > cacheSizeMax) {
      this.#cache.clear();
      this.#cacheSize = 0;
    }
    this.#cache.set(sequence, text);
    this.#cacheSize += text.length;
  }

  /** Returns the sequence after the entries that were read. To go on behind a gap could repeat finished runs. */
  async #read(from: number, bytes: number, see: (sequence: number, text: string) => void): Promise<number> {
    this.checkOpen();
    const { log, name } = this.#hosted.leader;
    const reader = log.read(from);
    const batches = await reader.next(bytes).finally(() => reader.close());
    const onEvent = (event: StreamEvent): void =>
      event.topic === topic ? see(event.sequence, String(event.value)) : undefined;
    const onGap = ({ reason, from: first, to }: StreamGap): void => {
      if (first === to) return;
      throw new ClusterError(
        reason === 'removed' ? 'unavailable' : 'damaged',
        `record ${first} of stream ${name} is ${reason}`,
      );
    };
    const events = new EventReader(this.#streams.parts.decoder);
    for (const batch of batches) events.read(batch, onEvent, onGap);
    const last = batches.at(-1);
    if (last === undefined) throw new ClusterError('unavailable', `stream ${name} was closed`);
    return last.next;
  }
}
