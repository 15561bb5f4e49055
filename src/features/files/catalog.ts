import { ClusterError, readField } from '../../base/errors.ts';
import type { Secrets } from '../../base/secrets.ts';
import { createFairSerializer } from '../../base/time/serializer.ts';
import { findTenant } from '../../base/tenant-names.ts';
import { bytesToHex } from '../../io/storage/machine/log-id.ts';
import type { Registry } from '../../state/registry/api.ts';
import type { RegistryCommit, RegistryEntry } from '../../state/registry/api/registry-backend.ts';
import { nameToPath } from '../../state/registry/api/registry-checks.ts';
import type { FileInfo } from './api.ts';
import { findQuotaError, type Occupant, type Quotas, type SeenUpload } from './machine/catalog-rules.ts';

/**
 * A complete file in the catalog. Its bytes are stored in a stream of their own. These stored bytes are called a
 * *content*, and the inherited field `content` is their id.
 */
export interface StoredFile extends FileInfo, Occupant {
  /** Id of the upload that last stored this file. */
  readonly upload: string;
  /** Registry revision of the entry, for conditional writes. */
  readonly revision: number;
}

/**
 * A content that belongs to no file. It is either an upload in progress, or garbage that waits to be deleted. The
 * inherited fields are:
 * - `size`: the bytes that it has reserved against the quotas.
 * - `keepMs`: how long an upload may be idle before it is deleted. The value 0 marks garbage.
 */
export interface PendingContent extends Occupant, SeenUpload {
  readonly sha256?: string | undefined;
  /** Whether `size` is the declared size of the whole file, rather than a reservation that can grow. */
  readonly hasSize?: boolean;
  /** Wall-clock time of the uploader's last recorded activity. */
  readonly touchedMs?: number;
}

/** A snapshot of the whole catalog. */
export interface Listing {
  /** Random prefix of all content ids, or `undefined` before the first upload. A new registry gets a different one. */
  readonly contentIdPrefix: string | undefined;
  /** Revision of the key `reservationGuardPath`, or 0 if it does not exist. */
  readonly guardRevision: number;
  readonly files: readonly StoredFile[];
  readonly pending: readonly PendingContent[];
}

/** Registry path below which all keys of the catalog are stored. */
export const catalogRoot = '/scalebus-files';
const [filesPath, pendingPath] = [`${catalogRoot}/stored`, `${catalogRoot}/pending`];
/**
 * Key that every reservation writes, on the condition that its revision is unchanged. Of two concurrent reservations
 * one therefore fails and checks the quota again, so they cannot both take the last free space. The key's value is the
 * prefix of all content ids.
 */
const reservationGuardPath = `${catalogRoot}/room`;
const triesMax = 20;

/**
 * The list of files and uploads, stored in the registry (the cluster's Raft key-value store). A content is listed from
 * before its stream is created until after the stream is deleted, so a crash leaves no unlisted stream.
 */
export class Catalog {
  readonly #registry: Registry;
  readonly #secrets: Secrets;
  readonly #quotasOf: (name: string) => Quotas;
  readonly #serialize = createFairSerializer();

  constructor(registry: Registry, secrets: Secrets, quotasOf: (name: string) => Quotas) {
    this.#registry = registry;
    this.#secrets = secrets;
    this.#quotasOf = quotasOf;
  }

  async list(): Promise<Listing> {
    const { entries } = await this.#registry.list(catalogRoot);
    const below = (start: string): RegistryEntry[] => entries.filter(({ path }) => path.startsWith(`${start}/`));
    const space = entries.find(({ path }) => path === reservationGuardPath);
    return {
      contentIdPrefix: space?.value,
      guardRevision: space?.revision ?? 0,
      files: below(filesPath).map(readFile),
      pending: below(pendingPath).map(readPending),
    };
  }

  async findFile(name: string): Promise<StoredFile | undefined> {
    const entry = await this.#registry.get(nameToPath(filesPath, name));
    return entry && readFile(entry);
  }

