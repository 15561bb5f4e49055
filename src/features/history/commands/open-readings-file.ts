import type { FileHandle } from 'node:fs/promises';
import { pipeline } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import zlib from 'node:zlib';
import { errorText } from '../../../core/errors.js';
import { bytesToText } from '../../../core/text.js';
import { isWorkbook, readSheet, sheetToCsv } from '../../../host/commands/read-workbook.js';
import { invalid, valueRoles } from '../files/file-columns.js';
import { readCsv } from '../files/read-csv.js';
import type { ParquetSource } from '../files/read-parquet.js';
import type { FileOptions, ReadingsFile } from '../files/row-reader.js';

/** A file that is being read. */
export interface OpenedFile extends ReadingsFile {
  /** The part of the file, from 0 to 1, that is read when this row is. */
  shareAt(line: number): number;
}

const chunkBytes = 65_536;
/** The header is among the first rows. */
const headRows = 100;
const rolesOfValues: ReadonlySet<string> = new Set(['reading', ...valueRoles.filter((role) => role !== 'text')]);

/** Opens a CSV file, also with gzip, a workbook or a Parquet file, as its first bytes say. A pipe cannot bring Parquet. Throws `invalid-value`. */
export async function openReadingsFile(handle: FileHandle, options: FileOptions): Promise<OpenedFile> {
  const { size } = await handle.stat();
  const readAt = async (position: number | null, length: number): Promise<Uint8Array<ArrayBuffer>> => {
    const bytes = new Uint8Array(length);
    const { bytesRead } = await handle.read(bytes, 0, length, position);
    return bytes.subarray(0, bytesRead);
  };
  const first = await readAt(null, chunkBytes);
  if (bytesToText(first.subarray(0, 4)) === 'PAR1') {
    const { readParquet } = await import('../files/read-parquet.js');
    const slice = async (start: number, end = size): Promise<ArrayBuffer> =>
      (await readAt(start, Math.min(end, size) - start)).buffer;
    const file = await readParquet({ file: { byteLength: size, slice }, compressors: findCompressors() }, options);
    return { ...file, shareAt: (line) => line / file.rowCount };
  }
  let readBytes = 0;
  async function* readChunks(): AsyncGenerator<Uint8Array> {
    for (let chunk = first; chunk.length > 0; chunk = await readAt(null, chunkBytes)) {
      readBytes += chunk.length;
      yield chunk;
    }
  }
  if (isWorkbook(first)) return openWorkbook(await buffer(readChunks()), options);
  const chunks = first[0] === 0x1f && first[1] === 0x8b ? gunzip(readChunks()) : readChunks();
  return { ...(await readCsv(chunks, options)), shareAt: () => readBytes / size };
}

async function openWorkbook(bytes: Uint8Array, options: FileOptions): Promise<OpenedFile> {
  const rows = await readSheet(bytes, options);
  const { columns } = await openCsv(sheetToCsv(rows.slice(0, headRows)), options);
  // With its zeros, the reading 00042 of a meter would be a text.
  const isValue = columns.map(({ role }) => rolesOfValues.has(role));
  return openCsv(sheetToCsv(rows, isValue), options);
}

async function openCsv(csv: Uint8Array, options: FileOptions): Promise<OpenedFile> {
  let readBytes = 0;
  async function* readChunks(): AsyncGenerator<Uint8Array> {
    for (; readBytes < csv.length; readBytes += chunkBytes) yield csv.subarray(readBytes, readBytes + chunkBytes);
  }
  return { ...(await readCsv(readChunks(), { ...options, delimiter: ',' })), shareAt: () => readBytes / csv.length };
}

async function* gunzip(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  try {
    // An error of the pipeline also ends the iteration.
    yield* pipeline(chunks, zlib.createGunzip({ chunkSize: chunkBytes }), () => undefined);
  } catch (error) {
    throw invalid(`this compressed file is damaged or not complete: ${errorText(error)}`);
  }
}

/** Older versions of Node.js have no Zstandard. */
function findCompressors(): ParquetSource['compressors'] {
  const zstd: unknown = Reflect.get(zlib, 'zstdDecompressSync');
  return {
    GZIP: unpack(zlib.gunzipSync),
    BROTLI: unpack(zlib.brotliDecompressSync),
    ...(typeof zstd === 'function' && { ZSTD: unpack((bytes, options) => zstd(bytes, options)) }),
  };
}

/** A page says how long it is, and must not grow beyond that. */
function unpack(run: (bytes: Uint8Array, options: { maxOutputLength: number }) => Uint8Array) {
  return (bytes: Uint8Array, length: number): Uint8Array =>
    new Uint8Array(run(bytes, { maxOutputLength: Math.max(1, length) }));
}
