import { withYaml } from '../../config/yaml.ts';
import { after, type Clock, type MonotonicMs } from '../../base/clock.ts';
import { errorText, readField, withoutCode } from '../../base/errors.ts';
import type { Unlisten } from '../../base/listeners.ts';
import type { Logger } from '../../base/logger.ts';
import { type Backoff, retryDelayMs } from '../../base/time/backoff.ts';
import { finishWithPauses } from '../../base/time/slices.ts';
import { createYield } from '../../base/time/turns.ts';
import { endsInTime } from '../../base/time/waiting.ts';
import type { ResourceKind, RunningResource } from '../../host/resource-kind.ts';
import type { ResourceState } from './api.ts';
import { openInSlices } from './api/open-document.ts';
import { sourceOf, type StoredResource } from './stored-resource.ts';

export interface LocalDeps {
  readonly clock: Clock;
  readonly logger: Logger;
  /**
   * Ids of resources that nobody deleted, but that are missing from a new registry. They stop with the reason
   * `replaced`, so that their data is retained.
   */
  readonly missingFromNewRegistry: ReadonlySet<string>;
  /** Called when a call of the kind finishes after its timeout, or an attempt is due earlier than planned. */
  readonly requestPass: () => void;
}

/** Timeout of one call of a kind. After it, the runner continues with the other resources. */
export const kindCallMs = 10_000;
const backoff: Backoff = { backoffMs: 50, backoffMaxMs: 30_000 };
/**
 * Number of retries for which a start that fails with `unavailable` still counts as starting. They take about three
 * seconds.
 */
const unavailableRetriesMax = 6;

/**
 * Keeps one resource, such as a rule, running on this node in its desired version. It holds that version and the
 * running instance, and reports why they differ. The *kind* of the resource is the code that checks, starts, updates
 * and stops it.
 *
 * `ResourceRunner` sets the desired version with `setDesired`, and calls `apply` when `dueAt` has passed. A failed
 * attempt is retried with backoff. At most one call of the kind is in progress at a time.
 */
export class LocalResource {
  readonly #deps: LocalDeps;
  #desired: StoredResource;
  /** The kind that should run the resource, or `undefined` if it should not run. */
  #kind: ResourceKind | undefined;
  #running: RunningResource | undefined;
  #runningKind: ResourceKind | undefined;
  #state: ResourceState;
  /** Warnings from parsing the current version. */
  readonly #warnings = new Set<string>();
  /** Number of failed attempts since the desired version changed. */
  #tries = 0;
  #dueAt: MonotonicMs | undefined;
  /** The call of the kind that is in progress. */
  #call: Promise<void> | undefined;
  /** Ends `ResourceKind.listenForRetry`, which lasts from an attempt until it succeeds or the next one begins. */
  #unlisten: Unlisten | undefined;
  /** True if the kind has asked for a retry since the last attempt began. */
  #isRetryRequested = false;

  constructor(deps: LocalDeps, desired: StoredResource) {
    this.#deps = deps;
    this.#desired = desired;
    this.#state = { id: desired.id, state: 'unused' };
  }

  get state(): ResourceState {
    return this.#state;
  }

