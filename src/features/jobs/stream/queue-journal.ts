import { ClusterError, readField } from '../../../base/errors.ts';
import { nextTurn } from '../../../base/time/waiting.ts';
import type { StreamEvent, StreamGap } from '../../../state/streams/api.ts';
import { EventReader, type HostedStream, type NodeStreams } from '../../../state/streams/api/engine.ts';
import type { RunHead } from '../machine/job-queue.ts';
import { entryToText, findEntry, type JournalEntry, listBodies, readBodies } from '../machine/journal-entry.ts';
import { JournaledQueue } from '../machine/journaled-queue.ts';

const topic = '/scalebus/job';
/** The metadata of the stream's records, which journal entries do not use. */
const emptyEventHead = { source: '', headers: {}, id: undefined, key: undefined, edge: undefined, missed: undefined };
/** The stream consumer whose position controls retention: the stream deletes the entries before it. */
const consumer = '$job';
/** Maximum entries and bytes of runs in one write. The log rejects records while too many bytes wait for the disk. */
const [entriesPerWrite, bytesPerWrite] = [32, 4_000_000];
/** Bytes per read: when loading one body, and when replaying or compacting. */
const [readBytes, scanBytes] = [64 * 1024, 2 * 1024 * 1024];
/** Characters of cached entries above which the oldest are evicted. */
const cacheSizeMax = 2_000_000;
/** The log is compacted while it is larger than twice the size of its runs plus this slack. */
const slackBytes = 8 * 1024 * 1024;

interface CachedEntry {
  /** The length of the serialized entry. */
  readonly size: number;
  /** The bodies by key. An entry that was read from the stream stays a string until it is first needed. */
  content: string | ReadonlyMap<string, string>;
}

/**
 * Persists the queue of a job (`JournaledQueue`) in the stream that this node leads. Each record of the stream is an
 * entry with changes to the queue. Memory has only the head of each run, its scheduling metadata. The body, which is
 * the JSON with the input or result, stays in the stream, and the head has the sequence of its entry.
 *
 * The journal replays the stream, appends new entries, loads bodies, and compacts the log. After a failed write, the
 * queue is ahead of the stream, so the journal closes for good and a new one must replay the stream.
 */
export class QueueJournal {
  /** The queue in memory, with the changes that are not written yet. */
  readonly memory: JournaledQueue = new JournaledQueue();
  /** The stream as this node hosts it. Its `leader` appends to the log. */
  readonly #hosted: HostedStream;
  readonly #streams: NodeStreams;
  /** Recently written or read entries by sequence, oldest first. */
  readonly #cache = new Map<number, CachedEntry>();
  #cacheSize = 0;
  /** The latest write, which may be finished, in flight or queued. */
  #lastWrite: Promise<void> = Promise.resolve();
  /** True if a write is queued but has not taken its entries yet, so that new changes can still join it. */
  #isWriteQueued = false;
  #isClosed = false;
  /** The sequence of the oldest entry that a run may still need. */
  #firstNeededSequence = 0;

  constructor(hosted: HostedStream, streams: NodeStreams) {
    this.#hosted = hosted;
    this.#streams = streams;
  }

