import type { RpcApi } from '../../cluster/rpc/api.ts';
import { read } from '../../config/read.ts';
import { ByteWriter } from '../../base/bytes.ts';
import type { Clock } from '../../base/clock.ts';
import { ClusterError, errorText, readField, withoutCode } from '../../base/errors.ts';
import type { Logger } from '../../base/logger.ts';
import { optionError, withoutUndefined } from '../../base/option-checks.ts';
import type { Secrets } from '../../base/secrets.ts';
import { findTenant } from '../../base/tenant-names.ts';
import { every } from '../../base/time/every.ts';
import type { NodeStreams } from '../../state/streams/api/engine.ts';
import type { FileInfo, SignedFile } from './api.ts';
import { type Catalog, noUploadError, type PendingContent, type StoredFile, untilCommitted } from './catalog.ts';
import { ContentStream, contentStreamPrefix } from './content-stream.ts';
import type { DiskReserve } from './disk-reserve.ts';
import { toBaseName } from './file-names.ts';
import { findFileUrl } from './file-url.ts';
import { isRetryable } from './files-caller.ts';
import { inputs } from './inputs.ts';
import { Lanes } from './lanes.ts';
import type { Sweeper } from './sweeper.ts';
import { createSignedToken } from './signed-urls.ts';
import { callBytesMax, type NamedUpload, type OpenUpload, partBytes, type UploadEnd } from './wires.ts';

export interface FileStoreParts {
  readonly catalog: Catalog;
  /** Deletes the contents that are no longer needed. */
  readonly sweeper: Sweeper;
  /** Checks that the disks of the replicas have room before each write. */
  readonly reserve: DiskReserve;
  readonly streams: NodeStreams;
  readonly rpc: RpcApi;
  readonly clock: Clock;
  readonly secrets: Secrets;
  readonly logger: Logger;
}

/** Time after which an upload without activity is deleted: for a normal upload, and for a resumable one. */
const [idleUploadMs, idleResumableMs] = [60_000, 3_600_000];
/** Interval at which the activity of an upload is recorded in the catalog. */
const touchMs = 10_000;

/**
 * Implements the files service, which is behind `node.files` and `scalebus file`. It keeps no state between calls, so
 * any node can serve any step of an upload. Names are in the `Catalog`, in the registry. The bytes of an upload (its
 * *content*) are in a stream of their own: one record for each *part* of 256 KiB, and finally a *seal* with the
 * metadata and the key for signed URLs.
 *
 * An upload has three steps:
 * - `begin` reserves space in the catalog, and creates the stream.
 * - `write` appends parts, and marks the upload as alive.
 * - `finish` verifies the size and hash of the stored bytes, appends the seal, and points the file name at the new
 *   content in one registry commit.
 *
 * Readers therefore see either the old or the new content. `write` and `finish` can be retried. A permanent error
 * discards the upload, and `Sweeper` deletes abandoned ones.
 */
export class FileStore {
  readonly #parts: FileStoreParts;
  /** Limits concurrent reads, because each holds 1 MiB or the whole catalog in memory. */
  readonly #readLimit = new Lanes(8);
  /** Limits concurrent `finish` calls, because each reads and hashes a whole file. */
  readonly #finishLimit = new Lanes(4);

  constructor(parts: FileStoreParts) {
    this.#parts = parts;
  }

  async list(input: unknown): Promise<readonly FileInfo[]> {
    const { prefix = '' } = read(inputs.list, input ?? {});
    const { files } = await this.#readLimit.run(findTenant(prefix), () => this.#parts.catalog.list());
    const matching = files.filter(({ name }) => name.startsWith(prefix));
    return matching.map(toInfo).toSorted((left, right) => (left.name < right.name ? -1 : 1));
  }

