import { crc32 } from 'node:zlib';
import { textToBytes } from '../../../../src/base/text.ts';
import { readSegmentHeader } from '../../../../src/io/storage/machine/layout.ts';
import { PendingBatch } from '../../../../src/io/storage/machine/pending-batch.ts';
import { readBatch } from '../../../../src/io/storage/machine/read-batch.ts';
import { RecordCursor } from '../../../../src/io/storage/machine/record-cursor.ts';
import { newTarget } from '../../../../src/io/storage/machine/record-writer.ts';
import { SegmentWalk } from '../../../../src/io/storage/machine/segment-walk.ts';
import { WriterSegment } from '../../../../src/io/storage/machine/writer-segment.ts';

export const logId = '00112233445566778899aabbccddeeff';

/** A batch to put into a segment: its records' values, and the life it is written in. */
export interface BatchPlan {
  readonly values: readonly string[];
  readonly life: number;
}

/** A segment in memory. */
export interface SegmentImage {
  readonly bytes: Uint8Array;
  /** Where each batch begins, and the end. */
  readonly offsets: readonly number[];
  /** Each record as `sequence:life:topic:value`. */
  readonly records: readonly string[];
}

/** Returns the bytes that a writer would have made. Each batch was synced before the next one was written. */
export function makeSegment(first: number, batches: readonly BatchPlan[]): SegmentImage {
  const segment = WriterSegment.create({ id: logId, first, life: batches[0]?.life ?? 1, createdMs: 1000 }, crc32);
  const parts: Uint8Array[] = [segment.takeHeader()];
  const offsets = [parts[0]?.length ?? 0];
  const records: string[] = [];
  let next = first;
  for (const { values, life } of batches) {
    const batch = new PendingBatch(newTarget(4096), 1000 + next, 0);
    for (const value of values) {
      const topic = `/t/${value.length}`;
      batch.add({ topic, headers: Uint8Array.of(value.length), value: textToBytes(value) }, 1000 + next);
      records.push(`${next + batch.count - 1}:${life}:${topic}:${value}`);
    }
    batch.first = next;
    next += batch.count;
    parts.push(batch.seal({ generation: life, seed: segment.seed, synced: batch.first }, crc32).slice());
    offsets.push((offsets.at(-1) ?? 0) + (parts.at(-1)?.length ?? 0));
  }
  return { bytes: joined(parts), offsets, records };
}

export function joined(parts: readonly Uint8Array[]): Uint8Array {
  return new Uint8Array(Buffer.concat(parts));
}

/** What can be read of a segment: records, and gaps as `gap first-next`. */
export interface Reading {
  readonly records: readonly string[];
  readonly gaps: readonly (readonly [first: number, next: number])[];
  readonly next: number;
  readonly goodEnd: number;
}

/** Reads a segment in windows of at least `windowBytes`. */
export function readSegment(bytes: Uint8Array, first: number, windowBytes = 0x10_0000): Reading | undefined {
  const head = readSegmentHeader(bytes.subarray(0, 128), crc32);
  if (head.kind !== 'good') return undefined;
  const walk = new SegmentWalk({ seed: head.seed, at: 128, first, minGeneration: 0, limit: Infinity }, crc32);
  const cursor = new RecordCursor();
  const records: string[] = [];
  const gaps: [number, number][] = [];
  let wanted = windowBytes;
  for (;;) {
    const base = walk.at;
    const window = { bytes: bytes.subarray(base, base + wanted), base, isEnd: base + wanted >= bytes.length };
    let step = walk.step(window);
    for (; step === 'batch' || step === 'gap'; step = walk.step(window)) {
      if (step === 'gap') {
        gaps.push([walk.gapFrom, walk.expected]);
        continue;
      }
      const body = window.bytes.subarray(walk.bodyAt, walk.bodyAt + walk.header.bodyBytes);
      const batch = readBatch(walk.header, body, { from: 0, limit: Infinity });
      if (batch === undefined) continue;
      cursor.open(batch);
      while (cursor.move()) {
        records.push(`${cursor.sequence}:${batch.life}:${cursor.topic}:${Buffer.from(cursor.value).toString()}`);
      }
    }
    if (step === 'end') return { records, gaps, next: walk.expected, goodEnd: walk.goodEnd };
    wanted = Math.max(windowBytes, walk.neededBytes);
  }
}
