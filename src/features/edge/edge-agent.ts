/**
 * An edge is a node or cluster at a remote site. It records streams locally, also while it is offline. Its hub, the
 * central cluster, collects some of these streams, which means that it copies their records into streams of its own.
 *
 * A transfer (`Upstream`) sends one local stream to one stream of the hub. Its position is the first record that the
 * hub does not have yet. It places a hold on the records from there on, which keeps retention from deleting them.
 */
import { after, type CancelTimer, type Clock } from '../../base/clock.ts';
import type { Unlisten } from '../../base/listeners.ts';
import type { Random } from '../../base/random.ts';
import { type Backoff, retryDelayMs } from '../../base/time/backoff.ts';
import type { EdgeStreams, StoredPlan } from './edge-streams.ts';
import type { HubConnection, OfferedStream, CollectedStream } from './hub-connection.ts';
import type { Compressor } from '../../io/codec/compressor.ts';
import type { Metrics } from '../../io/metrics/api.ts';
import type { UpstreamInfo } from '../../state/streams/api.ts';
import { EdgeMetrics } from './edge-metrics.ts';
import { Stoppage, type StoppageParts } from './stoppage.ts';
import { describeLag, Upstream } from './upstream.ts';

export interface EdgeAgentParts extends StoppageParts {
  /** Connects to the first hub node that responds. */
  readonly dial: () => Promise<HubConnection>;
  readonly streams: EdgeStreams;
  /** Persists the hub's plan and the position of each transfer across restarts. */
  readonly storedPlan: StoredPlan;
  readonly clock: Clock;
  readonly random: Random;
  readonly metrics: Metrics;
  readonly compressor: Compressor;
}

/** Backoff between attempts to reach the hub. */
const redialBackoff: Backoff = { backoffMs: 500, backoffMaxMs: 10_000 };
/**
 * Target for the duration of a failed dial attempt plus the backoff after it. The backoff is shortened to stay within
 * it. An attempt takes 5 s for each unresponsive address, so with three or more of them there is no backoff at all.
 */
const dialRoundMsMax = 15_000;
/**
 * Backoff after losing a connection that worked. It starts short, because the hub node may simply have stopped, and
 * another one can accept the records immediately. It grows while connections end early, so that a fleet does not
 * overload a hub that responds and then fails.
 */
const quickRedialBackoff: Backoff = { backoffMs: 100, backoffMaxMs: redialBackoff.backoffMaxMs };
/** A connection that has worked for this long resets the backoff. */
const stableConnectionMs = 5000;
/** Interval at which positions are persisted. A lost position only costs one request to the hub. */
const saveIntervalMs = 5000;
/**
 * Time for which the hub's plan must stay unchanged on one connection before retention may delete what the hub does not
 * collect. A hub that has just started, or has lost its disk, may define its streams late.
 */
const planStableMs = 120_000;
/** Interval at which metrics are updated. */
const metricsIntervalMs = 1000;

/**
 * Keeps this edge node connected to its hub, and sends the streams that the hub collects.
 *
 * After connecting, the agent sends the hub its offer, the list of all local streams. The hub responds with its plan,
 * the list of those that it collects, and sends a new plan after each change. Each stream in the plan gets a transfer.
 * When the local streams change, the agent sends a new offer on the same connection. When the connection is lost, it
 * backs off and dials again.
 *
 * Invariants:
 * - There is at most one connection at a time.
 * - Records that the hub may still need are held against retention, also while the hub is unreachable. The plan and its
 *   positions are persisted, so this holds across restarts.
 * - A new stream is undecided: all its records are held, because the hub may want them. That hold ends when the stream
 *   gets a transfer, or when it has been missing from an unchanged plan for `planStableMs`.
 */