  async info(input: unknown): Promise<FileInfo> {
    return toInfo(await this.#requireFile(read(inputs.name, input).name));
  }

  async read(input: unknown): Promise<Uint8Array> {
    const { name, sha256, offset = 0, length = callBytesMax } = read(inputs.read, input);
    return this.#readLimit.run(findTenant(name), () =>
      this.#withFile(name, sha256, async ({ size, content }) => {
        if (offset > size) throw optionError('offset', `give at most the size of the file, ${size}`, offset);
        const end = Math.min(size, offset + length);
        const first = Math.floor(offset / partBytes);
        const parts = end === offset ? [] : await this.#streamOf(content).readParts(first, Math.ceil(end / partBytes));
        const bytes = new ByteWriter(end - offset);
        for (const [at, part] of parts.entries()) {
          const start = (first + at) * partBytes;
          bytes.bytes(part.subarray(Math.max(0, offset - start), end - start));
        }
        return bytes.view();
      }),
    );
  }

  async sign(input: unknown): Promise<SignedFile> {
    const { name, expiresInMs } = read(inputs.sign, input);
    const { rpc, clock, secrets } = this.#parts;
    return this.#withFile(name, undefined, async (file) => {
      const { seal } = await this.#streamOf(file.content).readEnd();
      if (seal === undefined) throw new ClusterError('damaged', `the end of file ${name} is lost: put it again`);
      const expiresMs = 1000 * Math.ceil((clock.wallMs() + expiresInMs) / 1000);
      const ticket = createSignedToken(secrets, file.content, seal.key, expiresMs);
      const url = findFileUrl(rpc, ticket, name);
      return { ...toInfo(file), ticket, ...(url !== undefined && { url }), expiresMs };
    });
  }

  async remove(input: unknown): Promise<boolean> {
    const { name } = read(inputs.name, input);
    return untilCommitted(name, async () => {
      const file = await this.#parts.catalog.findFile(name);
      // `undefined` makes `untilCommitted` retry: the file has changed since it was read.
      return file !== undefined && ((await this.#parts.sweeper.discard(file)) || undefined);
    });
  }

  async begin(input: unknown): Promise<OpenUpload> {
    const { name, size, sha256, resume = false } = read(inputs.begin, input);
    if (resume && sha256 === undefined) throw optionError('sha256', 'give it with resume', sha256);
    const { catalog, sweeper, reserve, streams, clock } = this.#parts;
    const keepMs = resume ? idleResumableMs : idleUploadMs;
    const request = { name, sha256, keepMs, size: size ?? 0, hasSize: size !== undefined, touchedMs: clock.wallMs() };
    sweeper.requestSweep();
    const upload = await catalog.open(
      request,
      (other) => resume && other.keepMs === keepMs && other.name === name && other.sha256 === sha256,
    );
    const stream = this.#streamOf(upload.content);
    const create = async (): Promise<OpenUpload> => {
      // Where data has one replica, a file gets a second one if there is a node for it. A lone node must suffice, so
      // that stream is not strict. Only this upload writes to it.
      await stream.create(streams.parts.defaultReplicationFactor?.() === undefined ? { copies: 2, strict: false } : {});
      const { size: offset } = await stream.readEnd();
      await reserve.check(Math.max(0, (size ?? 0) - offset), stream);
      return { upload: upload.content, offset };
    };
    // Discard a non-resumable upload on any error, because nobody can continue it without its id.
    return this.#discardOnError(upload, create, (error) => resume && isRetryable(error));
  }

  async write(input: unknown): Promise<{ readonly offset: number }> {
    const { offset, bytes, ...uploadRef } = read(inputs.write, input);
    if (bytes.length > callBytesMax) throw optionError('bytes', `give at most ${callBytesMax}`, bytes.length);
    const upload = await this.#touch(uploadRef);
    // An empty write is only a heartbeat.
    if (bytes.length === 0) return { offset };
    if (offset % partBytes !== 0) throw optionError('offset', `give a multiple of ${partBytes}`, offset);
    const [stream, first, end] = [this.#streamOf(upload.content), offset / partBytes, offset + bytes.length];
    const storedParts = await this.#discardOnError(upload, () => stream.countRecords());
    if (first > storedParts) {
      throw new ClusterError(
        'conflict',
        `the upload of ${uploadRef.name} continues at offset ${storedParts * partBytes}`,
      );
    }
    await this.#discardOnError(upload, async () => {
      if (end > upload.size && upload.hasSize === true) throw wrongContent(`it has more than ${upload.size} bytes`);
      if (end > upload.size) await this.#parts.catalog.grow(upload, end);
      await this.#parts.reserve.append(stream, first, bytesToParts(bytes));
    });
    return { offset: end };
  }

  async finish(input: unknown): Promise<FileInfo> {
    const sent = read(inputs.finish, input);
    const { clock, logger } = this.#parts;
    const touch = (): Promise<unknown> =>
      this.#touch(sent).catch((error: unknown) => logger.debug('an upload could not be kept alive', { error }));
    const stopTouching = every(clock, touchMs, () => void touch());
    try {
      return await this.#finishLimit.run(findTenant(sent.name), () => this.#complete(sent));
    } finally {
      stopTouching();
    }
  }

  async abort(input: unknown): Promise<void> {
    await this.#discard(read(inputs.abort, input));
  }

  #complete(sent: UploadEnd): Promise<FileInfo> {
    const { catalog, sweeper, clock } = this.#parts;
    let sha256: string | undefined;
    return untilCommitted(sent.name, async () => {
      // Read in this order, so that a retried call finds either the upload or its file.
      const upload = await this.#findUpload(sent);
      const old = await catalog.findFile(sent.name);
      if (old?.upload === sent.upload) return toInfo(old);
      if (upload === undefined) throw noUploadError(sent.name);
      sha256 ??= await this.#discardOnError(upload, () => this.#seal(upload, sent));
      // Keep the old content if the same bytes are put again, so that its signed URLs stay valid.
      const { content } = old?.sha256 === sha256 && (await this.#isIntact(old)) ? old : upload;
      const file = { name: sent.name, size: sent.size, sha256, storedMs: clock.wallMs() };
      // Read the upload again, because heartbeats have changed its revision meanwhile.
      const currentUpload = await this.#findUpload(sent);
      const garbageContents =
        currentUpload && (await catalog.complete(currentUpload, { ...file, content, upload: sent.upload }, old));
      for (const garbage of garbageContents ?? []) await sweeper.discard(garbage);
      return garbageContents && file;
    });
  }

  /** Verifies the stored bytes and appends the seal. Resolves with their SHA-256. */
  async #seal(upload: PendingContent, sent: UploadEnd): Promise<string> {
    const stream = this.#streamOf(upload.content);
    const { parts, size, sha256, seal } = await stream.measure();
    for (const expected of [sent.size, ...(upload.hasSize === true ? [upload.size] : [])]) {
      if (size !== expected) throw wrongContent(`it has ${size} bytes, not ${expected}`);
    }
    for (const expected of [sent.sha256, upload.sha256]) {
      if (sha256 !== (expected ?? sha256)) throw wrongContent(`its SHA-256 is ${sha256}, not ${expected}`);
    }
    const key = this.#parts.secrets.randomBytes(32);
    const owner = withoutUndefined({ tenant: findTenant(upload.name) });
    await stream.append(parts, [seal ?? { name: toBaseName(upload.name), size, sha256, key, ...owner }]);
    // A concurrent write of the same uploader may have taken the index of the seal.
    if ((await stream.readEnd()).seal?.sha256 !== sha256) throw wrongContent('it got bytes while it was finished');
    return sha256;
  }

  async #isIntact({ name, content, sha256 }: StoredFile): Promise<boolean> {
    try {
      const found = await this.#streamOf(content).measure();
      return found.sha256 === sha256 && found.seal !== undefined;
    } catch (error) {
      this.#parts.logger.info('a file that cannot be read is replaced by the same bytes', { file: name, error });
      return false;
    }
  }

  async #findUpload({ name, upload }: NamedUpload): Promise<PendingContent | undefined> {
    const found = await this.#parts.catalog.findPending(upload);
    // An entry with a `keepMs` of 0 is garbage, not an upload.
    return found?.name === name && found.keepMs > 0 ? found : undefined;
  }

  /** Returns an upload, and records its activity at most once per `touchMs`. */
  async #touch(named: NamedUpload): Promise<PendingContent> {
    const upload = await this.#findUpload(named);
    if (upload === undefined) throw noUploadError(named.name);
    const wallMs = this.#parts.clock.wallMs();
    if (Math.abs(wallMs - (upload.touchedMs ?? 0)) >= touchMs) await this.#parts.catalog.touch(upload, wallMs);
    return upload;
  }

  #discard(named: NamedUpload): Promise<boolean> {
    return untilCommitted(named.name, async () => {
      const upload = await this.#findUpload(named);
      return upload !== undefined && ((await this.#parts.sweeper.discard(upload)) || undefined);
    });
  }

  /** Runs `work`, and discards the upload if it fails with an error for which `canContinue` is false. */
  async #discardOnError<Result>(
    { name, content }: PendingContent,
    work: () => Promise<Result>,
    canContinue = isRetryable,
  ): Promise<Result> {
    try {
      return await work();
    } catch (cause) {
      if (canContinue(cause) || readField(cause, 'code') === 'stopped') throw cause;
      await this.#discard({ name, upload: content }).catch((error: unknown) =>
        this.#parts.logger.debug('a failed upload stays until it is idle', { file: name, error }),
      );
      const { code, details } = ClusterError.from(cause, 'internal');
      throw new ClusterError(code, `file ${name} was not stored: ${withoutCode(errorText(cause))}`, { cause, details });
    }
  }

  async #requireFile(name: string): Promise<StoredFile> {
    const file = await this.#parts.catalog.findFile(name);
    if (file === undefined) throw new ClusterError('not-found', `there is no file ${name}`);
    return file;
  }

  /**
   * Runs `use` with a file. If the file's stream is missing, the file was either just replaced, which is retried, or
   * all its replicas are down.
   */
  #withFile<Result>(
    name: string,
    sha256: string | undefined,
    use: (file: StoredFile) => Promise<Result>,
  ): Promise<Result> {
    return untilCommitted(name, async () => {
      const file = await this.#requireFile(name);
      if (file.sha256 !== (sha256 ?? file.sha256)) {
        throw new ClusterError('conflict', `file ${name} has another content now: read it from its beginning`);
      }
      try {
        return await use(file);
      } catch (cause) {
        if (readField(cause, 'code') !== 'not-found') throw cause;
        if ((await this.#requireFile(name)).content !== file.content) return undefined;
        const text = `no node has the bytes of file ${name}: start the nodes that had them, or put it again`;
        throw new ClusterError('unavailable', text, { cause });
      }
    });
  }

  #streamOf(content: string): ContentStream {
    return new ContentStream(this.#parts.streams, contentStreamPrefix + content);
  }
}

function toInfo({ name, size, sha256, storedMs }: FileInfo): FileInfo {
  return { name, size, sha256, storedMs };
}

function bytesToParts(bytes: Uint8Array): readonly Uint8Array[] {
  const length = Math.ceil(bytes.length / partBytes);
  return Array.from({ length }, (_, at) => bytes.subarray(at * partBytes, (at + 1) * partBytes));
}

function wrongContent(why: string): ClusterError {
  return new ClusterError('invalid-value', why);
}
