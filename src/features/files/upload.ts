import { createHash } from 'node:crypto';
import { unlessAborted } from '../../base/abort-listener.ts';
import { emptyBytes } from '../../base/bytes.ts';
import { ClusterError } from '../../base/errors.ts';
import { optionError, withoutUndefined } from '../../base/option-checks.ts';
import { every } from '../../base/time/every.ts';
import type { FileInfo, PutFileOptions } from './api.ts';
import { type FilesCaller, callWithRetry, callWithDeadline } from './files-caller.ts';
import { callBytesMax, finishTimeoutMs, type NamedUpload, wires } from './wires.ts';

type Source = Uint8Array | AsyncIterable<Uint8Array>;

/** Interval of the heartbeats that keep an upload alive, even while its source is slow. */
const heartbeatMs = 15_000;
const abortTimeoutMs = 10_000;

/** Implements `Files.put`. It buffers the bytes of at most two calls. An error of the source is passed on unchanged. */
export async function upload(
  caller: FilesCaller & { readonly writeBytes?: number },
  name: string,
  source: Source,
  options: PutFileOptions,
): Promise<FileInfo> {
  const { sha256, resume, size = source instanceof Uint8Array ? source.length : undefined } = options;
  const reader = new SourceReader(source, caller.signal);
  let startedUpload: NamedUpload | undefined;
  let stopHeartbeat: (() => void) | undefined;
  try {
    reader.begin();
    const { upload: id, offset } = await callWithDeadline(
      caller,
      wires.begin,
      withoutUndefined({ name, size, sha256, resume }),
    );
    const uploadRef = { name, upload: id };
    startedUpload = uploadRef;
    const sendHeartbeat = (): Promise<unknown> =>
      caller.call(wires.write, { ...uploadRef, offset: 0, bytes: emptyBytes }, { timeoutMs: heartbeatMs });
    // Ignore a failed heartbeat: the next write gets the same error, and reports it.
    stopHeartbeat = every(caller.clock, heartbeatMs, () => void Promise.allSettled([sendHeartbeat()]));
    const sent = await send(caller, { ...uploadRef, offset }, reader, options);
    return await callWithRetry(caller, wires.finish, { ...uploadRef, ...sent }, finishTimeoutMs);
  } catch (error) {
    // Best effort: without the abort, the upload is deleted after a minute of inactivity.
    if (startedUpload !== undefined && resume !== true) {
      await Promise.allSettled([caller.call(wires.abort, startedUpload, { timeoutMs: abortTimeoutMs })]);
    }
    throw error;
  } finally {
    stopHeartbeat?.();
    reader.close();
  }
}

/**
 * Sends the source, and returns its size and hash. The first `storedBytes` bytes of a resumed upload are read but not
 * sent, because the cluster already has them.
 */
async function send(
  caller: FilesCaller & { readonly writeBytes?: number },
  { offset: storedBytes, ...uploadRef }: NamedUpload & { readonly offset: number },
  reader: SourceReader,
  { sha256, onProgress }: PutFileOptions,
): Promise<{ readonly size: number; readonly sha256: string }> {
  const { writeBytes = callBytesMax } = caller;
  const hash = createHash('sha256');
  let offset = 0;
  const readNext = async (): Promise<Uint8Array> => {
    const bytes = await reader.read(offset < storedBytes ? Math.min(writeBytes, storedBytes - offset) : writeBytes);
    if (sha256 === undefined) hash.update(bytes);
    return bytes;
  };
  for (let bytes = await readNext(); bytes.length > 0;) {
    const writing =
      offset < storedBytes ? undefined : callWithRetry(caller, wires.write, { ...uploadRef, offset, bytes });
    offset += bytes.length;
    const end = offset;
    [bytes] = await Promise.all([readNext(), writing?.then(() => onProgress?.(end))]);
  }
  return { size: offset, sha256: sha256 ?? hash.digest('hex') };
}

/** Reads a source in chunks of any requested size. It copies the bytes, because a source may reuse its buffers. */
class SourceReader {
  readonly #chunks: Iterator<unknown> | AsyncIterator<unknown>;
  readonly #signal: AbortSignal | undefined;
  #unreadBytes: Uint8Array = emptyBytes;
  #firstRead: Promise<IteratorResult<unknown>> | undefined;
  #isDone = false;

  constructor(source: Source, signal: AbortSignal | undefined) {
    const candidate: unknown = source;
    if (
      typeof candidate !== 'object' ||
      candidate === null ||
      !(candidate instanceof Uint8Array || Symbol.asyncIterator in candidate)
    ) {
      throw optionError('the source', 'give bytes, or a stream of bytes', candidate);
    }
    this.#chunks = source instanceof Uint8Array ? [source].values() : source[Symbol.asyncIterator]();
    this.#signal = signal;
  }

  /** Starts the first read early, because a Node.js stream that fails before it is read would crash the process. */
  begin(): void {
    this.#firstRead = Promise.resolve(this.#chunks.next());
    // `read` reports the error.
    void Promise.allSettled([this.#firstRead]);
  }

  /** Reads `length` bytes. The result is shorter only at the end of the source. */
  async read(length: number): Promise<Uint8Array> {
    const bytes = new Uint8Array(this.#isDone ? 0 : length);
    let filled = 0;
    while (filled < length && !this.#isDone) {
      if (this.#unreadBytes.length === 0) await this.#pull();
      const chunk = this.#unreadBytes.subarray(0, length - filled);
      bytes.set(chunk, filled);
      filled += chunk.length;
      this.#unreadBytes = this.#unreadBytes.subarray(chunk.length);
    }
    return bytes.subarray(0, filled);
  }

  /** Closes the source without waiting, because a source that hangs would never finish. */
  close(): void {
    if (!this.#isDone) void Promise.allSettled([this.#chunks.return?.()]);
    this.#isDone = true;
  }

  async #pull(): Promise<void> {
    const pending = this.#firstRead ?? Promise.resolve(this.#chunks.next());
    this.#firstRead = undefined;
    const next = await (this.#signal === undefined ? pending : unlessAborted(pending, this.#signal));
    if (next.done === true) this.#isDone = true;
    else if (next.value instanceof Uint8Array) this.#unreadBytes = next.value;
    else throw new ClusterError('invalid-value', 'the source of a file must give bytes: do not set an encoding on it');
  }
}