export class EdgeAgent {
  readonly #parts: EdgeAgentParts;
  /** Transfers by `keyOf`. They outlive connections. */
  readonly #transfers = new Map<string, Upstream>();
  #hub: HubConnection | undefined;
  /** Streams last offered on the current connection. */
  #offered: readonly OfferedStream[] | undefined;
  /**
   * The offer whose plan last stayed unchanged for `planStableMs`. Those of its streams that have no transfer need no
   * hold.
   */
  #settledStreams: readonly OfferedStream[] = [];
  /** Aborted when the local streams change, which makes the agent send a new offer. */
  #planning: AbortController | undefined;
  /** Number of dial attempts scheduled since the hub last responded. */
  #dialAttempts = 0;
  /** Number of working connections that were lost since the last one that lasted `stableConnectionMs`. */
  #shortConnectionCount = 0;
  /** Time of the hub's first response on this connection. */
  #workingSinceMs: number | undefined;
  #isStopped = false;
  /** Whether the last save failed, so that only the first failure is logged. */
  #isSaveFailing = false;
  #cancelDial: CancelTimer = () => undefined;
  #cancelSave: CancelTimer = () => undefined;
  #cancelMetrics: CancelTimer = () => undefined;
  #cancelRelease: CancelTimer = () => undefined;
  readonly #metrics: EdgeMetrics;
  /** Reports an error of the connection that only an operator can fix. */
  readonly #connectionWarning: Stoppage;
  /** Wall-clock time since which the hub has been unreachable, or `undefined` while it responds. */
  #unreachableSinceMs: number | undefined;
  #unlisten: Unlisten = () => undefined;

  constructor(parts: EdgeAgentParts) {
    this.#parts = parts;
    this.#metrics = new EdgeMetrics(parts.metrics);
    this.#connectionWarning = new Stoppage('connection of this edge with its hub', parts);
    this.#unreachableSinceMs = parts.clock.wallMs();
  }

  /** Returns the lag of a stream, for each stream of the hub that collects it. */
  async infoOf(stream: string): Promise<readonly UpstreamInfo[]> {
    const infos = await this.#lagsOf(stream);
    const stopped = this.#connectionWarning.reason;
    return stopped === undefined ? infos : infos.map((info) => Object.assign({ stopped }, info));
  }

  async #lagsOf(stream: string): Promise<readonly UpstreamInfo[]> {
    const { streams, clock } = this.#parts;
    const upstreams = [...this.#transfers.values()].filter(({ wanted: request }) => request.stream === stream);
    if (upstreams.length > 0) return Promise.all(upstreams.map((upstream) => upstream.info()));
    // The stream has no transfer. If the hub has not yet decided whether it collects it, all its records count as
    // waiting.
    const undecidedStream = streams.undecided().includes(stream) ? streams.find(stream) : undefined;
    if (undecidedStream === undefined) return [];
    const unknownSinceMs = this.#unreachableSinceMs ?? clock.wallMs();
    return [
      await describeLag(undecidedStream, clock, { target: undefined, position: undecidedStream.first, unknownSinceMs }),
    ];
  }