  async findPending(content: string): Promise<PendingContent | undefined> {
    const entry = await this.#registry.get(`${pendingPath}/${content}`);
    return entry && readPending(entry);
  }

  /**
   * Registers a new upload, or returns an existing one that matches `isSame`. Rejects with `too-large` if it exceeds a
   * quota.
   */
  open(
    request: Omit<PendingContent, 'content' | 'revision'>,
    isSame: (other: PendingContent) => boolean,
  ): Promise<PendingContent> {
    return this.#changeReservation(request.name, async (listing, idPrefix) => {
      const content = idPrefix + this.#randomHex(6);
      return listing.pending.find(isSame) ?? this.#reserve(listing, idPrefix, { ...request, content, revision: 0 });
    });
  }

  /** Grows the reservation of an upload to `size` bytes, plus 25% if the quota allows. */
  grow({ name, content }: PendingContent, size: number): Promise<PendingContent> {
    return this.#changeReservation(name, async (listing, idPrefix) => {
      const upload = listing.pending.find((one) => one.content === content && one.keepMs > 0);
      if (upload === undefined) throw noUploadError(name);
      if (upload.size >= size) return upload;
      const withHeadroom = { ...upload, size: Math.ceil(size * 1.25) };
      return this.#reserve(
        listing,
        idPrefix,
        this.#findQuotaError(listing, withHeadroom) === undefined ? withHeadroom : { ...upload, size },
      );
    });
  }

  /**
   * Records that the uploader is alive, by giving the entry a new revision. If the commit fails because the entry has
   * changed meanwhile, it already has a new revision, so that is ignored.
   */
  async touch(upload: PendingContent, touchedMs: number): Promise<void> {
    await this.#commit({ conditions: [revisionCondition(upload)], writes: [putPending({ ...upload, touchedMs })] });
  }

  /**
   * Turns an upload into a file, which replaces `old`. Resolves with a list of the contents that became garbage, or
   * with `undefined` if the upload or the file has changed meanwhile.
   */
  async complete(
    upload: PendingContent,
    file: Omit<StoredFile, 'revision'>,
    old: StoredFile | undefined,
  ): Promise<readonly PendingContent[] | undefined> {
    const path = nameToPath(filesPath, file.name);
    // If the same bytes were uploaded again, the file keeps its old content, and the upload's content becomes garbage.
    const keepsOldContent = file.content !== upload.content;
    const unused = keepsOldContent ? upload : old;
    const revision = await this.#commit({
      conditions: [revisionCondition(upload), { path, revision: old?.revision ?? 0 }],
      writes: [
        { type: 'put', path, value: JSON.stringify(file) },
        ...(keepsOldContent ? [] : [{ type: 'delete', path: revisionCondition(upload).path } as const]),
        ...(unused === undefined ? [] : [putPending(toGarbage(unused, 0))]),
      ],
    });
    if (revision === undefined) return undefined;
    return unused === undefined ? [] : [toGarbage(unused, revision)];
  }

  /**
   * Marks the content of a file or an upload for deletion. Resolves with `undefined` if its entry has changed
   * meanwhile.
   */
  async discard(entry: StoredFile | PendingContent): Promise<PendingContent | undefined> {
    // Only a pending entry has `keepMs`, and it is overwritten in place. A file has its own key, which is deleted.
    const writes = [putPending(toGarbage(entry, 0))];
    const path = nameToPath(filesPath, entry.name);
    const revision = await this.#commit(
      'keepMs' in entry
        ? { conditions: [revisionCondition(entry)], writes }
        : { conditions: [{ path, revision: entry.revision }], writes: [...writes, { type: 'delete', path }] },
    );
    return revision === undefined ? undefined : toGarbage(entry, revision);
  }

  /** Removes the entry of a discarded content after its stream has been deleted. */
  removeEntry(garbage: PendingContent): Promise<void> {
    return this.#registry.delete(revisionCondition(garbage).path);
  }

  /** Applies `change` to a fresh listing, and repeats that while concurrent changes win. */
  #changeReservation(
    name: string,
    change: (listing: Listing, idPrefix: string) => Promise<PendingContent | undefined>,
  ): Promise<PendingContent> {
    return this.#serialize(findTenant(name), () =>
      untilCommitted(name, async () => {
        const listing = await this.list();
        return change(listing, listing.contentIdPrefix ?? this.#randomHex(3));
      }),
    );
  }

  async #reserve(listing: Listing, idPrefix: string, upload: PendingContent): Promise<PendingContent | undefined> {
    const error = this.#findQuotaError(listing, upload);
    if (error !== undefined) throw error;
    const revision = await this.#commit({
      conditions: [{ path: reservationGuardPath, revision: listing.guardRevision }, revisionCondition(upload)],
      writes: [{ type: 'put', path: reservationGuardPath, value: idPrefix }, putPending(upload)],
    });
    return revision === undefined ? undefined : { ...upload, revision };
  }

  #findQuotaError({ files, pending }: Listing, upload: PendingContent): ClusterError | undefined {
    return findQuotaError([...files, ...pending], upload, this.#quotasOf(upload.name));
  }

  async #commit(commit: RegistryCommit): Promise<number | undefined> {
    const result = await this.#registry.commit(commit);
    return result.committed ? result.revision : undefined;
  }

  #randomHex(bytes: number): string {
    return bytesToHex(this.#secrets.randomBytes(bytes), 0, bytes);
  }
}

