import { createHash } from 'node:crypto';
import { ClusterError } from '../../base/errors.ts';
import { checkInteger } from '../../base/option-checks.ts';
import type { GetFileOptions } from './api.ts';
import { type FilesCaller, callWithRetry, callWithDeadline } from './files-caller.ts';
import { callBytesMax, wires } from './wires.ts';

/**
 * Implements `Files.get`. It requests the next range while the reader consumes the current one. When a whole file is
 * read, its last bytes are yielded only if the checksum matches.
 */
export async function* download(
  caller: FilesCaller,
  name: string,
  options: GetFileOptions,
): AsyncGenerator<Uint8Array> {
  const { offset: start = 0, length = Number.MAX_SAFE_INTEGER, sha256: expected } = options;
  const { size, sha256 } = await callWithDeadline(caller, wires.info, { name });
  if (sha256 !== (expected ?? sha256)) {
    throw new ClusterError('conflict', `file ${name} has another SHA-256, ${sha256}`);
  }
  checkInteger('offset', start, 0, size);
  const end = Math.min(size, start + length);
  const hash = start === 0 && end === size ? createHash('sha256') : undefined;
  const fetchFrom = (offset: number): Promise<Uint8Array> | undefined => {
    if (offset >= end) return undefined;
    const range = { offset, length: Math.min(end - offset, callBytesMax - (offset % callBytesMax)) };
    const pending = callWithRetry(caller, wires.read, { name, sha256, ...range });
    // Avoid an unhandled rejection if the reader stops early and never awaits this.
    void Promise.allSettled([pending]);
    return pending;
  };
  for (let offset = start, pending = fetchFrom(start); pending !== undefined;) {
    const bytes = await pending;
    offset += bytes.length;
    hash?.update(bytes);
    if (bytes.length === 0 || (offset === end && hash !== undefined && hash.digest('hex') !== sha256)) {
      throw new ClusterError('damaged', `the bytes of file ${name} do not have its SHA-256: put it again`);
    }
    pending = fetchFrom(offset);
    yield bytes;
  }
}
