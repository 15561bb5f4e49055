import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { crc32 } from 'node:zlib';

/**
 * Reads a log as docs/reference/formats.md describes it, and shares no code with the product: it shows that the page is enough, and that the product
 * writes what the page says.
 */
export function readLogFolder(folder: string): readonly string[] {
  const files = readdirSync(folder)
    .filter((name) => /^\d{16}-\d{10}\.segment$/.test(name))
    .map((name) => ({ name, first: Number(name.slice(0, 16)), life: Number(name.slice(17, 27)) }))
    .toSorted((a, b) => a.life - b.life || a.first - b.first);
  const row: typeof files = [];
  for (const file of files) {
    while ((row.at(-1)?.first ?? 0) >= file.first) row.pop();
    row.push(file);
  }
  return row.flatMap(({ name, first }, index) =>
    readSegment(readFileSync(join(folder, name)), first, row[index + 1]?.first ?? Infinity),
  );
}

function readSegment(file: Buffer, first: number, limit: number): readonly string[] {
  const header = [file.subarray(0, 64), file.subarray(64, 128)].find(
    (copy) => crc32(copy.subarray(0, 60)) === copy.readUInt32LE(60),
  );
  if (header?.toString('latin1', 0, 4) !== 'SBL1' || header.readUInt16LE(4) !== 1) return [];
  const seed = header.readUInt32LE(60);
  const records: string[] = [];
  let [at, expected, life] = [header.readUInt16LE(6), first, 0];
  while (at + 56 <= file.length && expected < limit) {
    const batch = file.subarray(at);
    const sequence = Number(batch.readBigUInt64LE(8));
    const isHeader =
      batch.toString('latin1', 0, 4) === 'SBB1' &&
      crc32(batch.subarray(0, 52), seed) === batch.readUInt32LE(52) &&
      sequence >= expected &&
      batch.readUInt32LE(28) >= life;
    if (!isHeader) {
      at += 8;
      continue;
    }
    const length = batch.readUInt32LE(4);
    const body = batch.subarray(56, 56 + length);
    at += Math.ceil((56 + length) / 8) * 8;
    if (crc32(body) !== batch.readUInt32LE(48) || batch[36] !== 0) continue;
    life = batch.readUInt32LE(28);
    records.push(
      ...readRecords(body, sequence, (batch.readUInt16LE(38) & 1) === 1 ? 40 : 0).slice(0, limit - sequence),
    );
    expected = sequence + batch.readUInt32LE(24);
  }
  return records;
}

function readRecords(body: Buffer, first: number, start: number): string[] {
  const records: string[] = [];
  for (let at = start; at < body.length;) {
    const [value, topic, headers] = [body.readUInt32LE(at), body.readUInt16LE(at + 8), body.readUInt16LE(at + 10)];
    const topicAt = at + 12;
    at = topicAt + topic + headers + value;
    const text = body.toString('utf8', topicAt, topicAt + topic);
    records.push(`${first + records.length} ${text} ${body.toString('utf8', at - value, at)}`);
  }
  return records;
}
