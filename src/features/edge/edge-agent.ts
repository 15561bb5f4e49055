import { after, type CancelTimer, type Clock } from '../../base/clock.js';
import type { Unlisten } from '../../base/listeners.js';
import type { Random } from '../../base/random.js';
import { type Backoff, retryDelayMs } from '../../base/time/backoff.js';
import type { OwnStreams, StoredPlan } from './edge-streams.js';
import type { HubConnection, OfferedStream, WantedStream } from './hub-connection.js';
import type { Compressor } from '../../io/codec/compressor.js';
import type { Metrics } from '../../io/metrics/api.js';
import type { UpstreamInfo } from '../../state/streams/api.js';
import { EdgeMetrics } from './edge-metrics.js';
import { Stoppage, type StoppageParts } from './stoppage.js';
import { describeLag, Upstream } from './upstream.js';

/** What an agent needs. */
export interface EdgeAgentParts extends StoppageParts {
  /** Connects to the first hub that answers. */
  readonly dial: () => Promise<HubConnection>;
  readonly streams: OwnStreams;
  readonly memory: StoredPlan;
  readonly clock: Clock;
  readonly random: Random;
  readonly metrics: Metrics;
  readonly compressor: Compressor;
}

/** First and longest pause between two tries to reach a hub. */
const redial: Backoff = { backoffMs: 500, backoffMaxMs: 10_000 };
/** A try that fails and its pause last at most this time together. Each silent address takes 5 s of it, so more than three take longer. */
const roundMs = 15_000;
/**
 * The pause after a connection that has worked. Its node may only have stopped, and another one takes the records at once. The pause grows while
 * connections end early, so that a fleet does not overload a hub that answers and then fails.
 */
const redialSoon: Backoff = { backoffMs: 100, backoffMaxMs: redial.backoffMaxMs };
/** A connection that has worked for this time lets the pauses begin again with the shortest one. */
const steadyMs = 5000;
/** How often positions are remembered. A lost one only costs a question to the hub. */
const saveMs = 5000;
/**
 * A hub that has just started, or that lost its disk, may define its streams only now. So what it does not collect is kept until its answer has
 * stayed the same for this time of one connection. Then the retention of the edge may delete it.
 */
const decideMs = 120_000;
/** How often metrics are updated. */
const showMs = 1000;

/** Keeps this edge connected with its hub, and sends the streams that the hub collects. */
export class EdgeAgent {
  readonly #parts: EdgeAgentParts;
  readonly #upstreams = new Map<string, Upstream>();
  #hub: HubConnection | undefined;
  /** What this edge offered last. */
  #offered: readonly OfferedStream[] | undefined;
  /** What the hub has decided about. */
  #answered: readonly OfferedStream[] = [];
  /** Aborted when the streams of this edge have changed. */
  #planning: AbortController | undefined;
  #tries = 0;
  /** How many answered connections were lost since one has lasted. */
  #losses = 0;
  /** When the hub first answered on this connection. */
  #workingSinceMs: number | undefined;
  #isStopped = false;
  #isSaveFailing = false;
  #cancelDial: CancelTimer = () => undefined;
  #cancelSave: CancelTimer = () => undefined;
  #cancelShow: CancelTimer = () => undefined;
  #cancelDecision: CancelTimer = () => undefined;
  readonly #metrics: EdgeMetrics;
  readonly #stoppage: Stoppage;
  /** Since when no hub answers, by the wall clock. */
  #awaySinceMs: number | undefined;
  #unlisten: Unlisten = () => undefined;

  constructor(parts: EdgeAgentParts) {
    this.#parts = parts;
    this.#metrics = new EdgeMetrics(parts.metrics);
    this.#stoppage = new Stoppage('connection of this edge with its hub', parts);
    this.#awaySinceMs = parts.clock.wallMs();
  }

  /** How much of a stream the hub has not stored, for each stream of the hub that collects it. */
  async infoOf(stream: string): Promise<readonly UpstreamInfo[]> {
    const infos = await this.#lagsOf(stream);
    const stopped = this.#stoppage.reason;
    return stopped === undefined ? infos : infos.map((info) => Object.assign({ stopped }, info));
  }

