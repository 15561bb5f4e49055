import type { FileHandle } from 'node:fs/promises';
import { pipeline } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import zlib from 'node:zlib';
import { errorText } from '../../../base/errors.ts';
import { bytesToText } from '../../../base/text.ts';
import { isWorkbook, readSheet, type SheetRows, sheetToCsv } from '../../../host/commands/read-workbook.ts';
import { findColumns, invalid, valueRoles } from '../files/file-columns.ts';
import { findHeader, type Header, headLines } from '../files/find-header.ts';
import type { Pass } from '../files/open-table.ts';
import { readCsv } from '../files/read-csv.ts';
import type { ParquetSource } from '../files/read-parquet.ts';
import type { FileOptions } from '../files/file-options.ts';
import type { ReadingsFile } from '../files/row-reader.ts';

/** A `ReadingsFile` that can report its progress. */
export interface OpenedFile extends ReadingsFile {
  /** Fraction of the file, from 0 to 1, that has been read when this line is reached. */
  progressAt(line: number): number;
}

const chunkBytes = 65_536;
/**
 * A CSV file is read in several passes: the earlier ones detect the formats of dates and numbers, and the last one
 * imports the rows. A pipe cannot be rewound, so whatever the earlier passes read must stay in memory. They therefore
 * stop after this many characters.
 */
const pipeSurveyLength = 64_000_000;
/**
 * The import assigns each column a role, such as time, device or reading. Columns with these roles may have numbers.
 */
const numericRoles: ReadonlySet<string> = new Set(['reading', ...valueRoles.filter((role) => role !== 'text')]);

/**
 * Opens the input of `scalebus readings import`: a CSV file (plain or gzipped), a workbook or a Parquet file, as
 * detected from its first bytes. Parquet cannot be read from a pipe. Throws `invalid-value`.
 */
export async function openReadingsFile(handle: FileHandle, options: FileOptions): Promise<OpenedFile> {
  const stats = await handle.stat();
  const { size } = stats;
  const readAt = async (position: number | null, length: number): Promise<Uint8Array<ArrayBuffer>> => {
    const bytes = new Uint8Array(length);
    const { bytesRead } = await handle.read(bytes, 0, length, position);
    return bytes.subarray(0, bytesRead);
  };
  const firstChunk = await readAt(null, chunkBytes);
  if (bytesToText(firstChunk.subarray(0, 4)) === 'PAR1') {
    const { readParquet } = await import('../files/read-parquet.ts');
    const slice = async (start: number, end = size): Promise<ArrayBuffer> =>
      (await readAt(start, Math.min(end, size) - start)).buffer;
    const file = await readParquet({ file: { byteLength: size, slice }, compressors }, options);
    return { ...file, progressAt: (line) => line / file.rowCount };
  }
  let readBytes = 0;
  const bufferedChunks = new Map([[0, Promise.resolve(firstChunk)]]);
  // The file is read in several passes. Chunks of a pipe are buffered for the next pass, and released in the last.
  const readPipe = (position: number, pass: Pass): Promise<Uint8Array> => {
    const reading = bufferedChunks.get(position) ?? readAt(null, chunkBytes).then((chunk) => chunk.slice());
    if (pass === 'last') bufferedChunks.delete(position);
    else bufferedChunks.set(position, reading);
    return reading;
  };
  async function* readChunks(pass: Pass): AsyncGenerator<Uint8Array> {
    for (let position = 0; ;) {
      const chunk = await (stats.isFile() ? readAt(position, chunkBytes) : readPipe(position, pass));
      if (chunk.length === 0) return;
      position += chunk.length;
      readBytes = position;
      yield chunk;
    }
  }
  if (isWorkbook(firstChunk)) return openWorkbook(await buffer(readChunks('last')), { ...options, delimiter: ',' });
  // 0x1f 0x8b is the magic number of gzip.
  const read = firstChunk[0] === 0x1f && firstChunk[1] === 0x8b ? (pass: Pass) => gunzip(readChunks(pass)) : readChunks;
  const surveyLength = stats.isFile() ? Infinity : pipeSurveyLength;
  return { ...(await readCsv({ read, surveyLength }, options)), progressAt: () => readBytes / size };
}

/** Converts the sheet of an Excel workbook to CSV in memory, and opens that like any CSV file. */
async function openWorkbook(bytes: Uint8Array, options: FileOptions): Promise<OpenedFile> {
  const findHeaderOf = (all: SheetRows): Header | undefined =>
    findHeader(bytesToText(sheetToCsv(all.slice(0, headLines))), options);
  const {
    rows,
    exact: numericCells,
    notes,
  } = await readSheet(bytes, options, (all) => findHeaderOf(all) !== undefined);
  const header = findHeaderOf(rows);
  // A sheet can pad the number 42 to 00042. `sheetToCsv` drops such zeros in the columns that are marked here, because
  // a meter reading would otherwise be imported as a string.
  const isValueColumn = header && findColumns(header, options).map(({ role }) => numericRoles.has(role));
  const csv = sheetToCsv(rows, isValueColumn);
  async function* read(): AsyncGenerator<Uint8Array> {
    for (let at = 0; at < csv.length; at += chunkBytes) yield csv.subarray(at, at + chunkBytes);
  }
  const file = await readCsv({ read, numericCells }, options);
  return { ...file, notes: [...notes, ...file.notes], progressAt: (line) => line / rows.length };
}

async function* gunzip(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  try {
    // The callback can ignore errors, because they also reject the iteration.
    yield* pipeline(chunks, zlib.createGunzip({ chunkSize: chunkBytes }), () => undefined);
  } catch (error) {
    throw invalid(`this compressed file is corrupt or not complete: ${errorText(error)}`);
  }
}

const compressors: ParquetSource['compressors'] = {
  GZIP: limitOutput(zlib.gunzipSync),
  BROTLI: limitOutput(zlib.brotliDecompressSync),
  ZSTD: limitOutput(zlib.zstdDecompressSync),
};

/** Wraps a decompressor so that its output is limited to the length that the Parquet page declares. */
function limitOutput(run: (bytes: Uint8Array, options: { maxOutputLength: number }) => Uint8Array) {
  return (bytes: Uint8Array, length: number): Uint8Array =>
    new Uint8Array(run(bytes, { maxOutputLength: Math.max(1, length) }));
}
