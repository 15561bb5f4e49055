import type { Principal } from '../../cluster/access/principal.js';
import { withoutSystemHeaders } from '../../cluster/access/system-names.js';
import { ByteWriter } from '../../base/bytes.js';
import { ClusterError, errorText, withoutCode } from '../../base/errors.js';
import { countSteps, type Sliced } from '../../base/time/slices.js';
import { matchesPattern, topicToSegments } from '../../base/topic.js';
import type { LogBatch, RecordBatch } from '../../io/storage/log.js';
import { hasRecords, RecordCursor } from '../../io/storage/machine/record-cursor.js';
import { RecordWriter } from '../../io/storage/machine/record-writer.js';
import type { LaneDecoder } from '../../io/codec/api.js';
import { sharedByte } from '../../io/codec/msgpack-forms.js';
import type { StreamSource } from '../../state/streams/api.js';
import {
  cutBatch,
  type RecordHead,
  RecordHeadReader,
  type Transfer,
  type ValueDecoder,
  writeRecordHead,
} from '../../state/streams/api/engine.js';

/** A longer value is decoded in slices. The parts of a shorter one always fit. */
const shortValueBytesMax = 65_536;
/** What a log puts into one batch by itself. A reader takes a whole batch in one turn. */
const batchBytesMax = 262_144;
/** The bytes that are screened between two pauses. */
const sliceBytes = 262_144;
const verdictsMax = 10_000;

/** How the values of records are tried. */
export interface ScreenDecoders {
  /** The one that readers use. */
  readonly short: ValueDecoder;
  /** It refuses a value whose parts would take too much of the heap. */
  readonly long: LaneDecoder;
  /** Says why the quotas of the edge allow no value of this size. */
  readonly findSizeFault?: ((bytes: number) => string | undefined) | undefined;
}

/** Records that were left out for one reason. */
export interface LeftOut {
  count: number;
  /** That of the first one. */
  topic: string | undefined;
}

/** What a hub stores of a transfer. */
export interface Screened {
  /** It ends where the whole transfer does, so the edge goes on behind the records that are left out. */
  readonly transfer: Transfer;
  /** The edge may not send them. */
  readonly refused: LeftOut;
  /** Their values would fail or end a reader, or are above the quota. The transfer has a gap in their place. */
  readonly unreadable: LeftOut;
  /** Why the first of those cannot be read. */
  readonly fault: string | undefined;
}

/**
 * Leaves out the records that an edge may not send or that nobody could read, and the headers of the system. Throws `invalid-value` for a malformed batch.
 */
export function* screenRecords(
  transfer: Transfer,
  edge: Principal,
  sources: readonly StreamSource[],
  decoders: ScreenDecoders,
): Sliced<Screened> {
  const screen = new Screen(edge, sources, decoders);
  const isSliceFull = countSteps(sliceBytes);
  const batches: LogBatch[] = [];
  for (const whole of transfer.batches) {
    if (whole.kind === 'gap') {
      batches.push(whole);
      continue;
    }
    if (!hasRecords(whole.body, whole.count)) {
      throw new ClusterError('invalid-value', 'a batch of an edge is malformed');
    }
    for (const batch of cutBatch(whole, batchBytesMax)) {
      const faults = yield* screen.findFaults(batch);
      if (faults === undefined && screen.isClean(batch)) batches.push(batch);
      else screen.clean(batch, faults, batches);
      if (isSliceFull(batch.body.length) && batch.next < transfer.next) yield;
    }
  }
  const { refused, unreadable, fault } = screen;
  return { transfer: { ...transfer, batches }, refused, unreadable, fault };
}

class Screen {
  readonly refused: LeftOut = { count: 0, topic: undefined };
  readonly unreadable: LeftOut = { count: 0, topic: undefined };
  fault: string | undefined;
  readonly #edge: Principal;
  readonly #decoders: ScreenDecoders;
  /** The patterns of the sources that do not begin with a wildcard. */
  readonly #named: readonly string[];
  readonly #verdicts = new Map<string, boolean>();
  readonly #cursor = new RecordCursor();
  readonly #heads = new RecordHeadReader();

  constructor(edge: Principal, sources: readonly StreamSource[], decoders: ScreenDecoders) {
    this.#decoders = decoders;
    this.#edge = edge;
    this.#named = sources.flatMap(({ topics = [] }) => topics).filter((pattern) => !/^\/?[*+#{]/.test(pattern));
  }