  start(): void {
    const { storedPlan: memory, streams } = this.#parts;
    // Restore the transfers before retention runs, so that no record is deleted that the hub has not stored.
    for (const { wanted: request, log, position } of memory.load()) {
      if (streams.find(request.stream)?.log === log) this.#addTransfer(request, position);
    }
    this.#unlisten = streams.listen(() => {
      this.#endTransfersOfClosedStreams();
      void this.#replanIfStreamsChanged();
    });
    this.#scheduleSave();
    this.#scheduleMetrics();
    void this.#connect();
  }

  stop(): void {
    this.#isStopped = true;
    this.#unlisten();
    this.#cancelDial();
    this.#cancelSave();
    this.#cancelMetrics();
    this.#cancelRelease();
    this.#save();
    for (const upstream of this.#transfers.values()) upstream.disconnect();
    this.#hub?.close();
  }

  /** Ends the transfers of closed streams. A reopened stream needs a new transfer, which the next plan starts. */
  #endTransfersOfClosedStreams(): void {
    for (const [key, { wanted: request }] of this.#transfers) {
      if (this.#parts.streams.find(request.stream) !== undefined) continue;
      this.#endTransfer(key);
      this.#settledStreams = this.#settledStreams.filter(({ stream }) => stream !== request.stream);
      this.#planning?.abort();
    }
  }

  /** Sends a new offer if the local streams differ from the last one. */
  async #replanIfStreamsChanged(): Promise<void> {
    const hub = this.#hub;
    if (hub === undefined || this.#offered === undefined) return;
    const offered = await this.#parts.streams.offered();
    if (hub === this.#hub && offerToString(offered) !== offerToString(this.#offered)) this.#planning?.abort();
  }

  async #connect(): Promise<void> {
    const { dial, logger, clock } = this.#parts;
    const startedMs = clock.now();
    try {
      const hub = await dial();
      if (this.#isStopped) {
        hub.close();
        return;
      }
      this.#hub = hub;
      logger.info('this edge is connected with its hub', { hub: hub.hub });
      for (let isChanged = true; isChanged;) isChanged = await this.#plan(hub);
      logger.info('this edge lost its hub and dials again', { hub: hub.hub });
    } catch (error) {
      const text = 'this edge cannot reach its hub; what it records is kept and sent later';
      if (!this.#isStopped && !this.#connectionWarning.report(error) && this.#dialAttempts === 0) {
        logger.warn(text, { error });
      }
    }
    for (const upstream of this.#transfers.values()) upstream.disconnect();
    this.#cancelRelease();
    this.#hub?.close();
    this.#hub = undefined;
    this.#unreachableSinceMs ??= clock.wallMs();
    this.#offered = undefined;
    this.#redial(clock.now() - startedMs);
  }

  /**
   * Sends the offer, and applies each plan that the hub responds with. Resolves with true if the local streams have
   * changed, so that the caller must call it again on the same connection, and with false if the connection has ended.
   */
  async #plan(hub: HubConnection): Promise<boolean> {
    this.#cancelRelease();
    this.#planning = new AbortController();
    const { signal } = this.#planning;
    const offered = await this.#parts.streams.offered();
    this.#offered = offered;
    // `offered` is asynchronous, so a stream may have been added while it ran.
    void this.#replanIfStreamsChanged();
    try {
      for await (const requested of hub.plan(offered, signal)) {
        this.#dialAttempts = 0;
        this.#workingSinceMs ??= this.#parts.clock.now();
        this.#connectionWarning.end();
        this.#unreachableSinceMs = undefined;
        this.#applyPlan(hub, requested);
        this.#scheduleRelease(offered, requested);
      }
    } catch (error) {
      if (!signal.aborted) throw error;
    }
    return signal.aborted && !this.#isStopped;
  }

  /** Schedules the release of the streams that the hub does not collect. A new plan cancels it. */
  #scheduleRelease(offered: readonly OfferedStream[], requested: readonly CollectedStream[]): void {
    const { clock, streams } = this.#parts;
    const keys = new Set(requested.map(keyOf));
    this.#cancelRelease();
    this.#cancelRelease = clock.setTimer(after(clock.now(), planStableMs), () => {
      for (const key of this.#transfers.keys()) if (!keys.has(key)) this.#endTransfer(key);
      this.#settledStreams = offered;
      streams.markDecided(offered);
      this.#save();
    });
  }

  #redial(attemptMs: number): void {
    if (this.#isStopped) return;
    const { clock, random } = this.#parts;
    const sinceMs = this.#workingSinceMs;
    this.#workingSinceMs = undefined;
    if (sinceMs !== undefined && clock.now() - sinceMs >= stableConnectionMs) this.#shortConnectionCount = 0;
    const hasWorked = sinceMs !== undefined;
    // Lower the maximum of the backoff instead of capping the result. That would remove the jitter, and all edges would
    // dial at the same time.
    const backoffMaxMs = Math.min(redialBackoff.backoffMaxMs, Math.max(0, dialRoundMsMax - attemptMs));
    const pause = hasWorked
      ? retryDelayMs(quickRedialBackoff, this.#shortConnectionCount, random)
      : retryDelayMs({ ...redialBackoff, backoffMaxMs }, this.#dialAttempts, random);
    if (hasWorked) this.#shortConnectionCount += 1;
    this.#dialAttempts += 1;
    this.#cancelDial = clock.setTimer(after(clock.now(), pause), () => void this.#connect());
  }

  /** Applies a plan of the hub: starts, resumes or disconnects the transfers. */
  #applyPlan(hub: HubConnection, requested: readonly CollectedStream[]): void {
    const keys = new Set(requested.map(keyOf));
    for (const [key, upstream] of this.#transfers) {
      if (upstream.log !== this.#parts.streams.find(upstream.wanted.stream)?.log) this.#endTransfer(key);
      else if (!keys.has(key)) upstream.disconnect();
    }
    for (const collected of requested) {
      const existing = this.#transfers.get(keyOf(collected));
      if (existing?.isConnectedTo(hub) === true) continue;
      // A new transfer holds all records, from sequence 1, until the hub has reported its position.
      (existing ?? this.#addTransfer(collected, 1))?.connect(hub, collected);
    }
    // Until the hub has decided on a stream, all its records are held against retention. Release that hold for the
    // collected streams, because their transfers now hold the records that they need.
    const names = new Set(requested.map(({ stream }) => stream));
    this.#parts.streams.markDecided((this.#offered ?? []).filter(({ stream }) => names.has(stream)));
    this.#save();
  }

  /** Ends a transfer and releases the records that it holds. */
  #endTransfer(key: string): void {
    const upstream = this.#transfers.get(key);
    upstream?.disconnect();
    upstream?.release();
    this.#transfers.delete(key);
  }

  #addTransfer(requested: CollectedStream, position: number): Upstream | undefined {
    const { streams, clock, logger, concerns, compressor } = this.#parts;
    const stream = streams.find(requested.stream);
    if (stream === undefined) return undefined;
    const metrics = this.#metrics;
    const upstream = new Upstream(requested, stream, { clock, logger, concerns, position, compressor, metrics });
    this.#transfers.set(keyOf(requested), upstream);
    return upstream;
  }

  #scheduleSave(): void {
    const { clock } = this.#parts;
    this.#cancelSave = clock.setTimer(after(clock.now(), saveIntervalMs), () => {
      this.#save();
      this.#scheduleSave();
    });
  }

  #scheduleMetrics(): void {
    const { clock } = this.#parts;
    this.#cancelMetrics = clock.setTimer(after(clock.now(), metricsIntervalMs), () => void this.#updateMetrics());
  }

  async #updateMetrics(): Promise<void> {
    const { clock, streams, logger } = this.#parts;
    const names = new Set([
      ...streams.undecided(),
      ...[...this.#transfers.values()].map(({ wanted: request }) => request.stream),
    ]);
    try {
      const infos: (UpstreamInfo & { readonly stream: string })[] = [];
      for (const stream of names) for (const info of await this.infoOf(stream)) infos.push({ ...info, stream });
      // 0 means reachable, so an unreachable hub counts as at least 1 ms.
      const unreachableMs =
        this.#unreachableSinceMs === undefined ? 0 : Math.max(1, clock.wallMs() - this.#unreachableSinceMs);
      this.#metrics.update(unreachableMs, infos);
    } catch (error) {
      // A stream was closed meanwhile, or the disk failed.
      logger.debug('the metrics of an edge are late', { error });
    }
    if (!this.#isStopped) this.#scheduleMetrics();
  }

  /** Persists the plan and the positions. A failed write is retried in the next period. */
  #save(): void {
    const { storedPlan: memory, logger } = this.#parts;
    const states = Array.from(this.#transfers.values(), ({ wanted, log, position }) => ({ wanted, log, position }));
    try {
      memory.save(states, this.#settledStreams);
      this.#isSaveFailing = false;
    } catch (error) {
      const text = 'an edge cannot store the progress of its hub; it keeps sending and retries';
      if (!this.#isSaveFailing) logger.warn(text, { error });
      this.#isSaveFailing = true;
    }
  }
}

function offerToString(offered: readonly OfferedStream[]): string {
  return JSON.stringify(offered);
}

function keyOf({ stream, target, topics }: CollectedStream): string {
  return JSON.stringify([stream, target, topics]);
}
