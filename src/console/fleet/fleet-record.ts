import type { RpcApi } from '../../cluster/rpc/api.ts';
import { call, defineService } from '../../cluster/rpc/contract.ts';
import type { CancelTimer } from '../../base/clock.ts';
import { onGrid } from '../../base/time/grid.ts';
import type { HostNode } from '../../host/host-node.ts';
import { callWire, nodesOf } from '../../host/operations/call-nodes.ts';
import { wiresOf } from '../../host/operations/wire.ts';
import { fetchFigures } from './fetch-figures.ts';
import { FleetDay, isWithinLastDay, minuteMs } from './fleet-day.ts';
import { figureNames, type FleetFigures, type Round, roundToFigures } from './fleet-figures.ts';

/** The service with which consoles exchange their history. It returns the entries that are newer than `afterMs`. */
const fleetContract = defineService('scalebus.fleet', {
  version: '1.0.0',
  methods: { minutes: call<{ readonly afterMs: number }, readonly FleetFigures[]>({ idempotent: true }) },
});
const { minutes: minutesMethod } = wiresOf(fleetContract);

/**
 * Number of nodes that record the history. Each of them queries all nodes, so if every node recorded, the number of
 * calls would grow with the square of the cluster size.
 */
const recordersMax = 3;
const storePeriodMs = 10 * minuteMs;
/** How long the current figures are cached for all viewers. */
const cacheMs = 2000;
const copyTimeoutMs = 2000;

/**
 * Provides the *figures* of the console's overview, which are cluster-wide totals such as connected devices and active
 * alarms. It has their current values, and a history of the last 24 hours with one entry per minute. Both come from
 * *rounds*, in which this node queries all nodes for their values.
 *
 * Of the nodes with a console, the first `recordersMax` by name are the *recorders*. They run a round once a minute,
 * and add its result to their history. Every console copies missing entries from the others when its history is read.
 * See docs/decisions/0086-record-of-the-fleet.md.
 */
export class FleetRecord {
  readonly #node: Pick<HostNode, 'name' | 'parts'>;
  readonly #rpc: RpcApi;
  readonly #history: FleetDay;
  readonly #stopTimer: CancelTimer;
  /** The round of the previous minute, as the baseline for rates. Undefined while this node does not record. */
  #lastRecordedRound: Round | undefined;
  /** The latest round that `readCurrent` has run. */
  #lastViewedRound: Round | undefined;
  #cachedFigures: { readonly untilMs: number; readonly figures: Promise<FleetFigures> } | undefined;
  /** Wall time up to which the history of the other consoles has been copied. */
  #copiedUntilMs = 0;
  #copying: Promise<void> | undefined;
  #isStopped = false;

  /** Starts recording, until the node stops. */
  constructor(node: Pick<HostNode, 'name' | 'parts' | 'rpc'>) {
    const { clock, logger, storage } = node.parts;
    this.#node = node;
    this.#rpc = node.rpc;
    this.#history = new FleetDay(storage?.state, logger);
    node.rpc.register(fleetContract, {
      minutes: ({ afterMs }) => this.#history.list(clock.wallMs()).filter(({ atMs }) => atMs > afterMs),
    });
    this.#stopTimer = onGrid(clock, minuteMs, () => void this.#record());
    node.parts.onStop('record of the fleet', async () => this.#stop());
  }

  /**
   * Returns the current figures. The first result may omit the rate of device reports, because a rate needs two rounds.
   */
  readCurrent(): Promise<FleetFigures> {
    const nowMs = this.#node.parts.clock.now();
    if (this.#cachedFigures === undefined || nowMs >= this.#cachedFigures.untilMs) {
      this.#cachedFigures = { untilMs: nowMs + cacheMs, figures: this.#fetchCurrent() };
    }
    return this.#cachedFigures.figures;
  }

  /** Returns one entry for each known minute, oldest first. */
  async readDay(): Promise<readonly FleetFigures[]> {
    await this.#copyHistory();
    return this.#history.list(this.#node.parts.clock.wallMs());
  }

  async #fetchCurrent(): Promise<FleetFigures> {
    const earlier = [this.#lastViewedRound, this.#lastRecordedRound];
    const round = await fetchFigures(this.#rpc, this.#node.parts);
    // The baseline of a rate must be old enough to give a stable value, and recent enough to give a current one.
    const isUsableBaseline = ({ nowMs }: Round): boolean =>
      round.nowMs - nowMs >= cacheMs / 2 && round.nowMs - nowMs < 1.5 * minuteMs;
    this.#lastViewedRound = round;
    return roundToFigures(round, earlier.filter((one) => one !== undefined).find(isUsableBaseline));
  }

  async #record(): Promise<void> {
    const previousRound = this.#lastRecordedRound;
    this.#lastRecordedRound = undefined;
    if (!this.#findRecorders().includes(this.#node.name)) return;
    const round = await fetchFigures(this.#rpc, this.#node.parts);
    // This node has just become a recorder, so it first fetches the history from before that.
    if (previousRound === undefined) await this.#copyHistory();
    if (this.#isStopped) return;
    this.#lastRecordedRound = round;
    const atMs = Math.round(round.atMs / minuteMs) * minuteMs;
    // A round is empty if no node runs devices, rules, bridges or streams. Its zeros are only recorded if the history
    // has other values, so that the charts show the drop, while a cluster without those features records nothing.
    if (round.nodes.size > 0 || this.#history.list(atMs).some(hasNonZeroFigure)) {
      this.#history.add({ ...roundToFigures(round, previousRound), atMs });
    }
    if (atMs % storePeriodMs === 0) this.#history.store();
  }

  #findRecorders(): readonly string[] {
    return nodesOf(this.#rpc, minutesMethod.service).slice(0, recordersMax);
  }

  /** Copies the new history entries of other consoles. Concurrent callers share the same calls. */
  #copyHistory(): Promise<void> {
    this.#copying ??= this.#copyFromOthers().finally(() => (this.#copying = undefined));
    return this.#copying;
  }

  async #copyFromOthers(): Promise<void> {
    const { clock, logger } = this.#node.parts;
    const [afterMs, startMs] = [this.#copiedUntilMs, clock.wallMs()];
    // Query `recordersMax` other consoles even if this node is a recorder. It may have just replaced a former recorder,
    // which can be the only console that has the history.
    const others = nodesOf(this.#rpc, minutesMethod.service)
      .filter((name) => name !== this.#node.name)
      .slice(0, recordersMax);
    const results = await Promise.allSettled(
      others.map((node) => callWire(this.#rpc, minutesMethod, { afterMs }, { node, timeoutMs: copyTimeoutMs })),
    );
    for (const result of results) {
      if (result.status === 'rejected') logger.debug('a console has not given its record', { error: result.reason });
      else for (const figures of result.value) if (isWithinLastDay(figures, clock.wallMs())) this.#history.add(figures);
    }
    // Later calls request only the entries after `#copiedUntilMs`, so it must not pass an entry that is still missing.
    // It advances only if every console has returned entries, because one that has just started may not have the
    // history yet. It stays three minutes behind, because the newest entries may not be recorded yet.
    const isComplete = results.length > 0 && results.every((one) => one.status === 'fulfilled' && one.value.length > 0);
    if (isComplete) this.#copiedUntilMs = startMs - 3 * minuteMs;
  }

  #stop(): void {
    this.#isStopped = true;
    this.#stopTimer();
    this.#history.store();
  }
}

function hasNonZeroFigure(figures: FleetFigures): boolean {
  return figureNames.some((name) => (figures[name] ?? 0) > 0);
}
