import { bytesToBase64 } from '../../../src/base/base64.js';
import { Sha256 } from './sha256.js';

interface Named {
  readonly name: string;
  readonly upload: string;
}

/** The operations of an upload. */
export interface UploadCalls {
  begin(input: {
    name: string;
    size: number;
    sha256: string;
    resume: true;
  }): Promise<{ upload: string; offset: number }>;
  write(input: Named & { offset: number; base64: string }): Promise<unknown>;
  finish(input: Named & { size: number; sha256: string }): Promise<unknown>;
  abort(input: Named): Promise<unknown>;
}

/** How far an upload is. */
export interface UploadProgress {
  readonly step: 'Reading' | 'Sending' | 'Checking';
  readonly bytes: number;
}

/** What is uploaded. */
export interface UploadWish {
  readonly name: string;
  readonly file: Pick<Blob, 'size' | 'slice'>;
  /** The SHA-256 that the file must have, or empty. */
  readonly expected: string;
  /** Ends the upload, and deletes what was sent. */
  readonly signal: AbortSignal;
  readonly onProgress: (progress: UploadProgress) => void;
}

/** In Base64, this is the most whole records of the store that fit into one request. */
const partBytes = 512 * 1024;

/** Sends a file in parts. After a failure the cluster keeps them for an hour, and the next call for this name and content goes on from there. */
export async function uploadFile(
  calls: UploadCalls,
  { name, file, expected, signal, onProgress }: UploadWish,
): Promise<void> {
  const { size } = file;
  const read = async (offset: number): Promise<Uint8Array> =>
    new Uint8Array(await file.slice(offset, offset + partBytes).arrayBuffer());
  const hash = new Sha256();
  for (let offset = 0; offset < size; offset += partBytes) {
    onProgress({ step: 'Reading', bytes: offset });
    hash.add(await read(offset));
    if (signal.aborted) return;
  }
  const sha256 = hash.finish();
  if (expected !== '' && expected.toLowerCase() !== sha256) {
    throw new Error(`The file has the SHA-256 ${sha256}, and not the one that you expect. Nothing was sent.`);
  }
  const { upload, offset: stored } = await calls.begin({ name, size, sha256, resume: true });
  for (let offset = stored; offset < size && !signal.aborted; offset += partBytes) {
    onProgress({ step: 'Sending', bytes: offset });
    await calls.write({ name, upload, offset, base64: bytesToBase64(await read(offset)) });
  }
  if (signal.aborted) return void (await calls.abort({ name, upload }));
  onProgress({ step: 'Checking', bytes: size });
  await calls.finish({ name, upload, size, sha256 });
}

/** A name that the store takes, for a file of a computer. */
export function toFileName(name: string): string {
  return name
    .replaceAll(/[^\w.+-]+/g, '-')
    .replace(/^\W+/, '')
    .slice(0, 200);
}
