import type { SchemaElement } from 'hyparquet';
import { ByteWriter, ParquetWriter } from 'hyparquet-writer';
import type { HistoryPoint, HistoryValue } from '../api.ts';

const utf8 = { type: 'BYTE_ARRAY', converted_type: 'UTF8' } as const;
/**
 * The schema. A Parquet column has one type, but a property can change its type, so there is a value column per type
 * and each row fills one of them.
 */
const columns = [
  { name: 'device', ...utf8, repetition_type: 'REQUIRED' },
  {
    name: 'time',
    type: 'INT64',
    converted_type: 'TIMESTAMP_MILLIS',
    logical_type: { type: 'TIMESTAMP', isAdjustedToUTC: true, unit: 'MILLIS' },
    repetition_type: 'REQUIRED',
  },
  { name: 'property', ...utf8, repetition_type: 'REQUIRED' },
  { name: 'number', type: 'DOUBLE', repetition_type: 'OPTIONAL' },
  { name: 'text', ...utf8, repetition_type: 'OPTIONAL' },
  { name: 'boolean', type: 'BOOLEAN', repetition_type: 'OPTIONAL' },
  { name: 'long', type: 'INT64', repetition_type: 'OPTIONAL' },
  { name: 'unsigned_long', type: 'INT64', converted_type: 'UINT_64', repetition_type: 'OPTIONAL' },
] as const satisfies readonly SchemaElement[];

type ColumnName = (typeof columns)[number]['name'];

const groupRowsMax = 100_000;
const groupTextLengthMax = 32_000_000;

/**
 * Exports points (the readings of a device at one time) as a Parquet file with one row per reading. Yields its bytes in
 * chunks, so that only one row group is in memory at a time.
 */
export async function* pointsToParquet(batches: AsyncIterable<readonly HistoryPoint[]>): AsyncGenerator<Uint8Array> {
  const bytes = new ByteWriter();
  const schema = [{ name: 'readings', num_children: columns.length }, ...columns];
  const writer = new ParquetWriter({ writer: bytes, schema, statisticsTruncateLength: 64 });
  const takeBytes = (): Uint8Array => {
    const chunk = bytes.getBytes().slice();
    // Rewinding the buffer is safe, because the writer tracks the file offset separately.
    bytes.index = 0;
    return chunk;
  };
  const columnData = columns.map(({ name }): { name: ColumnName; data: (HistoryValue | null)[] } => ({
    name,
    data: [],
  }));
  let [rows, textLength] = [0, 0];
  const writeGroup = async (): Promise<void> => {
    await writer.write({ columnData, rowGroupSize: rows });
    for (const column of columnData) column.data = [];
    [rows, textLength] = [0, 0];
  };
  for await (const points of batches) {
    for (const { device, timeMs, properties } of points) {
      for (const [property, value] of Object.entries(properties)) {
        const row: Partial<Record<ColumnName, HistoryValue>> = { device, time: BigInt(timeMs), property };
        row[columnOf(value)] = value;
        for (const { name, data } of columnData) data.push(row[name] ?? null);
        rows += 1;
        if (typeof value === 'string') textLength += value.length;
      }
    }
    if (rows < groupRowsMax && textLength < groupTextLengthMax) continue;
    await writeGroup();
    yield takeBytes();
  }
  if (rows > 0) await writeGroup();
  await writer.finish();
  yield takeBytes();
}

function columnOf(value: HistoryValue): ColumnName {
  if (typeof value === 'bigint') return value < 2n ** 63n ? 'long' : 'unsigned_long';
  if (typeof value === 'string') return 'text';
  return typeof value === 'number' ? 'number' : 'boolean';
}
