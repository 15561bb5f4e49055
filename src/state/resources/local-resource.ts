import { withYaml } from '../../config/yaml.js';
import { after, type Clock, type MonotonicMs } from '../../base/clock.js';
import { errorText, readField, withoutCode } from '../../base/errors.js';
import type { Logger } from '../../base/logger.js';
import { type Backoff, retryDelayMs } from '../../base/time/backoff.js';
import { finishWithPauses } from '../../base/time/slices.js';
import { createYield } from '../../base/time/turns.js';
import { endsInTime } from '../../base/time/waiting.js';
import type { ResourceKind, RunningResource } from '../../host/resource-kind.js';
import type { ResourceState } from './api.js';
import { openInSlices } from './api/open-document.js';
import { sourceOf, type StoredResource } from './stored-resource.js';

/** What a resource needs from its runner. */
export interface LocalDeps {
  readonly clock: Clock;
  readonly logger: Logger;
  /** The ids of resources that nobody has deleted, but which a new registry lacks. They stop as for a new version, so they keep their data. */
  readonly forgotten: ReadonlySet<string>;
  /** A call of the kind has ended after its deadline. */
  readonly onLate: () => void;
}

/** The time that a kind has for a call. After it, the other resources go on. */
export const kindCallMs = 10_000;
const backoff: Backoff = { backoffMs: 50, backoffMaxMs: 30_000 };
/** A start that waits for something counts as failed after this number of tries, which take three seconds. */
const waitingTriesMax = 6;

/** One resource on this node: what should run, what runs, and why they differ. */
export class LocalResource {
  readonly #deps: LocalDeps;
  #wanted: StoredResource;
  #kind: ResourceKind | undefined;
  #running: RunningResource | undefined;
  #runningKind: ResourceKind | undefined;
  #state: ResourceState;
  /** What reading the running version has warned of. */
  readonly #warnings = new Set<string>();
  #tries = 0;
  #dueAt: MonotonicMs | undefined;
  /** The call of the kind that has not ended. */
  #call: Promise<void> | undefined;

  constructor(deps: LocalDeps, wanted: StoredResource) {
    this.#deps = deps;
    this.#wanted = wanted;
    this.#state = { id: wanted.id, state: 'unused' };
  }

  get state(): ResourceState {
    return this.#state;
  }

  /** What people are told. `state` alone decides whether other resources may start. */
  get shownState(): ResourceState {
    if (this.#state.state !== 'ready') return this.#state;
    const [trouble, note] = [this.#running?.trouble?.(), this.#note()];
    if (trouble !== undefined) return { id: this.#state.id, state: 'failed', reason: trouble, running: true };
    return note === undefined ? this.#state : { ...this.#state, reason: note };
  }

  get needs(): readonly string[] {
    return this.#wanted.needs;
  }

  get kind(): ResourceKind | undefined {
    return this.#kind;
  }

  /** When `apply` should be called; `undefined` if there is nothing to do. */
  get dueAt(): MonotonicMs | undefined {
    return this.#call === undefined ? this.#dueAt : undefined;
  }

  /** Nothing runs, and nothing is starting or stopping. */
  get isIdle(): boolean {
    return this.#running === undefined && this.#call === undefined;
  }

  /** Sets what should run. Without a kind, nothing should. */
  want(kind: ResourceKind | undefined, wanted: StoredResource = this.#wanted): void {
    const isSame = kind === this.#kind && wanted.digest === this.#wanted.digest && wanted.phase === this.#wanted.phase;
    this.#wanted = wanted;
    if (isSame) return;
    this.#kind = kind;
    this.#warnings.clear();
    this.#tries = 0;
    this.#dueAt = this.#deps.clock.now();
    this.report(kind === undefined ? 'unused' : 'starting');
  }

  report(state: ResourceState['state'], reason?: string): void {
    const { id } = this.#wanted;
    if (state === 'failed' && (this.#state.state !== state || this.#state.reason !== reason)) {
      this.#deps.logger.error('a resource failed on this node', { resource: id, reason });
    }
    this.#state = reason === undefined ? { id, state } : { id, state, reason };
  }

  /** Starts, updates or stops it. Never rejects. */
  async apply(): Promise<void> {
    this.#dueAt = undefined;
    const call = this.#try().finally(() => {
      this.#call = undefined;
    });
    this.#call = call;
    if (await endsInTime(this.#deps.clock, kindCallMs, call)) return;
    this.report('failed', `its kind has not answered for ${kindCallMs} ms`);
    void call.then(this.#deps.onLate);
  }

  /** For the stop of the node. A start that ends later is stopped then. */
  async stop(): Promise<void> {
    const stopped = Promise.resolve(this.#call).then(() => this.#stopRunning('node-stops'));
    await endsInTime(this.#deps.clock, kindCallMs, stopped);
  }

  async #try(): Promise<void> {
    const kind = this.#kind;
    const reason = this.#deps.forgotten.has(this.#wanted.id) ? 'replaced' : 'removed';
    try {
      await (kind === undefined ? this.#stopRunning(reason) : this.#start(kind));
      // `want` sets a time if another version came during the call.
      if (this.#dueAt === undefined) this.report(kind === undefined ? 'unused' : 'ready', this.#note());
    } catch (error) {
      if (this.#dueAt !== undefined) return;
      const isWaiting = readField(error, 'code') === 'unavailable' && this.#tries < waitingTriesMax;
      this.report(isWaiting ? 'starting' : 'failed', withoutCode(errorText(error)));
      this.#dueAt = after(this.#deps.clock.now(), retryDelayMs(backoff, this.#tries));
      this.#tries += 1;
    }
  }

  #note(): string | undefined {
    return [this.#running?.note?.() ?? [], ...this.#warnings].flat().join('; ') || undefined;
  }

  #warn(reason: string): void {
    if (this.#warnings.has(reason)) return;
    this.#warnings.add(reason);
    this.#deps.logger.warn('a resource has a doubtful text', { resource: this.#wanted.id, reason });
  }

  async #start(kind: ResourceKind): Promise<void> {
    const [{ clock }, wanted] = [this.#deps, this.#wanted];
    const document = await withYaml(clock, sourceOf(wanted), async () => {
      const pause = createYield(clock);
      const opened = await finishWithPauses(
        openInSlices(wanted, (reason) => this.#warn(reason)),
        pause,
      );
      await pause();
      await kind.check(opened);
      await pause();
      return opened;
    });
    if (this.#running?.update !== undefined && this.#runningKind === kind) {
      await this.#running.update(document);
      return;
    }
    await this.#stopRunning('replaced');
    this.#running = await kind.start(document);
    this.#runningKind = kind;
  }

  async #stopRunning(reason: Parameters<RunningResource['stop']>[0]): Promise<void> {
    const running = this.#running;
    this.#running = undefined;
    try {
      await running?.stop(reason);
    } catch (error) {
      this.#deps.logger.error('a resource stopped with an error', { resource: this.#wanted.id, error });
    }
  }
}
