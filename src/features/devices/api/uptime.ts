import { outsideCalls } from '../../../cluster/rpc/call-scope.ts';
import { call, defineService } from '../../../cluster/rpc/contract.ts';
import { WarningLog } from '../../../base/warning-log.ts';
import type { Unlisten } from '../../../base/listeners.ts';
import { bytesToText, textToBytes } from '../../../base/text.ts';
import { onGrid } from '../../../base/time/grid.ts';
import type { FeatureHost } from '../../../host/feature.ts';
import { perNode } from '../../../host/host-of.ts';
import { readinessOf } from '../../../host/readiness.ts';
import { type Span, UptimeSpans } from '../machine/uptime-spans.ts';
import { reconnectGraceMs } from './machine/reconnect-grace.ts';

/**
 * Tracks when the cluster was listening for devices. Timeouts that wait for a device, such as offline alarms, are
 * extended by the cluster's own downtime, because a device cannot report while nobody listens. See
 * docs/decisions/0136-downtime-and-the-time-of-a-reading.md.
 */
export interface Uptime {
  /** Registers a gateway that runs on this node, until the returned function is called. */
  addGateway(): Unlisten;
  /**
   * Registers an overload check, until the returned function is called. While `isOverloaded` returns true, logins are
   * queueing and the node counts as admitting no devices.
   */
  addOverloadCheck(isOverloaded: () => boolean): Unlisten;
  /** Starts to persist the uptime on disk. Called when this node has timers that wait for devices. */
  persist(): void;
  /**
   * Returns by how much to extend a timeout of `waitMs` that expired `overdueMs` ago. For example, a timeout that
   * included an outage of the cluster gives the device that time again. With `needsLogin`, the device must log in
   * before it can report, so the timeout is also extended by the time in which logins were queueing. Call this again at
   * the new deadline, because the outage may not be over.
   */
  findDelayMs(waitMs: number, overdueMs: number, needsLogin: boolean): number;
  /**
   * Returns by how much to extend a timeout that expired `overdueMs` ago and that a will may have started. A broker
   * publishes the remaining wills only after an outage, so such a timeout lasts until devices have had time to reconnect.
   */
  findWillDelayMs(overdueMs: number): number;
  /** True during an outage, and afterwards until devices have had time to reconnect. */
  awaitsDevices(): boolean;
}

/** The node's uptime tracker. Created with the device directory, or with the first alarm about devices. */
export const uptimeOf = perNode('uptime for devices', (host): Uptime => new NodeUptime(host));

/**
 * Exchanges uptime spans, the `[from, to]` intervals in which the cluster was listening. A node registers the service
 * while it is ready. The instance id is `gateway` if the node has a gateway (a listener for devices) and `node`
 * otherwise, with the suffix `-busy` while logins are queueing. Spans are relative to the time of the response, because
 * clocks differ.
 */
const contract = defineService('scalebus.uptime', {
  version: '1.0.0',
  methods: { read: call<undefined, readonly Span[]>({ idempotent: true }) },
});

/** Where the spans are saved in the node's state store. */
const [table, key] = ['uptime-1', 'spans'];
const tickMs = 1000;
const saveIntervalMs = 10_000;
/** A process that has missed its ticks for this long was suspended, and was not listening for devices. */
const stallMs = 10_000;
/**
 * How long it counts as an outage that no node has a gateway. After this time the gateways may have been removed for
 * good, and timeouts must not be extended forever. Any ready node then counts as listening, because devices can also
 * report through other clusters, bridges and programs.
 */
const gatewayOutageMsMax = 3_600_000;
/** A gateway that restarts within this time causes no warning. */
const gatewayRestartGraceMs = 60_000;
const noGatewayMessage =
  'no node listens for devices any more, so their timeouts and alarms wait for up to an hour: start the broker or the listener again';

/**
 * Records the time spans in which at least one node was listening for devices. Each tick checks the instances of the
 * uptime service and extends the current span. The spans of a peer are fetched and merged when it first appears, and
 * again after an outage or a stall. All times are on the monotonic clock, and are converted to wall time only for
 * storage.
 */