  async #lagsOf(stream: string): Promise<readonly UpstreamInfo[]> {
    const { streams, clock } = this.#parts;
    const upstreams = [...this.#upstreams.values()].filter(({ wanted }) => wanted.stream === stream);
    if (upstreams.length > 0) return Promise.all(upstreams.map((upstream) => upstream.info()));
    const found = streams.undecided().includes(stream) ? streams.find(stream) : undefined;
    if (found === undefined) return [];
    const unknownSinceMs = this.#awaySinceMs ?? clock.wallMs();
    return [await describeLag(found, clock, { target: undefined, position: found.first, unknownSinceMs })];
  }

  start(): void {
    const { memory, streams } = this.#parts;
    // Before any retention runs, so that nothing is deleted that the hub has not.
    for (const { wanted, log, position } of memory.load()) {
      if (streams.find(wanted.stream)?.log === log) this.#add(wanted, position);
    }
    this.#unlisten = streams.listen(() => {
      this.#endClosed();
      void this.#checkOffered();
    });
    this.#saveLater();
    this.#showLater();
    void this.#connect();
  }

  stop(): void {
    this.#isStopped = true;
    this.#unlisten();
    this.#cancelDial();
    this.#cancelSave();
    this.#cancelShow();
    this.#cancelDecision();
    this.#save();
    for (const upstream of this.#upstreams.values()) upstream.disconnect();
    this.#hub?.close();
  }

  /** A stream that is opened again needs a new transfer, which the next plan begins. */
  #endClosed(): void {
    for (const [key, { wanted }] of this.#upstreams) {
      if (this.#parts.streams.find(wanted.stream) !== undefined) continue;
      this.#end(key);
      this.#answered = this.#answered.filter(({ stream }) => stream !== wanted.stream);
      this.#planning?.abort();
    }
  }

  /** What the edge has is said once for each plan. */
  async #checkOffered(): Promise<void> {
    const hub = this.#hub;
    if (hub === undefined || this.#offered === undefined) return;
    const offered = await this.#parts.streams.offered();
    if (hub === this.#hub && textOf(offered) !== textOf(this.#offered)) this.#planning?.abort();
  }

  async #connect(): Promise<void> {
    const { dial, logger, clock } = this.#parts;
    const fromMs = clock.now();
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
      if (!this.#isStopped && !this.#stoppage.report(error) && this.#tries === 0) logger.warn(text, { error });
    }
    for (const upstream of this.#upstreams.values()) upstream.disconnect();
    this.#cancelDecision();
    this.#hub?.close();
    this.#hub = undefined;
    this.#awaySinceMs ??= clock.wallMs();
    this.#offered = undefined;
    this.#redial(clock.now() - fromMs);
  }

  /** Offers the streams and follows the answers. Resolves with true when there is something else to offer; the connection stays then. */
  async #plan(hub: HubConnection): Promise<boolean> {
    this.#cancelDecision();
    this.#planning = new AbortController();
    const { signal } = this.#planning;
    const offered = await this.#parts.streams.offered();
    this.#offered = offered;
    // Streams may have come while their paths were looked up.
    void this.#checkOffered();
    try {
      for await (const wanted of hub.plan(offered, signal)) {
        this.#tries = 0;
        this.#workingSinceMs ??= this.#parts.clock.now();
        this.#stoppage.end();
        this.#awaySinceMs = undefined;
        this.#follow(hub, wanted);
        this.#decideLater(offered, wanted);
      }
    } catch (error) {
      if (!signal.aborted) throw error;
    }
    return signal.aborted && !this.#isStopped;
  }

  /** What the hub does not want by then may be deleted. */
  #decideLater(offered: readonly OfferedStream[], wanted: readonly WantedStream[]): void {
    const { clock, streams } = this.#parts;
    const keys = new Set(wanted.map(keyOf));
    this.#cancelDecision();
    this.#cancelDecision = clock.setTimer(after(clock.now(), decideMs), () => {
      for (const key of this.#upstreams.keys()) if (!keys.has(key)) this.#end(key);
      this.#answered = offered;
      streams.answered(offered);
      this.#save();
    });
  }

  #redial(triedMs: number): void {
    if (this.#isStopped) return;
    const { clock, random } = this.#parts;
    const sinceMs = this.#workingSinceMs;
    this.#workingSinceMs = undefined;
    if (sinceMs !== undefined && clock.now() - sinceMs >= steadyMs) this.#losses = 0;
    const hasWorked = sinceMs !== undefined;
    // The pause is limited before the random factor shortens it. Otherwise all edges would take the same pause.
    const backoffMaxMs = Math.min(redial.backoffMaxMs, Math.max(0, roundMs - triedMs));
    const pause = hasWorked
      ? retryDelayMs(redialSoon, this.#losses, random)
      : retryDelayMs({ ...redial, backoffMaxMs }, this.#tries, random);
    if (hasWorked) this.#losses += 1;
    this.#tries += 1;
    this.#cancelDial = clock.setTimer(after(clock.now(), pause), () => void this.#connect());
  }

  /** The hub says what it collects: streams begin, go on or end. */
  #follow(hub: HubConnection, wanted: readonly WantedStream[]): void {
    const keys = new Set(wanted.map(keyOf));
    for (const [key, upstream] of this.#upstreams) {
      if (upstream.log !== this.#parts.streams.find(upstream.wanted.stream)?.log) this.#end(key);
      else if (!keys.has(key)) upstream.disconnect();
    }
    for (const one of wanted) {
      const known = this.#upstreams.get(keyOf(one));
      if (known?.isConnectedTo(hub) === true) continue;
      (known ?? this.#add(one, 1))?.connect(hub, one);
    }
    // Their transfers keep what is needed.
    const names = new Set(wanted.map(({ stream }) => stream));
    this.#parts.streams.answered((this.#offered ?? []).filter(({ stream }) => names.has(stream)));
    this.#save();
  }

  /** Nothing is kept for this transfer any more. */
  #end(key: string): void {
    const upstream = this.#upstreams.get(key);
    upstream?.disconnect();
    upstream?.release();
    this.#upstreams.delete(key);
  }

  #add(wanted: WantedStream, position: number): Upstream | undefined {
    const { streams, clock, logger, concerns, compressor } = this.#parts;
    const stream = streams.find(wanted.stream);
    if (stream === undefined) return undefined;
    const metrics = this.#metrics;
    const upstream = new Upstream(wanted, stream, { clock, logger, concerns, position, compressor, metrics });
    this.#upstreams.set(keyOf(wanted), upstream);
    return upstream;
  }

  #saveLater(): void {
    const { clock } = this.#parts;
    this.#cancelSave = clock.setTimer(after(clock.now(), saveMs), () => {
      this.#save();
      this.#saveLater();
    });
  }

  #showLater(): void {
    const { clock } = this.#parts;
    this.#cancelShow = clock.setTimer(after(clock.now(), showMs), () => void this.#show());
  }

  async #show(): Promise<void> {
    const { clock, streams, logger } = this.#parts;
    const names = new Set([
      ...streams.undecided(),
      ...[...this.#upstreams.values()].map(({ wanted }) => wanted.stream),
    ]);
    try {
      const infos: (UpstreamInfo & { readonly stream: string })[] = [];
      for (const stream of names) for (const info of await this.infoOf(stream)) infos.push({ ...info, stream });
      const awayMs = this.#awaySinceMs === undefined ? 0 : Math.max(1, clock.wallMs() - this.#awaySinceMs);
      this.#metrics.show(awayMs, infos);
    } catch (error) {
      // A stream was closed meanwhile, or the disk has a fault.
      logger.debug('the metrics of an edge are late', { error });
    }
    if (!this.#isStopped) this.#showLater();
  }

  /** What the disk does not take now is stored in a later period. */
  #save(): void {
    const { memory, logger } = this.#parts;
    const states = Array.from(this.#upstreams.values(), ({ wanted, log, position }) => ({ wanted, log, position }));
    try {
      memory.save(states, this.#answered);
      this.#isSaveFailing = false;
    } catch (error) {
      const text = 'an edge cannot store the progress of its hub; it keeps sending and retries';
      if (!this.#isSaveFailing) logger.warn(text, { error });
      this.#isSaveFailing = true;
    }
  }
}

function textOf(offered: readonly OfferedStream[]): string {
  return JSON.stringify(offered);
}

function keyOf({ stream, target, topics }: WantedStream): string {
  return JSON.stringify([stream, target, topics]);
}