  /**
   * The state shown to users, which includes runtime problems and notes. Only `state` decides whether dependent
   * resources may start.
   */
  get shownState(): ResourceState {
    if (this.#state.state !== 'ready') return this.#state;
    // `trouble` reports an external problem of a running resource, such as an unreachable server.
    const [problem, note] = [this.#running?.trouble?.(), this.#note()];
    if (problem !== undefined) return { id: this.#state.id, state: 'failed', reason: problem, running: true };
    return note === undefined ? this.#state : { ...this.#state, reason: note };
  }

  get needs(): readonly string[] {
    return this.#desired.needs;
  }

  get kind(): ResourceKind | undefined {
    return this.#kind;
  }

  /** When `apply` should be called, or `undefined` if there is nothing to do or a call is in progress. */
  get dueAt(): MonotonicMs | undefined {
    return this.#call === undefined ? this.#dueAt : undefined;
  }

  /** Whether nothing is running, starting or stopping. */
  get isIdle(): boolean {
    return this.#running === undefined && this.#call === undefined;
  }

  /** Sets the desired version and its kind. If `kind` is undefined, the resource should not run. */
  setDesired(kind: ResourceKind | undefined, desired: StoredResource = this.#desired): void {
    // `digest` is a hash of the document's contents. `phase` is the lifecycle state of a tenant, such as `removing`.
    const isSame =
      kind === this.#kind && desired.digest === this.#desired.digest && desired.phase === this.#desired.phase;
    this.#desired = desired;
    if (isSame) return;
    this.#kind = kind;
    this.#warnings.clear();
    this.#markDue();
  }

  report(state: ResourceState['state'], reason?: string): void {
    const { id } = this.#desired;
    if (state === 'failed' && (this.#state.state !== state || this.#state.reason !== reason)) {
      this.#deps.logger.error('a resource failed on this node', { resource: id, reason });
    }
    this.#state = reason === undefined ? { id, state } : { id, state, reason };
  }

  /** Starts, updates or stops the resource to match the desired version. Never rejects. */
  async apply(): Promise<void> {
    this.#dueAt = undefined;
    const call = this.#reconcile().finally(() => {
      this.#call = undefined;
    });
    this.#call = call;
    if (await endsInTime(this.#deps.clock, kindCallMs, call)) return;
    this.report('failed', `its kind has not answered for ${kindCallMs} ms`);
    void call.then(this.#deps.requestPass);
  }

  /**
   * Stops the resource because the node is stopping. If a start is in progress, the resource is stopped when it
   * finishes.
   */
  async stop(): Promise<void> {
    const stopped = Promise.resolve(this.#call).then(() => this.#stopRunning('node-stops'));
    await endsInTime(this.#deps.clock, kindCallMs, stopped);
    this.#stopListening();
  }

  async #reconcile(): Promise<void> {
    const kind = this.#kind;
    const reason = this.#deps.missingFromNewRegistry.has(this.#desired.id) ? 'replaced' : 'removed';
    this.#stopListening();
    try {
      await (kind === undefined ? this.#stopRunning(reason) : this.#start(kind));
      this.#stopListening();
      // If `#dueAt` is set, `setDesired` was called with a newer version in the meantime.
      if (this.#dueAt === undefined) this.report(kind === undefined ? 'unused' : 'ready', this.#note());
    } catch (error) {
      if (this.#dueAt !== undefined) return;
      const isWaiting = readField(error, 'code') === 'unavailable' && this.#tries < unavailableRetriesMax;
      this.report(isWaiting ? 'starting' : 'failed', withoutCode(errorText(error)));
      this.#dueAt = after(this.#deps.clock.now(), retryDelayMs(backoff, this.#isRetryRequested ? 0 : this.#tries));
      this.#tries += 1;
    }
  }

  #markDue(): void {
    this.#tries = 0;
    this.#dueAt = this.#deps.clock.now();
    this.report(this.#kind === undefined ? 'unused' : 'starting');
  }

  #retrySoon(): void {
    if (this.#isRetryRequested) return;
    this.#isRetryRequested = true;
    // An attempt in progress may have missed the change. It schedules the retry itself if it fails.
    if (this.#dueAt === undefined) return;
    const soon = after(this.#deps.clock.now(), backoff.backoffMs);
    if (soon < this.#dueAt) this.#dueAt = soon;
    this.#deps.requestPass();
  }

  #stopListening(): void {
    this.#unlisten?.();
    this.#unlisten = undefined;
    this.#isRetryRequested = false;
  }

  #note(): string | undefined {
    return [this.#running?.note?.() ?? [], ...this.#warnings].flat().join('; ') || undefined;
  }

  #warn(reason: string): void {
    if (this.#warnings.has(reason)) return;
    this.#warnings.add(reason);
    this.#deps.logger.warn('a resource has a doubtful text', { resource: this.#desired.id, reason });
  }

  async #start(kind: ResourceKind): Promise<void> {
    const [{ clock }, desired] = [this.#deps, this.#desired];
    const document = await withYaml(clock, sourceOf(desired), async () => {
      const pause = createYield(clock);
      const opened = await finishWithPauses(
        openInSlices(desired, (reason) => this.#warn(reason)),
        pause,
      );
      await pause();
      await kind.check(opened);
      await pause();
      return opened;
    });
    this.#unlisten = kind.listenForRetry?.(document.name, () => this.#retrySoon());
    if (this.#running?.update !== undefined && this.#runningKind === kind) {
      await this.#running.update(document);
      return;
    }
    await this.#stopRunning('replaced');
    this.#running = await kind.start(document);
    this.#runningKind = kind;
    this.#running.onReverted?.(() => {
      this.#markDue();
      this.#deps.requestPass();
    });
  }

  async #stopRunning(reason: Parameters<RunningResource['stop']>[0]): Promise<void> {
    const running = this.#running;
    this.#running = undefined;
    try {
      await running?.stop(reason);
    } catch (error) {
      this.#deps.logger.error('a resource stopped with an error', { resource: this.#desired.id, error });
    }
  }
}
