import type { Principal } from '../../cluster/access/principal.ts';
import { withoutSystemHeaders } from '../../cluster/access/system-names.ts';
import { ByteWriter } from '../../base/bytes.ts';
import { ClusterError, errorText, withoutCode } from '../../base/errors.ts';
import { countSteps, type Sliced } from '../../base/time/slices.ts';
import { matchesPattern, topicToSegments } from '../../base/topic.ts';
import type { LogBatch, RecordBatch } from '../../io/storage/log.ts';
import { hasRecords, RecordCursor } from '../../io/storage/machine/record-cursor.ts';
import { RecordWriter } from '../../io/storage/machine/record-writer.ts';
import type { LaneDecoder } from '../../io/codec/api.ts';
import { sharedByte } from '../../io/codec/msgpack-forms.ts';
import type { StreamSource } from '../../state/streams/api.ts';
import {
  cutBatch,
  type RecordHead,
  RecordHeadReader,
  type Transfer,
  type ValueDecoder,
  writeRecordHead,
} from '../../state/streams/api/engine.ts';

/** Largest value that is decoded without a limit on its parts, which it is too short to reach. */
const smallValueBytesMax = 65_536;
/**
 * Maximum size of a batch, as a log itself would write it. Larger ones are split, because a reader handles a whole
 * batch in one turn.
 */
const batchBytesMax = 262_144;
/** Number of bytes that are screened in one time slice. */
const sliceBytes = 262_144;
const cachedPermissionsMax = 10_000;

/** Decoders with which the values of records are validated. */
export interface ScreenDecoders {
  /** The decoder that readers of the stream use. */
  readonly short: ValueDecoder;
  /** Decoder for large values. It refuses a value that would take too much of the heap. */
  readonly long: LaneDecoder;
  /** Returns the reason why the edge's quotas do not allow a value of this size, if any. */
  readonly findSizeError?: ((bytes: number) => string | undefined) | undefined;
}

/** Records that were dropped for one reason. */
export interface DroppedRecords {
  count: number;
  /** Topic of the first such record. */
  topic: string | undefined;
}

/** Result of `screenRecords`. */
export interface Screened {
  /**
   * The records to store. This ends at the same sequence as the original transfer, so the edge continues after the
   * dropped records.
   */
  readonly transfer: Transfer;
  /** Records that the edge has no permission to send. */
  readonly refused: DroppedRecords;
  /**
   * Records whose values would make a reader fail or crash, or exceed the quota. The transfer has gaps in their place.
   */
  readonly unreadable: DroppedRecords;
  /** Reason why the first record of `unreadable` cannot be read. */
  readonly unreadableReason: string | undefined;
}

/**
 * Filters a transfer before the hub stores it. A transfer is a range of stream records from an edge, which the hub does
 * not trust. This drops the records that the edge may not send or that no reader could decode, and strips system
 * headers. `sources` are the entries of the hub stream's definition that select this edge. The generator yields between
 * time slices. Throws `invalid-value` for a malformed batch.
 */
export function* screenRecords(
  transfer: Transfer,
  edge: Principal,
  sources: readonly StreamSource[],
  decoders: ScreenDecoders,
): Sliced<Screened> {
  const filter = new RecordFilter(edge, sources, decoders);
  const isSliceFull = countSteps(sliceBytes);
  const batches: LogBatch[] = [];
  for (const original of transfer.batches) {
    if (original.kind === 'gap') {
      batches.push(original);
      continue;
    }
    if (!hasRecords(original.body, original.count)) {
      throw new ClusterError('invalid-value', 'a batch of an edge is malformed');
    }
    for (const batch of cutBatch(original, batchBytesMax)) {
      const errors = yield* filter.findErrors(batch);
      if (errors === undefined && filter.isClean(batch)) batches.push(batch);
      else filter.clean(batch, errors, batches);
      if (isSliceFull(batch.body.length) && batch.next < transfer.next) yield;
    }
  }
  const { refused, unreadable, firstDecodeError } = filter;
  return { transfer: { ...transfer, batches }, refused, unreadable, unreadableReason: firstDecodeError };
}

class RecordFilter {
  readonly refused: DroppedRecords = { count: 0, topic: undefined };
  readonly unreadable: DroppedRecords = { count: 0, topic: undefined };
  firstDecodeError: string | undefined;
  readonly #edge: Principal;
  readonly #decoders: ScreenDecoders;
  /**
   * The patterns in the hub stream's definition that do not begin with a wildcard. An edge may send a record on a
   * system topic only if such a pattern matches it, so that a catch-all pattern does not let system topics in by
   * accident.
   */
  readonly #explicitPatterns: readonly string[];
  /** Cache of the permission check, by topic. */
  readonly #isAllowedByTopic = new Map<string, boolean>();
  readonly #cursor = new RecordCursor();
  readonly #heads = new RecordHeadReader();

