import type { Principal } from '../../cluster/access/principal.js';
import { withoutSystemHeaders } from '../../cluster/access/system-names.js';
import { ByteWriter } from '../../core/bytes.js';
import { ClusterError } from '../../core/errors.js';
import { matchesSegments, parsePattern, topicToSegments } from '../../core/topic.js';
import type { RecordBatch } from '../../io/storage/log.js';
import { hasRecords, RecordCursor } from '../../io/storage/machine/record-cursor.js';
import { RecordWriter } from '../../io/storage/machine/record-writer.js';
import type { Codec } from '../../io/codec/api.js';
import type { StreamSource } from '../../state/streams/api.js';
import { type RecordHead, RecordHeadReader, type Transfer, writeRecordHead } from '../../state/streams/api/engine.js';

/** A longer value would have to be decoded in slices. */
const alarmBytesMax = 65_536;

/** What a hub stores of a transfer. */
export interface Screened {
  /** It ends where the whole transfer does, so the edge goes on behind the refused records. */
  readonly transfer: Transfer;
  readonly refused: number;
  /** The topic of the first refused record. */
  readonly topic: string | undefined;
}

/** Leaves out the records that an edge may not send, and the headers of the system. Throws `invalid-value` for a malformed batch. */
export function screenRecords(
  transfer: Transfer,
  edge: Principal,
  sources: readonly StreamSource[],
  decoder: Pick<Codec, 'decode'>,
): Screened {
  const screen = new Screen(edge, sources, decoder);
  const batches = transfer.batches.flatMap<Transfer['batches'][number]>((batch) =>
    batch.kind === 'gap' || screen.isClean(batch) ? batch : screen.clean(batch),
  );
  return { transfer: { ...transfer, batches }, refused: screen.refused, topic: screen.topic };
}

class Screen {
  refused = 0;
  topic: string | undefined;
  readonly #edge: Principal;
  readonly #decoder: Pick<Codec, 'decode'>;
  /** The patterns of the sources that do not begin with a wildcard. */
  readonly #named: readonly (readonly string[])[];
  /** A record without a topic reports a gap. */
  readonly #verdicts = new Map([['', true]]);
  readonly #cursor = new RecordCursor();
  readonly #heads = new RecordHeadReader();

  constructor(edge: Principal, sources: readonly StreamSource[], decoder: Pick<Codec, 'decode'>) {
    this.#decoder = decoder;
    this.#edge = edge;
    this.#named = sources
      .flatMap(({ topics = [] }) => topics.flatMap(parsePattern))
      .map(({ segments }) => segments)
      .filter(([first]) => first !== '*' && first !== '**');
  }

  /** Most batches are, and need no copy. */
  isClean(batch: RecordBatch): boolean {
    if (!hasRecords(batch.body, batch.count)) {
      throw new ClusterError('invalid-value', 'a batch of an edge is malformed');
    }
    const cursor = this.#cursor;
    cursor.open(batch);
    while (cursor.move()) if (!this.#allows(cursor.topic) || this.#findCleanedHead() !== undefined) return false;
    return true;
  }

  /** One batch for each run of allowed records, because they keep their sequences. */
  clean(batch: RecordBatch): readonly RecordBatch[] {
    const runs: RecordBatch[] = [];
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
        this.refused += 1;
        this.topic ??= topic;
        continue;
      }
      if (sequence !== next) endRun();
      const head = this.#findCleanedHead();
      writer.add({ topic, headers: head === undefined ? cursor.headers : headToBytes(head), value }, cursor.timeMs);
      next = sequence + 1;
    }
    endRun();
    return runs;
  }

  #allows(topic: string): boolean {
    let verdict = this.#verdicts.get(topic);
    if (verdict === undefined) {
      // Without its slash, a topic would make another prefix of the account's own.
      verdict = topic.startsWith('/') && this.#edge.allows('record', { topic, isAskedFor: this.#isNamed(topic) });
      this.#verdicts.set(topic, verdict);
    }
    return verdict || (topic.startsWith('/alarm/') && this.#allowsAlarm(topic));
  }

  /** The key of an alarm need not name its device. Then the value of the cursor's record does. */
  #allowsAlarm(topic: string): boolean {
    const bytes = this.#cursor.value;
    if (bytes.length > alarmBytesMax) return false;
    let value: unknown;
    try {
      value = this.#decoder.decode(bytes);
    } catch {
      // It names no device, so it is reported as refused.
      return false;
    }
    return this.#edge.allows('record', { topic, isAskedFor: false, value });
  }

  #isNamed(topic: string): boolean {
    if (this.#named.length === 0) return false;
    const segments = topicToSegments(topic);
    return this.#named.some((pattern) => matchesSegments(pattern, segments));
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

function headToBytes(head: RecordHead): Uint8Array {
  const writer = new ByteWriter(64);
  writeRecordHead(writer, head);
  return writer.view();
}
