import { outsideCalls } from '../../../cluster/rpc/call-scope.js';
import { call, defineService } from '../../../cluster/rpc/contract.js';
import { FaultLog } from '../../../base/fault-log.js';
import type { Unlisten } from '../../../base/listeners.js';
import { bytesToText, textToBytes } from '../../../base/text.js';
import { onGrid } from '../../../base/time/grid.js';
import type { FeatureHost } from '../../../host/feature.js';
import { perNode } from '../../../host/host-of.js';
import { readinessOf } from '../../../host/readiness.js';
import { returnMs, type Span, UptimeSpans } from '../machine/uptime-spans.js';

/** Keeps the downtime of the cluster out of the timers that wait for a device. See docs/decisions/0136-downtime-and-the-time-of-a-reading.md. */
export interface Uptime {
  /** A gateway runs on this node, until the result is called. */
  addGateway(): Unlisten;
  /** The node admits no device while `isOverloaded` says that logins wait, until the result is called. */
  addOverloadCheck(isOverloaded: () => boolean): Unlisten;
  /** This node has such timers, so it stores the uptime from now on. */
  persist(): void;
  /** By how much to postpone a wait of `waitMs` that has been due for `overdueMs`. Ask again then, because the outage may still last. */
  findDelayMs(waitMs: number, overdueMs: number, needsLogin: boolean): number;
  /** True during an outage, and afterwards until devices have had time to reconnect. */
  awaitsDevices(): boolean;
}

/** Created with the device directory, or with the first alarm about devices. */
export const uptimeOf = perNode('uptime for devices', (host): Uptime => new NodeUptime(host));

/** A node offers it while it is ready, with the id `gateway` if it has one, and `-busy` behind the id while logins wait. The spans are relative to the moment of the answer, because clocks differ. */
const contract = defineService('scalebus.uptime', {
  version: '1.0.0',
  methods: { read: call<undefined, readonly Span[]>({ idempotent: true }) },
});

const [table, key] = ['uptime-1', 'spans'];
const tickMs = 1000;
const saveMs = 10_000;
/** A process that has missed its ticks for this long was suspended, and has not listened. */
const stallMs = 10_000;
/** A gateway may have been removed for good. After this time any ready node counts as listening, because devices also report through edges, bridges and programs. */
const gatewayAwaitedMs = 3_600_000;
/** A gateway that restarts within this time causes no warning. */
const restartMs = 60_000;
const noGatewayText =
  'no node listens for devices any more, so their timeouts and alarms wait for up to an hour: start the broker or the listener again';

class NodeUptime implements Uptime {
  readonly #host: FeatureHost;
  readonly #faults: FaultLog;
  readonly #known: UptimeSpans;
  readonly #overloadChecks = new Set<() => boolean>();
  #offer: { readonly id: string; stop(): void } | undefined;
  /** The peers whose spans were requested since the last outage. */
  #asked: ReadonlySet<string> = new Set();
  #openCalls = 0;
  #gatewayCount = 0;
  #gatewaySeenAt = -Infinity;
  #isUp = false;
  #updatedAt: number;
  #saveAt = Infinity;

