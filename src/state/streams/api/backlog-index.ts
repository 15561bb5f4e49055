import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import { readField } from '../../../base/errors.ts';
import { hashText } from '../../../base/hash.ts';
import { toHeapBytes } from '../../../base/heap-bytes.ts';
import { toJson } from '../../../base/plain-json.ts';
import { hasFields } from '../../../base/value-paths.ts';
import { allOutdated, outdatedAfterMs, outdatedLengthMax } from '../../../cluster/access/system-names.ts';
import type { EventStream, StreamEvent } from '../api.ts';

type IndexedRecord = Pick<StreamEvent, 'topic' | 'value' | 'sequence'>;
type Position = Pick<StreamEvent, 'sequence'>;

/** Number of topics and properties in an index. The reports of an evicted topic count as current. */
const indexedMax = 200_000;
/** Number and size of the records that one call of `read` indexes. Nothing is sent meanwhile. */
const readMax = { records: 20_000, bytes: 16 * 1024 * 1024 };
/** The index reads on when the sender has passed this fraction of the last read. */
const sentFraction = 1 / 20;

/**
 * Finds out which records in the outbox of an edge or the backlog of a rule are outdated, so that no commands are sent
 * for them. When a record has waited for long, the index reads ahead to the present end of the log. That range is a
 * *backlog*. The last report of each device in it is current, so even a reader that never catches up causes commands.
 *
 * A large backlog is read in chunks while its beginning is being sent, and the index outlives a connection. A report
 * counts as current if its successor has not been read yet.
 */
export class BacklogIndex {
  /** The sequence of the newest record on each topic, and of the newest report with each of its properties. */
  readonly #newest = new BoundedMap<string, number>(indexedMax);
  /** The same for each set of properties. Devices can have many of these, which must not evict the properties. */
  readonly #newestOfSet = new BoundedMap<string, number>(indexedMax);
  /** The last sequence that is indexed, or 0 without a backlog. */
  #endSequence = 0;
  /** The sequence at which the next chunk is read, or `Infinity` if the whole backlog is indexed. */
  #nextReadSequence = Infinity;

  /** False while `read` has stopped before the end of the log. */
  get isComplete(): boolean {
    return this.#nextReadSequence === Infinity;
  }

  has({ sequence }: Position): boolean {
    return sequence <= this.#endSequence;
  }

  /** True for a record that is no report, and that a later one on its topic follows. */
  isFollowedEvent({ topic, sequence }: IndexedRecord): boolean {
    return !isReport(topic) && (this.#newest.get(topic) ?? 0) > sequence;
  }

  /** Whether `read` must run before `findOutdated`. */
  mustRead({ sequence }: StreamEvent, ageMs: number): boolean {
    return sequence > this.#endSequence ? ageMs > outdatedAfterMs : sequence >= this.#nextReadSequence;
  }

  /** Indexes the next chunk of the log. `next` is the record that is about to be sent. */
  async read(stream: Pick<EventStream, 'read'>, next: Position, signal: AbortSignal): Promise<void> {
    const from = { sequence: Math.max(next.sequence, this.#endSequence + 1) };
    let [records, bytes] = [0, 0];
    // The sender reads the same range, and reports its gaps.
    for await (const event of stream.read({ from, untilNow: true, signal, onGap: () => undefined })) {
      if (signal.aborted) return;
      this.#add(event);
      records += 1;
      bytes += toHeapBytes(event.value);
      this.#nextReadSequence = next.sequence + Math.ceil(records * sentFraction);
      if (records >= readMax.records || bytes >= readMax.bytes) return;
    }
    if (!signal.aborted) this.#nextReadSequence = Infinity;
  }

  /** Frees the index after the last record of the backlog. */
  onSent({ sequence }: Position): void {
    if (this.#endSequence > 0 && sequence >= this.#endSequence) this.clear();
  }

  clear(): void {
    this.#newest.clear();
    this.#newestOfSet.clear();
    [this.#endSequence, this.#nextReadSequence] = [0, Infinity];
  }

  /** Returns the value of `outdatedHeader` for a record, or `undefined` if it is current. */
  findOutdated({ topic, value, sequence }: IndexedRecord, ageMs: number): string | undefined {
    // An event, such as the press of a button, describes a moment and not a state. So its age alone decides.
    if (!isReport(topic)) return ageMs > outdatedAfterMs ? allOutdated : undefined;
    if (sequence >= this.#endSequence || (this.#newest.get(topic) ?? 0) <= sequence) return undefined;
    const names = listProperties(value);
    if ((this.#newestOfSet.get(toSetKey(topic, names)) ?? 0) > sequence) return allOutdated;
    const replacedByReport = new Map<number, string[]>();
    for (const name of names) {
      const newest = this.#newest.get(`${topic} ${name}`) ?? 0;
      if (newest <= sequence) continue;
      const replaced = replacedByReport.get(newest) ?? [];
      replaced.push(name);
      replacedByReport.set(newest, replaced);
    }
    const text = toJson([...replacedByReport.values()]);
    return text.length > outdatedLengthMax ? allOutdated : text;
  }

  #add({ topic, value, sequence }: StreamEvent): void {
    this.#endSequence = sequence;
    this.#newest.set(topic, sequence);
    if (!isReport(topic)) return;
    const names = listProperties(value);
    for (const name of names) this.#newest.set(`${topic} ${name}`, sequence);
    this.#newestOfSet.set(toSetKey(topic, names), sequence);
  }
}

function toSetKey(topic: string, names: readonly string[]): string {
  return `${topic} ${hashText(names.toSorted().join())}`;
}

function isReport(topic: string): boolean {
  return topic.endsWith('/message/property/report');
}

function listProperties(report: unknown): readonly string[] {
  const properties = readField(report, 'properties');
  return hasFields(properties) ? Object.keys(properties) : [];
}