class NodeUptime implements Uptime {
  readonly #host: FeatureHost;
  readonly #errorLog: WarningLog;
  readonly #uptimeSpans: UptimeSpans;
  readonly #overloadChecks = new Set<() => boolean>();
  /** This node's instance of the uptime service, or `undefined` while the node is not ready. */
  #registration: { readonly id: string; stop(): void } | undefined;
  /**
   * Nodes whose spans were requested since the last outage. A node is removed if its request fails, so that it is
   * retried.
   */
  #queriedNodes: ReadonlySet<string> = new Set();
  /** Number of requests for the spans of peers that are in flight. */
  #pendingFetchCount = 0;
  #gatewayCount = 0;
  /** When some node of the cluster last had a gateway. */
  #gatewaySeenAt = -Infinity;
  /** True if some node counted as listening for devices at the last update. */
  #isUp = false;
  #updatedAt: number;
  /** When to save the spans next. `Infinity` while persistence is off, and `-Infinity` for the next update. */
  #saveAt = Infinity;

  constructor(host: FeatureHost) {
    const { clock, logger } = host.parts;
    this.#host = host;
    this.#errorLog = new WarningLog(clock, logger);
    this.#updatedAt = clock.now();
    this.#uptimeSpans = new UptimeSpans(this.#updatedAt);
    this.#load();
    this.#update();
    const stopTicks = onGrid(clock, tickMs, () => this.#update());
    host.parts.onStop('uptime', async () => {
      stopTicks();
      if (this.#saveAt < Infinity) this.#save();
      this.#saveAt = Infinity;
    });
  }

  addGateway(): Unlisten {
    this.#gatewayCount += 1;
    this.#update();
    return () => void (this.#gatewayCount -= 1);
  }

  addOverloadCheck(isOverloaded: () => boolean): Unlisten {
    this.#overloadChecks.add(isOverloaded);
    return () => void this.#overloadChecks.delete(isOverloaded);
  }

  persist(): void {
    if (this.#saveAt === Infinity) this.#saveAt = -Infinity;
  }

  findDelayMs(waitMs: number, overdueMs: number, needsLogin: boolean): number {
    const now = this.#host.parts.clock.now();
    // After a stall, device timers can fire before the next tick.
    if (now - this.#updatedAt > stallMs) this.#update();
    const dueAt = now - overdueMs;
    // The deadline of the timeout when the outages since its start are not counted.
    const endAt = this.#uptimeSpans.findEndMs(dueAt - waitMs, dueAt, this.#updatedAt, needsLogin);
    const isGatewayMissing =
      !this.#isUp && this.#registration !== undefined && now - this.#gatewaySeenAt > gatewayRestartGraceMs;
    if (isGatewayMissing && endAt > now) this.#errorLog.warn(noGatewayMessage, '', {});
    // During an outage or while spans are being fetched, a peer may still report that it was listening, which would
    // shorten the delay. Cap the delay then, so that the caller asks again soon.
    const recheckMs = this.#isUp && this.#pendingFetchCount === 0 ? Infinity : reconnectGraceMs;
    return Math.ceil(Math.min(endAt, now + recheckMs) - dueAt);
  }

  findWillDelayMs(overdueMs: number): number {
    const dueAt = this.#host.parts.clock.now() - overdueMs;
    return Math.max(0, Math.ceil(this.#uptimeSpans.findGraceEndMs(dueAt) - dueAt));
  }

  awaitsDevices(): boolean {
    // The last span began when the last outage ended. Devices get `reconnectGraceMs` from then, plus the time in which
    // logins were queueing (the last argument).
    const lastSpanStartAt = this.#uptimeSpans.spans.at(-1)?.[0] ?? 0;
    const graceEndAt = this.#uptimeSpans.findEndMs(
      lastSpanStartAt,
      lastSpanStartAt + reconnectGraceMs,
      this.#updatedAt,
      true,
    );
    return !this.#isUp || this.#host.parts.clock.now() < graceEndAt;
  }

  #update(): void {
    const { name, parts, clusterParts } = this.#host;
    const now = parts.clock.now();
    this.#advertise();
    const instances = clusterParts.rpc.instances(contract);
    const gateways = instances.filter(({ id }) => id.startsWith('gateway'));
    const hasStalled = now - this.#updatedAt > stallMs;
    // After an outage or a stall, forget who was queried, so that the spans of all peers are fetched again.
    const alreadyQueried = this.#isUp && !hasStalled ? this.#queriedNodes : undefined;
    if (gateways.length > 0) this.#gatewaySeenAt = now;
    const listening = now - this.#gatewaySeenAt < gatewayOutageMsMax ? gateways : instances;
    this.#isUp = listening.length > 0;
    if (this.#isUp) {
      const fromAt = hasStalled ? now : this.#updatedAt;
      this.#uptimeSpans.add([[fromAt, now]]);
      // If all listening nodes are busy, record a period of queueing logins. It extends beyond the next tick, because
      // otherwise a timer could expire between two ticks.
      if (listening.every(({ id }) => id.endsWith('-busy'))) {
        this.#uptimeSpans.addLoginBacklog([fromAt, now + 2 * tickMs]);
      }
      this.#queriedNodes = new Set(instances.map(({ node }) => node));
      for (const node of this.#queriedNodes) {
        if (node !== name && alreadyQueried?.has(node) !== true) void this.#fetchSpans(node);
      }
    }
    this.#updatedAt = now;
    if (now >= this.#saveAt) this.#save();
  }

  #advertise(): void {
    const role = this.#gatewayCount > 0 ? 'gateway' : 'node';
    const load = [...this.#overloadChecks].some((check) => check()) ? '-busy' : '';
    const id = readinessOf(this.#host).isReady ? role + load : undefined;
    const previousRegistration = this.#registration;
    if (id === previousRegistration?.id) return;
    this.#registration = undefined;
    // Register the new instance before stopping the old one, because a peer would interpret a gap as an outage.
    if (id !== undefined) this.#register(id);
    previousRegistration?.stop();
  }

  #register(id: string): void {
    const read = (): readonly Span[] => {
      this.#update();
      return shift(this.#uptimeSpans.spans, -this.#updatedAt);
    };
    const registration = this.#host.rpc.register(contract, { read }, { id });
    this.#registration = { id, stop: () => registration.stop() };
  }

  async #fetchSpans(node: string): Promise<void> {
    const { rpc, parts } = this.#host;
    this.#pendingFetchCount += 1;
    try {
      // `outsideCalls` detaches this request from the context of any RPC call that has triggered it.
      const spans = await outsideCalls(() => rpc.client(contract).read(undefined, { node, timeoutMs: 5000 }));
      this.#uptimeSpans.add(shift(spans, parts.clock.now()));
    } catch (error) {
      this.#queriedNodes = new Set([...this.#queriedNodes].filter((queried) => queried !== node));
      parts.logger.debug('a node has not reported its uptime, and is asked again', { peer: node, error });
    }
    this.#pendingFetchCount -= 1;
  }

  #load(): void {
    const { storage, parts } = this.#host;
    const bytes = storage?.state.table(table).get(key);
    if (bytes === undefined) return;
    // Keep updating an existing record. A stale one would look like a long outage at the next start.
    this.persist();
    try {
      const spans = shift(JSON.parse(bytesToText(bytes)), this.#updatedAt - parts.clock.wallMs());
      // Drop spans in the future, because the clock may have been set back.
      this.#uptimeSpans.add(spans.filter(([fromMs, toMs]) => fromMs <= toMs && toMs <= this.#updatedAt));
    } catch (error) {
      this.#errorLog.warn('the stored uptime cannot be read, so devices get only 30 s to return', '', { error });
    }
  }

  #save(): void {
    const { storage, parts } = this.#host;
    const now = parts.clock.now();
    const spans = shift(this.#uptimeSpans.spans, parts.clock.wallMs() - now).map((span) => span.map(Math.floor));
    this.#saveAt = now + saveIntervalMs;
    try {
      // `exempt` allows the write even if the store is over its size limit.
      storage?.state.write([{ table, key, value: textToBytes(JSON.stringify(spans)) }], 'exempt');
    } catch (error) {
      this.#errorLog.warn('the uptime was not stored, so a restart may raise offline alarms: check the disk', '', {
        error,
      });
    }
  }
}

function shift(spans: readonly Span[], byMs: number): readonly Span[] {
  return spans.map(([fromMs, toMs]) => [fromMs + byMs, toMs + byMs]);
}