  constructor(host: FeatureHost) {
    const { clock, logger } = host.parts;
    this.#host = host;
    this.#faults = new FaultLog(clock, logger);
    this.#updatedAt = clock.now();
    this.#known = new UptimeSpans(this.#updatedAt);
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
    // After a stall, the timers of devices can fire before the tick.
    if (now - this.#updatedAt > stallMs) this.#update();
    const dueAt = now - overdueMs;
    const endAt = this.#known.findEndMs(dueAt - waitMs, dueAt, this.#updatedAt, needsLogin);
    const lacksGateway = !this.#isUp && this.#offer !== undefined && now - this.#gatewaySeenAt > restartMs;
    if (lacksGateway && endAt > now) this.#faults.warn(noGatewayText, '', {});
    // A peer may yet say that it has listened meanwhile.
    const lookMs = this.#isUp && this.#openCalls === 0 ? Infinity : returnMs;
    return Math.ceil(Math.min(endAt, now + lookMs) - dueAt);
  }

  awaitsDevices(): boolean {
    const upAt = this.#known.spans.at(-1)?.[0] ?? 0;
    const backAt = this.#known.findEndMs(upAt, upAt + returnMs, this.#updatedAt, true);
    return !this.#isUp || this.#host.parts.clock.now() < backAt;
  }

  #update(): void {
    const { name, parts, clusterParts } = this.#host;
    const now = parts.clock.now();
    this.#advertise();
    const offers = clusterParts.rpc.instances(contract);
    const gateways = offers.filter(({ id }) => id.startsWith('gateway'));
    const hasStalled = now - this.#updatedAt > stallMs;
    const asked = this.#isUp && !hasStalled ? this.#asked : undefined;
    if (gateways.length > 0) this.#gatewaySeenAt = now;
    const listening = now - this.#gatewaySeenAt < gatewayAwaitedMs ? gateways : offers;
    this.#isUp = listening.length > 0;
    if (this.#isUp) {
      const fromAt = hasStalled ? now : this.#updatedAt;
      this.#known.add([[fromAt, now]]);
      // It lasts beyond the next tick, or a timer could end between two ticks.
      if (listening.every(({ id }) => id.endsWith('-busy'))) this.#known.addQueue([fromAt, now + 2 * tickMs]);
      this.#asked = new Set(offers.map(({ node }) => node));
      for (const node of this.#asked) if (node !== name && asked?.has(node) !== true) void this.#ask(node);
    }
    this.#updatedAt = now;
    if (now >= this.#saveAt) this.#save();
  }

  #advertise(): void {
    const role = this.#gatewayCount > 0 ? 'gateway' : 'node';
    const load = [...this.#overloadChecks].some((check) => check()) ? '-busy' : '';
    const id = readinessOf(this.#host).isReady ? role + load : undefined;
    const earlier = this.#offer;
    if (id === earlier?.id) return;
    this.#offer = undefined;
    // The new offer comes first, because a peer would take a gap for an outage.
    if (id !== undefined) this.#register(id);
    earlier?.stop();
  }

  #register(id: string): void {
    const read = (): readonly Span[] => {
      this.#update();
      return shift(this.#known.spans, -this.#updatedAt);
    };
    const registration = this.#host.rpc.register(contract, { read }, { id });
    this.#offer = { id, stop: () => registration.stop() };
  }

  async #ask(node: string): Promise<void> {
    const { rpc, parts } = this.#host;
    this.#openCalls += 1;
    try {
      const spans = await outsideCalls(() => rpc.client(contract).read(undefined, { node, timeoutMs: 5000 }));
      this.#known.add(shift(spans, parts.clock.now()));
    } catch (error) {
      this.#asked = new Set([...this.#asked].filter((one) => one !== node));
      parts.logger.debug('a node has not told its uptime, and is asked again', { peer: node, error });
    }
    this.#openCalls -= 1;
  }

  #load(): void {
    const { storage, parts } = this.#host;
    const bytes = storage?.state.table(table).get(key);
    if (bytes === undefined) return;
    // A record that is no longer renewed would pass for a long outage at the next start.
    this.persist();
    try {
      const spans = shift(JSON.parse(bytesToText(bytes)), this.#updatedAt - parts.clock.wallMs());
      // The clock may have been set back.
      this.#known.add(spans.filter(([fromMs, toMs]) => fromMs <= toMs && toMs <= this.#updatedAt));
    } catch (error) {
      this.#faults.warn('the stored uptime cannot be read, so devices get only 30 s to return', '', { error });
    }
  }

  #save(): void {
    const { storage, parts } = this.#host;
    const now = parts.clock.now();
    const spans = shift(this.#known.spans, parts.clock.wallMs() - now).map((span) => span.map(Math.floor));
    this.#saveAt = now + saveMs;
    try {
      storage?.state.write([{ table, key, value: textToBytes(JSON.stringify(spans)) }], 'exempt');
    } catch (error) {
      this.#faults.warn('the uptime was not stored, so a restart may raise offline alarms: check the disk', '', {
        error,
      });
    }
  }
}

function shift(spans: readonly Span[], byMs: number): readonly Span[] {
  return spans.map(([fromMs, toMs]) => [fromMs + byMs, toMs + byMs]);
}