  /** Decodes each value once, because only that shows that every reader can. Returns why some cannot be read, by their sequences. */
  *findFaults(batch: RecordBatch): Sliced<ReadonlyMap<number, string> | undefined> {
    let faults: Map<number, string> | undefined;
    const cursor = this.#cursor;
    cursor.open(batch);
    while (cursor.move()) {
      const { bytes, headersStart, valueStart, valueEnd } = cursor;
      const sizeFault = this.#decoders.findSizeFault?.(valueEnd - valueStart);
      if (sizeFault !== undefined) {
        (faults ??= new Map()).set(cursor.sequence, sizeFault);
        continue;
      }
      const head = this.#heads.read(bytes, headersStart, valueStart);
      // Readers take both for a gap, and decode nothing.
      if (head === undefined || head.missed !== undefined) continue;
      try {
        if (valueEnd - valueStart > shortValueBytesMax) yield* this.#decodeLong(cursor.value);
        else this.#decoders.short.decode(bytes, valueStart, valueEnd);
      } catch (error) {
        (faults ??= new Map()).set(cursor.sequence, withoutCode(errorText(error)));
        // An error takes as long as a hundred values.
        if (faults.size % 256 === 0) yield;
      }
    }
    return faults;
  }

  *#decodeLong(bytes: Uint8Array): Sliced<unknown> {
    const { short, long } = this.#decoders;
    // Only links have this form, and readers refuse it by its first byte.
    if (bytes[0] === sharedByte) return short.decode(bytes, 0, bytes.length);
    const work = long.decodeInSlices?.(bytes);
    return work === undefined ? long.decode(bytes, 0, bytes.length) : yield* work;
  }

  /** Most batches are, and need no copy. */
  isClean(batch: RecordBatch): boolean {
    const cursor = this.#cursor;
    cursor.open(batch);
    while (cursor.move()) if (!this.#allows(cursor.topic) || this.#findCleanedHead() !== undefined) return false;
    return true;
  }

  /** Adds one batch for each run of allowed records, because they keep their sequences. */
  clean(batch: RecordBatch, faults: ReadonlyMap<number, string> | undefined, runs: LogBatch[]): void {
    const writer = new RecordWriter(batch.body.length);
    let next = batch.first;
    const endRun = (): void => {
      if (writer.count > 0) runs.push({ ...batch, first: next - writer.count, next, ...writer.take() });
    };
    const cursor = this.#cursor;
    cursor.open(batch);
    while (cursor.move()) {
      const { topic, value, sequence } = cursor;
      if (!this.#allows(topic)) {
        note(this.refused, topic);
        continue;
      }
      if (faults?.has(sequence) === true) {
        note(this.unreadable, topic);
        this.fault ??= faults.get(sequence);
        endRun();
        runs.push({ kind: 'gap', first: sequence, next: sequence + 1, reason: 'damaged' });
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
    // A record without a topic reports a gap.
    if (topic === '') return true;
    let verdict = this.#verdicts.get(topic);
    if (verdict === undefined) {
      // Without its slash, a topic would make another prefix of the account's own.
      verdict = topic.startsWith('/') && this.#edge.allows('record', { topic, isAskedFor: this.#isNamed(topic) });
      if (this.#verdicts.size >= verdictsMax) this.#verdicts.clear();
      this.#verdicts.set(topic, verdict);
    }
    return verdict || (topic.startsWith('/alarm/') && this.#allowsAlarm(topic));
  }

  /** The key of an alarm need not name its device. Then the value of the cursor's record does. */
  #allowsAlarm(topic: string): boolean {
    const bytes = this.#cursor.value;
    if (bytes.length > shortValueBytesMax) return false;
    let value: unknown;
    try {
      value = this.#decoders.short.decode(bytes, 0, bytes.length);
    } catch {
      // It names no device, so it is reported as refused.
      return false;
    }
    return this.#edge.allows('record', { topic, isAskedFor: false, value });
  }

  #isNamed(topic: string): boolean {
    if (this.#named.length === 0) return false;
    const segments = topicToSegments(topic);
    return this.#named.some((pattern) => matchesPattern(pattern, segments));
  }

  /** `undefined` if the head of the cursor's record can stay. Readers take one that cannot be read for damage. */
  #findCleanedHead(): RecordHead | undefined {
    const { bytes, headersStart, valueStart } = this.#cursor;
    const head = this.#heads.read(bytes, headersStart, valueStart);
    if (head === undefined) return undefined;
    const headers = withoutSystemHeaders(head.headers, 'edge');
    return headers === head.headers ? undefined : { ...head, headers };
  }
}

function note(left: LeftOut, topic: string): void {
  left.count += 1;
  left.topic ??= topic;
}

function headToBytes(head: RecordHead): Uint8Array {
  const writer = new ByteWriter(64);
  writeRecordHead(writer, head);
  return writer.view();
}
