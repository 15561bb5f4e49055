import { createHash } from 'node:crypto';
import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { after, type CancelTimer } from '../base/clock.ts';
import { errorText, readField, withoutCode } from '../base/errors.ts';
import { createSerializer } from '../base/time/serializer.ts';
import type { ResourceDocument, RunningResource } from './resource-kind.ts';
import type { HostParts } from './host-parts.ts';
import { lockDirectory } from '../io/nodejs/directory-lock.ts';

/**
 * Describes a resource, the running form of a YAML document. If `needsLock` is true for the document, only one process
 * of a machine may run it.
 */
export interface OneProcessOptions {
  /** A directory that only the competing processes use. It holds the locks. */
  readonly folder: string;
  readonly needsLock: (document: ResourceDocument) => boolean;
  readonly start: (document: ResourceDocument) => Promise<RunningResource>;
}

type Parts = Pick<HostParts, 'clock' | 'logger'>;

/**
 * Runs a resource in only one of the processes that serve a machine, for example a device listener that they cannot
 * share. The process that acquires the resource's lock runs it. The others wait, and take over when that process ends.
 * Needs no registry.
 */
export async function runInOneProcess(
  parts: Parts,
  document: ResourceDocument,
  options: OneProcessOptions,
): Promise<RunningResource> {
  const resource = new LockedResource(parts, options);
  await resource.update(document);
  return resource;
}

const retryMs = 500;
const retryAfterFailureMs = 5000;

class LockedResource implements RunningResource {
  readonly #parts: Parts;
  readonly #options: OneProcessOptions;
  #running: RunningResource | undefined;
  #unlock: (() => Promise<void>) | undefined;
  /** The document to start once the lock is acquired. Set only while another process holds the lock. */
  #pendingDocument: ResourceDocument | undefined;
  #cancelRetry: CancelTimer | undefined;
  /** Runs updates, retries and the stop one at a time. */
  readonly #serialize = createSerializer();

  constructor(parts: Parts, options: OneProcessOptions) {
    this.#parts = parts;
    this.#options = options;
  }

  update(document: ResourceDocument): Promise<void> {
    return this.#serialize(() => this.#apply(document));
  }

  stop(reason: Parameters<RunningResource['stop']>[0]): Promise<void> {
    return this.#serialize(async () => {
      this.#pendingDocument = undefined;
      this.#cancelRetry?.();
      await this.#running?.stop(reason);
      await this.#release();
    });
  }

  async #apply(document: ResourceDocument): Promise<void> {
    const { needsLock, start } = this.#options;
    const hadLock = this.#unlock !== undefined;
    if (needsLock(document) && !hadLock && !(await this.#lock(document.name))) {
      await this.#running?.stop('replaced');
      this.#running = undefined;
      this.#pendingDocument = document;
      this.#retryAfter(retryMs);
      return;
    }
    try {
      if (this.#running === undefined) this.#running = await start(document);
      else await this.#running.update?.(document);
    } catch (error) {
      if (!hadLock) await this.#release();
      throw error;
    }
    this.#pendingDocument = undefined;
    if (!needsLock(document)) await this.#release();
  }

  async #lock(name: string): Promise<boolean> {
    // Hash the name, because the path of the lock's socket must be short.
    const directory = join(this.#options.folder, createHash('sha256').update(name).digest('hex').slice(0, 8));
    await mkdir(directory, { recursive: true });
    try {
      this.#unlock = await lockDirectory(directory);
      return true;
    } catch (error) {
      if (readField(error, 'code') === 'in-use') return false;
      throw error;
    }
  }

  async #release(): Promise<void> {
    await this.#unlock?.();
    this.#unlock = undefined;
  }

  #retryAfter(delayMs: number): void {
    const { clock } = this.#parts;
    this.#cancelRetry?.();
    this.#cancelRetry = clock.setTimer(after(clock.now(), delayMs), () => void this.#serialize(() => this.#retry()));
  }

  async #retry(): Promise<void> {
    const document = this.#pendingDocument;
    if (document === undefined) return;
    try {
      await this.#apply(document);
    } catch (error) {
      const fields = { resource: document.name, reason: withoutCode(errorText(error)) };
      this.#parts.logger.error('this process could not take a resource over, and retries', fields);
      this.#retryAfter(retryAfterFailureMs);
    }
  }
}
