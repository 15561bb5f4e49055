import { bytesToBase64 } from '../../../src/base/base64.ts';
import { Sha256 } from './sha256.ts';

/** Identifies an upload in progress: the name of the file, and the id that `begin` returned. */
interface UploadRef {
  readonly name: string;
  readonly upload: string;
}

/** The API calls that an upload makes. */
export interface UploadCalls {
  begin(input: {
    name: string;
    size: number;
    sha256: string;
    resume: true;
  }): Promise<{ upload: string; offset: number }>;
  write(input: UploadRef & { offset: number; base64: string }): Promise<unknown>;
  finish(input: UploadRef & { size: number; sha256: string }): Promise<unknown>;
  abort(input: UploadRef): Promise<unknown>;
}

export interface UploadProgress {
  readonly step: 'Reading' | 'Sending' | 'Checking';
  readonly bytes: number;
}

export interface UploadOptions {
  readonly name: string;
  readonly file: Pick<Blob, 'size' | 'slice'>;
  /** The SHA-256 that the file must have. Empty to skip the check. */
  readonly expectedSha256: string;
  /** Aborts the upload, and deletes the chunks that were already sent. */
  readonly signal: AbortSignal;
  readonly onProgress: (progress: UploadProgress) => void;
}

/**
 * Size of one uploaded chunk: the largest multiple of the file store's record size that fits into one request as
 * Base64.
 */
const chunkBytes = 512 * 1024;

/**
 * Uploads a local file, such as a firmware image, from the browser to the cluster's file store. It reads the file
 * twice: first to compute its SHA-256, and then to send it in chunks. After a failure the cluster retains the chunks
 * for an hour, and the next upload with the same name and content resumes from there.
 */
export async function uploadFile(
  calls: UploadCalls,
  { name, file, expectedSha256, signal, onProgress }: UploadOptions,
): Promise<void> {
  const { size } = file;
  const read = async (offset: number): Promise<Uint8Array> =>
    new Uint8Array(await file.slice(offset, offset + chunkBytes).arrayBuffer());
  const hash = new Sha256();
  for (let offset = 0; offset < size; offset += chunkBytes) {
    onProgress({ step: 'Reading', bytes: offset });
    hash.add(await read(offset));
    if (signal.aborted) return;
  }
  const sha256 = hash.finish();
  if (expectedSha256 !== '' && expectedSha256.toLowerCase() !== sha256) {
    throw new Error(`The file has the SHA-256 ${sha256}, and not the one that you expect. Nothing was sent.`);
  }
  const { upload, offset: resumeOffset } = await calls.begin({ name, size, sha256, resume: true });
  for (let offset = resumeOffset; offset < size && !signal.aborted; offset += chunkBytes) {
    onProgress({ step: 'Sending', bytes: offset });
    await calls.write({ name, upload, offset, base64: bytesToBase64(await read(offset)) });
  }
  if (signal.aborted) {
    await calls.abort({ name, upload });
    return;
  }
  onProgress({ step: 'Checking', bytes: size });
  await calls.finish({ name, upload, size, sha256 });
}

/** Converts the name of a local file to one that the file store accepts. */
export function toFileName(name: string): string {
  return name
    .replaceAll(/[^\w.+-]+/g, '-')
    .replace(/^\W+/, '')
    .slice(0, 200);
}
