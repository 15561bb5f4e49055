import {
  type AsyncBuffer,
  type Compressors,
  type FileMetaData,
  parquetMetadataAsync,
  parquetReadObjects,
  parquetSchema,
  type SchemaElement,
} from 'hyparquet';
import { timeToText } from '../../../base/date-text.ts';
import { errorText } from '../../../base/errors.ts';
import { bytesToText } from '../../../base/text.ts';
import { findDateMs } from '../query/time-text.ts';
import { findColumns, invalid } from './file-columns.ts';
import { openTable } from './open-table.ts';
import { cellToText } from './read-cells.ts';
import type { FileOptions } from './file-options.ts';
import type { ReadingsFile, TableRow } from './row-reader.ts';

/** A Parquet file, and the decompressors for its pages. Snappy is built in. */
export interface ParquetSource {
  readonly file: AsyncBuffer;
  readonly compressors: Compressors;
}

/** Limits of a row group, which is read into memory as a whole. Common tools write at most a million rows per group. */
const groupLimits = { rowsMax: 5_000_000, bytesMax: 2 ** 30 } as const;
const batchRows = 1000;
const sampleRows = 100;
/** Replaces the library's string decoder, which drops a byte order mark at the start of a string. */
const parsers = { stringFromBytes: (bytes: Uint8Array | undefined) => bytes && bytesToText(bytes) };

/** Reads a Parquet file, one row group at a time. The `line` of a row is its 1-based number. Throws `invalid-value`. */
export async function readParquet(
  source: ParquetSource,
  options: FileOptions,
): Promise<ReadingsFile & { readonly rowCount: number }> {
  const metadata = await parquetMetadataAsync(source.file).catch((error: unknown) => {
    throw invalid(`this Parquet file is corrupt or not complete: ${errorText(error)}`);
  });
  checkGroups(metadata, source.compressors);
  // Skip the columns in which pandas stores its row numbers.
  const elements = parquetSchema(metadata)
    .children.map(({ element }) => element)
    .filter(({ name }) => !/^__index_level_\d+__$/.test(name));
  const { value: firstBatch = [] } = await readRows(source, metadata, elements).next();
  const sample = firstBatch.slice(0, sampleRows).map(({ cells }) => cells.map((cell) => cellToText(toLocalText(cell))));
  const columns = findColumns({ titles: elements.map(({ name }) => name), sample }, options);
  const timeColumn = elements[columns.findIndex(({ role }) => role === 'time')];
  const isLocal =
    timeColumn?.logical_type?.type === 'TIMESTAMP'
      ? !timeColumn.logical_type.isAdjustedToUTC
      : timeColumn?.converted_type === 'DATE';
  // A time column without a zone, or a date with a separate time of day, is converted to strings, so that the import's
  // time zone applies.
  const localTimeColumn = isLocal || columns.some(({ role }) => role === 'time of day') ? timeColumn : undefined;
  const read = (): AsyncIterable<readonly TableRow[]> => readRows(source, metadata, elements, localTimeColumn);
  return { ...(await openTable({ columns, format: 'parquet', read }, options)), rowCount: Number(metadata.num_rows) };
}

/** Turns a date back into a local time string. The library returns a date without a zone as if it were in UTC. */
function toLocalText(cell: unknown): unknown {
  const clockMs = findDateMs(cell) ?? Number.NaN;
  return Number.isNaN(clockMs) ? cell : timeToText(clockMs).slice(0, -1);
}

function checkGroups({ row_groups: groups }: FileMetaData, compressors: Compressors): void {
  for (const { num_rows: rows, total_byte_size: bytes, columns } of groups) {
    if (rows > groupLimits.rowsMax || bytes > groupLimits.bytesMax) {
      throw invalid(`a group has ${rows} rows and ${bytes} bytes: write the file with smaller groups of rows`);
    }
    for (const { codec = 'SNAPPY' } of columns.map(
      ({ meta_data: columnMetadata }) => columnMetadata ?? { codec: undefined },
    )) {
      if (codec === 'SNAPPY' || codec === 'UNCOMPRESSED' || codec in compressors) continue;
      throw invalid(`the compression ${codec} cannot be read here: write the file with Snappy or gzip`);
    }
  }
}

async function* readRows(
  source: ParquetSource,
  metadata: FileMetaData,
  elements: readonly SchemaElement[],
  localTimeColumn?: SchemaElement,
): AsyncGenerator<readonly TableRow[], undefined> {
  let rowStart = 0;
  for (const group of metadata.row_groups) {
    const [first, rowEnd] = [rowStart + 1, rowStart + Number(group.num_rows)];
    const objects = await parquetReadObjects({ ...source, metadata, parsers, rowStart, rowEnd }).catch(
      (error: unknown) => {
        throw invalid(`the rows ${first} to ${rowEnd} are corrupt: ${errorText(error)}`);
      },
    );
    for (let at = 0; at < objects.length; at += batchRows) {
      yield objects.slice(at, at + batchRows).map((object, index) => {
        const cells = elements.map(({ name }): unknown =>
          name === localTimeColumn?.name ? toLocalText(object[name]) : object[name],
        );
        return { line: first + at + index, cells };
      });
    }
    rowStart = rowEnd;
  }
}