  /** False once the journal is closed, the stream has another leader or definition, or a write has failed. */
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
    this.#firstNeededSequence = log.first;
    const replay = (sequence: number, text: string): void => {
      const entry = findEntry(text, sequence);
      // Each entry records the sequence at which it was written. A mismatch means that the entry comes from a replica
      // whose log had diverged, and was merged into this one.
      if (entry === undefined) {
        logger.warn('a job ignores changes that were merged into its stream', { stream, sequence });
      } else this.memory.replay(entry);
    };
    for (let next = log.first; next < log.end; await nextTurn(clock)) next = await this.#read(next, scanBytes, replay);
  }

  /**
   * Writes all changes so far, and resolves when the stream has stored them. One write is in flight at a time, and
   * later changes share the next one.
   */
  stored(): Promise<void> {
    if (this.#isWriteQueued || !this.memory.hasChanges) return this.#lastWrite;
    this.#isWriteQueued = true;
    this.#lastWrite = this.#lastWrite.then(() => this.#writeAll());
    return this.#lastWrite;
  }

  /**
   * Like `stored`, but also checks that this node is still the leader. Use it before responding with data that was only
   * read, because a newer leader may have changed that data.
   */
  async storedAndStillLeader(): Promise<void> {
    await Promise.all([this.stored(), this.#hosted.leader.replicated?.checkLeader()]);
  }

  /** Returns copies of the heads with their bodies loaded. */
  async load(runs: readonly RunHead[]): Promise<RunHead[]> {
    const loaded: RunHead[] = [];
    for (const run of runs) {
      const { key, body: bodyOrSequence } = run;
      const body =
        typeof bodyOrSequence === 'string'
          ? bodyOrSequence
          : (this.#findBodies(bodyOrSequence) ?? (await this.#readBodies(bodyOrSequence)))?.get(key);
      if (body === undefined) {
        throw new ClusterError('damaged', `stream ${this.#hosted.leader.name} lacks the run ${key}`);
      }
      loaded.push({ ...run, body });
    }
    return loaded;
  }

  /**
   * Compacts the log while most of it is obsolete. Each round appends again those bodies of the oldest entries that are
   * still in use, and then lets the stream delete these entries. Because compaction waits until about half of the log
   * is obsolete, each byte is rewritten about once on average, however long the queue is.
   */
  async compact(): Promise<void> {
    const { log, name: stream } = this.#hosted.leader;
    const { memory: machine } = this;
    while (
      this.isOpen &&
      log.bytesFrom(this.#firstNeededSequence) > 2 * (machine.queue.open.size + machine.queue.ended.size) + slackBytes
    ) {
      const next = await this.#read(this.#firstNeededSequence, scanBytes, (sequence, text) =>
        machine.rewriteBodies(sequence, readBodies(text)),
      );
      // Every entry also carries the state of the job, such as its schedule. Force a new entry, so that this state is
      // not lost with the deleted ones.
      machine.update({});
      await this.stored();
      this.checkOpen();
      await this.#streams.hostOf(stream).acknowledge({ stream, consumer, settings: {} }, next - 1);
      this.#firstNeededSequence = next;
    }
  }

  async #writeAll(): Promise<void> {
    this.#isWriteQueued = false;
    const entries = this.memory.takeEntries();
    try {
      while (entries.length > 0) await this.#write(takeWrite(entries));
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
      leader.write({ topic, head: emptyEventHead, value: this.#streams.parts.codec.encode(text), expect: undefined });
      this.#cacheEntry(first + index, { size: text.length, content: listBodies(entry) });
    }
    await leader.stored();
    for (const [index, { rows }] of entries.entries()) {
      for (const row of rows) {
        if (typeof row !== 'string' && typeof row.body === 'string') this.memory.queue.noteStored(row, first + index);
      }
    }
  }

  #findBodies(sequence: number): ReadonlyMap<string, string> | undefined {
    const cached = this.#cache.get(sequence);
    if (cached === undefined) return undefined;
    if (typeof cached.content === 'string') cached.content = readBodies(cached.content);
    return cached.content;
  }

  async #readBodies(requested: number): Promise<ReadonlyMap<string, string> | undefined> {
    let bodies: ReadonlyMap<string, string> | undefined;
    await this.#read(requested, readBytes, (sequence, text) => {
      if (!this.#cache.has(sequence)) this.#cacheEntry(sequence, { size: text.length, content: text });
      if (sequence === requested) bodies = this.#findBodies(sequence);
    });
    return bodies;
  }

  #cacheEntry(sequence: number, entry: CachedEntry): void {
    for (const [oldest, { size }] of this.#cache) {
      if (this.#cacheSize <= cacheSizeMax) break;
      this.#cache.delete(oldest);
      this.#cacheSize -= size;
    }
    this.#cache.set(sequence, entry);
    this.#cacheSize += entry.size;
  }

  /**
   * Reads entries from `from`, and returns the next sequence. A gap is an error, because skipping it could repeat
   * finished runs.
   */
  async #read(from: number, bytes: number, onEntry: (sequence: number, text: string) => void): Promise<number> {
    this.checkOpen();
    const { log, name } = this.#hosted.leader;
    const reader = log.read(from);
    const batches = await reader.next(bytes).finally(() => reader.close());
    const onEvent = (event: StreamEvent): void =>
      event.topic === topic ? onEntry(event.sequence, String(event.value)) : undefined;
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

/** Removes the entries for one write from the start of a list. */
function takeWrite(entries: JournalEntry[]): readonly JournalEntry[] {
  let [count, bytes] = [0, 0];
  for (; count < Math.min(entries.length, entriesPerWrite) && bytes < bytesPerWrite; count += 1) {
    for (const row of entries[count]?.rows ?? []) {
      if (typeof row !== 'string' && typeof row.body === 'string') bytes += row.size;
    }
  }
  return entries.splice(0, count);
}