/**
 * Retries a change as long as it returns `undefined`, which means that a concurrent change won. Rejects with
 * `overloaded` after `triesMax` attempts.
 */
export async function untilCommitted<Result>(name: string, change: () => Promise<Result | undefined>): Promise<Result> {
  for (let tries = 0; tries < triesMax; tries += 1) {
    const result = await change();
    if (result !== undefined) return result;
  }
  throw new ClusterError('overloaded', `too many others change files at the same time as ${name}: try again`);
}

/** Creates the error for an upload that no longer exists. */
export function noUploadError(name: string): ClusterError {
  return new ClusterError('not-found', `this upload of ${name} has ended, or was silent for too long: begin a new one`);
}

/** Creates a garbage entry. `revision` is not stored, so callers pass 0 for an entry that is about to be written. */
function toGarbage({ name, content, size }: Occupant, revision: number): PendingContent {
  return { name, content, size, keepMs: 0, revision };
}

/** Returns the commit condition that an entry is unchanged. Revision 0 means that it must not exist yet. */
function revisionCondition({ content, revision }: PendingContent): {
  readonly path: string;
  readonly revision: number;
} {
  return { path: `${pendingPath}/${content}`, revision };
}

function putPending(pending: PendingContent): RegistryCommit['writes'][number] {
  return {
    type: 'put',
    path: revisionCondition(pending).path,
    value: JSON.stringify({ ...pending, revision: undefined }),
  };
}

function readFile(entry: RegistryEntry): StoredFile;
function readFile(entry: RegistryEntry): object {
  return readEntry(entry, { sha256: 'string', storedMs: 'number', upload: 'string' });
}

function readPending(entry: RegistryEntry): PendingContent;
function readPending(entry: RegistryEntry): object {
  return readEntry(entry, { keepMs: 'number' });
}

function readEntry(
  { path, value, revision }: RegistryEntry,
  extraFieldTypes: Readonly<Record<string, string>>,
): object {
  const text = `the key ${path} of the registry is not an entry of a file: delete it`;
  let entry: unknown;
  try {
    entry = JSON.parse(value);
  } catch (cause) {
    throw new ClusterError('damaged', text, { cause });
  }
  const types = Object.entries({ name: 'string', content: 'string', size: 'number', ...extraFieldTypes });
  if (types.some(([field, type]) => typeof readField(entry, field) !== type)) throw new ClusterError('damaged', text);
  return Object.assign({}, entry, { revision });
}
