import { readField } from '../../../../base/errors.ts';
import type { Random } from '../../../../base/random.ts';
import { retryDelayMs } from '../../../../base/time/backoff.ts';
import type { FirmwareOrder } from '../../api/firmware-order.ts';
import type { DevicePlan, RunningHash } from './device-plan.ts';

/** The data of the event `firmware`. */
export type UpdateProgress =
  | { readonly id: string; readonly state: 'downloading' | 'installing'; readonly percent?: number }
  | { readonly id: string; readonly state: 'failed'; readonly error: string };

/** Actions that the device performs for an update. */
export interface UpdateEffects {
  progress(progress: UpdateProgress): void;
  /** Requests a chunk over MQTT. Returns false if the device is not online. */
  requestChunk(part: { readonly ticket: string; readonly offset: number; readonly length: number }): boolean;
  /**
   * Starts an HTTP download, replacing the previous one. The driver then calls `receive`, and `interrupt` if the
   * download ends early.
   */
  fetch(url: string, offset: number): void;
  endFetch(): void;
  installed(nowMs: number): void;
}

/** Number of consecutive download failures without progress at which the update fails. */
const attemptsMax = 8;
const backoff = { backoffMs: 1000, backoffMaxMs: 30_000 };
const chunkTimeoutMs = 15_000;
const percentStep = 25;

/** Parses the input of the `firmware` command. Returns `undefined` if it is not a valid order. */
export function findOrder(input: unknown): FirmwareOrder | undefined {
  const [id, title, version, size, sha256, url, ticket] = orderFields.map((name) => readField(input, name));
  if (typeof id !== 'string' || typeof version !== 'string' || typeof sha256 !== 'string') return undefined;
  if (typeof size !== 'number' || !Number.isSafeInteger(size) || size < 0) return undefined;
  const strings = { title: typeof title === 'string' ? title : '', ticket: typeof ticket === 'string' ? ticket : '' };
  return { id, version, size, sha256, ...strings, ...(typeof url === 'string' && { url }) };
}

const orderFields = ['id', 'title', 'version', 'size', 'sha256', 'url', 'ticket'];

/**
 * One firmware update of a simulated device: it downloads the file, verifies its hash and installs it. The order is the
 * command that starts the update. It names the version, size and hash, and has a URL for HTTP or a signed `ticket` with
 * which chunks are requested over MQTT. `DeviceMachine` calls `tick` at `nextMs`.
 */
export class DeviceUpdate {
  /** The order. It is mutable, because a repeated order may carry a newer URL and `ticket`. */
  order: FirmwareOrder;
  /** When the current backoff, chunk timeout or installation ends. `Infinity` if no timer is needed. */
  nextMs = Infinity;
  readonly #plan: DevicePlan;
  readonly #random: Random;
  readonly #isFailing: boolean;
  readonly #effects: UpdateEffects;
  #state: 'downloading' | 'pausing' | 'installing' | 'ended' = 'downloading';
  /** The hash of the bytes received so far. Undefined when no download is in progress. */
  #hash: RunningHash | undefined;
  #receivedBytes = 0;
  #reportedPercent = 0;
  #failures = 0;

  constructor(
    order: FirmwareOrder,
    device: { readonly plan: DevicePlan; readonly random: Random; readonly isFailing: boolean },
    effects: UpdateEffects,
  ) {
    this.order = order;
    this.#plan = device.plan;
    this.#random = device.random;
    this.#isFailing = device.isFailing;
    this.#effects = effects;
  }

  get isEnded(): boolean {
    return this.#state === 'ended';
  }

  start(nowMs: number): void {
    this.#effects.progress({ id: this.order.id, state: 'downloading', percent: 0 });
    if (this.#plan.download === 'skip') return this.#install(nowMs);
    this.#hash = this.#plan.createHash();
    return this.order.size === 0 ? this.#verifyHash(nowMs) : this.#request(nowMs);
  }

  /** Handles downloaded bytes. Bytes that were already received are skipped. */
  receive(nowMs: number, offset: number, bytes: Uint8Array): void {
    const { id, size } = this.order;
    const end = offset + bytes.length;
    if (this.#hash === undefined || offset > this.#receivedBytes || end <= this.#receivedBytes) return;
    if (end > size) return this.#fail(`the file has more than ${size} bytes`);
    this.#hash.update(bytes.subarray(this.#receivedBytes - offset));
    this.#receivedBytes = end;
    this.#failures = 0;
    if (end === size) return this.#verifyHash(nowMs);
    const percent = Math.floor((100 * end) / size / percentStep) * percentStep;
    if (percent > this.#reportedPercent) this.#effects.progress({ id, state: 'downloading', percent });
    this.#reportedPercent = percent;
    return this.#url === undefined ? this.#request(nowMs) : undefined;
  }

  /** Handles a failed download. It resumes at the same offset after a backoff. */
  interrupt(nowMs: number, why: string): void {
    if (this.#state !== 'downloading') return;
    this.#failures += 1;
    if (this.#failures >= attemptsMax) {
      this.#fail(`the download failed: ${why}`);
      return;
    }
    this.#state = 'pausing';
    this.nextMs = nowMs + retryDelayMs(backoff, this.#failures - 1, this.#random);
  }

  /**
   * Called after a reconnect. Requests the current chunk again, because it may have been lost with the old connection.
   */
  resume(nowMs: number): void {
    if (this.#state === 'downloading' && this.#url === undefined) this.#request(nowMs);
  }

  tick(nowMs: number): void {
    if (nowMs < this.nextMs) return;
    if (this.#state === 'pausing') return this.#request(nowMs);
    if (this.#state === 'downloading') return this.interrupt(nowMs, `no part within ${chunkTimeoutMs / 1000} s`);
    // What remains is the end of the installation.
    if (this.#isFailing) return this.#fail('simulated failure');
    this.end();
    return this.#effects.installed(nowMs);
  }

  end(): void {
    this.#state = 'ended';
    this.nextMs = Infinity;
    this.#hash = undefined;
    this.#effects.endFetch();
  }

  /** The URL for an HTTP download, or `undefined` if the file is fetched over MQTT. */
  get #url(): string | undefined {
    return this.#plan.download === 'auto' ? this.order.url : undefined;
  }

  #request(nowMs: number): void {
    const { ticket, size } = this.order;
    const [url, offset] = [this.#url, this.#receivedBytes];
    this.#state = 'downloading';
    this.nextMs = Infinity;
    if (url !== undefined) this.#effects.fetch(url, offset);
    else if (this.#effects.requestChunk({ ticket, offset, length: Math.min(this.#plan.partBytes, size - offset) })) {
      this.nextMs = nowMs + chunkTimeoutMs;
    }
  }

  #verifyHash(nowMs: number): void {
    const actualHash = this.#hash?.digest('hex');
    this.#hash = undefined;
    if (actualHash === this.order.sha256.toLowerCase()) this.#install(nowMs);
    else this.#fail('the file has another SHA-256 than the order');
  }

  #install(nowMs: number): void {
    this.#state = 'installing';
    this.nextMs = nowMs + this.#plan.installMs;
    this.#effects.progress({ id: this.order.id, state: 'installing' });
  }

  #fail(error: string): void {
    this.end();
    this.#effects.progress({ id: this.order.id, state: 'failed', error });
  }
}