  constructor(edge: Principal, sources: readonly StreamSource[], decoders: ScreenDecoders) {
    this.#decoders = decoders;
    this.#edge = edge;
    this.#explicitPatterns = sources
      .flatMap(({ topics = [] }) => topics)
      .filter((pattern) => !/^\/?[*+#{]/.test(pattern));
  }

  /**
   * Decodes each value once, because nothing else proves that the readers of the stream will be able to. Returns the
   * errors by sequence, or `undefined` if there are none.
   */
  *findErrors(batch: RecordBatch): Sliced<ReadonlyMap<number, string> | undefined> {
    let errors: Map<number, string> | undefined;
    const cursor = this.#cursor;
    cursor.open(batch);
    while (cursor.move()) {
      const { bytes, headersStart, valueStart, valueEnd } = cursor;
      const sizeError = this.#decoders.findSizeError?.(valueEnd - valueStart);
      if (sizeError !== undefined) {
        (errors ??= new Map()).set(cursor.sequence, sizeError);
        continue;
      }
      const head = this.#heads.read(bytes, headersStart, valueStart);
      // The head is the metadata of a record. If it is unreadable, or marks the record as a placeholder for missed
      // events, readers report a gap and never decode the value. So the value needs no check.
      if (head === undefined || head.missed !== undefined) continue;
      try {
        if (valueEnd - valueStart > smallValueBytesMax) this.#decodeLarge(cursor.value);
        else this.#decoders.short.decode(bytes, valueStart, valueEnd);
      } catch (error) {
        (errors ??= new Map()).set(cursor.sequence, withoutCode(errorText(error)));
        // Yield more often, because an error costs as much as decoding a hundred values.
        if (errors.size % 256 === 0) yield;
      }
    }
    return errors;
  }

  #decodeLarge(bytes: Uint8Array): unknown {
    const { short, long } = this.#decoders;
    // A value that begins with `sharedByte` has an encoding that is valid only between nodes. The decoder for large
    // values would accept it, but the readers of the stream cannot. So use their decoder, which throws at the first
    // byte.
    return (bytes[0] === sharedByte ? short : long).decode(bytes, 0, bytes.length);
  }

  /** Whether all records are allowed and have no system headers. Most batches are clean, and need not be copied. */
  isClean(batch: RecordBatch): boolean {
    const cursor = this.#cursor;
    cursor.open(batch);
    while (cursor.move()) if (!this.#allows(cursor.topic) || this.#findCleanedHead() !== undefined) return false;
    return true;
  }

  /**
   * Rewrites a batch without its dropped records and system headers, and appends the result to `output`. The records of
   * a batch must have consecutive sequences, so the batch is split wherever a record is missing.
   */
  clean(batch: RecordBatch, errors: ReadonlyMap<number, string> | undefined, output: LogBatch[]): void {
    const writer = new RecordWriter(batch.body.length);
    let next = batch.first;
    const endRun = (): void => {
      if (writer.count > 0) output.push({ ...batch, first: next - writer.count, next, ...writer.take() });
    };
    const cursor = this.#cursor;
    cursor.open(batch);
    while (cursor.move()) {
      const { topic, value, sequence } = cursor;
      if (!this.#allows(topic)) {
        countDropped(this.refused, topic);
        continue;
      }
      if (errors?.has(sequence) === true) {
        countDropped(this.unreadable, topic);
        this.firstDecodeError ??= errors.get(sequence);
        endRun();
        output.push({ kind: 'gap', first: sequence, next: sequence + 1, reason: 'damaged' });
        continue;
      }
      if (sequence !== next) endRun();
      const head = this.#findCleanedHead();
      writer.add({ topic, headers: head === undefined ? cursor.headers : headToBytes(head), value }, cursor.timeMs);
      next = sequence + 1;
    }
    endRun();
  }

  #allows(topic: string): boolean {
    // A record without a topic marks a gap.
    if (topic === '') return true;
    let isAllowed = this.#isAllowedByTopic.get(topic);
    if (isAllowed === undefined) {
      // The hub later prepends the account's prefix to the topic. Require the leading slash, because otherwise the
      // prefix `/site1` and the topic `0/x` would give `/site10/x`, which belongs to another account.
      isAllowed =
        topic.startsWith('/') && this.#edge.allows('record', { topic, isAskedFor: this.#isExplicitlyRequested(topic) });
      if (this.#isAllowedByTopic.size >= cachedPermissionsMax) this.#isAllowedByTopic.clear();
      this.#isAllowedByTopic.set(topic, isAllowed);
    }
    return isAllowed || (topic.startsWith('/alarm/') && this.#allowsAlarm(topic));
  }

  /**
   * Whether the edge may send the current record, which is an alarm. That depends on the alarm's device. The topic need
   * not name it, so it is read from the value.
   */
  #allowsAlarm(topic: string): boolean {
    const bytes = this.#cursor.value;
    if (bytes.length > smallValueBytesMax) return false;
    let value: unknown;
    try {
      value = this.#decoders.short.decode(bytes, 0, bytes.length);
    } catch {
      // An undecodable value names no device, so the record is refused.
      return false;
    }
    return this.#edge.allows('record', { topic, isAskedFor: false, value });
  }

  #isExplicitlyRequested(topic: string): boolean {
    if (this.#explicitPatterns.length === 0) return false;
    const segments = topicToSegments(topic);
    return this.#explicitPatterns.some((pattern) => matchesPattern(pattern, segments));
  }

  /**
   * Returns the head (the decoded metadata) of the current record without system headers, or `undefined` if it needs no
   * change. An unreadable head is left as it is, because readers treat it as corruption.
   */
  #findCleanedHead(): RecordHead | undefined {
    const { bytes, headersStart, valueStart } = this.#cursor;
    const head = this.#heads.read(bytes, headersStart, valueStart);
    if (head === undefined) return undefined;
    const headers = withoutSystemHeaders(head.headers, 'edge');
    return headers === head.headers ? undefined : { ...head, headers };
  }
}

function countDropped(dropped: DroppedRecords, topic: string): void {
  dropped.count += 1;
  dropped.topic ??= topic;
}

function headToBytes(head: RecordHead): Uint8Array {
  const writer = new ByteWriter(64);
  writeRecordHead(writer, head);
  return writer.view();
}
