import { assert } from '../../../base/assert.ts';
import { after } from '../../../base/clock.ts';
import { silentLogger } from '../../../base/logger.ts';
import type { LaneCodec } from '../../../io/codec/api.ts';
import type { Startable } from '../../../base/lifecycle.ts';
import { sleep, waitFor } from '../../../base/time/waiting.ts';
import type { Links } from '../../link/api.ts';
import type { Membership } from '../../membership/api.ts';
import type { Metrics } from '../../../io/metrics/api.ts';
import { noMetrics } from '../../../io/metrics/no-metrics.ts';
import type { Tables } from '../../table/api.ts';
import { BusCore, type BusCoreDeps } from '../bus-core.ts';
import { BusDrain, deliverArrived } from './bus-drain.ts';
import { ClusterOutlet } from './cluster-outlet.ts';
import { read } from '../../../config/read.ts';
import { clusterBusFields, type ClusterBusOptions } from '../options.ts';
import type { EventBus, EventBusOptions } from '../event-bus.ts';
import { Barrier } from '../barrier.ts';
import { Forwarding } from './forwarding.ts';
import { LinkGauges } from './link-gauges.ts';

export interface ClusterBusDeps extends BusCoreDeps {
  readonly links: Links;
  readonly tables: Tables;
  readonly membership: Membership;
  readonly codec: LaneCodec;
  /** Whether requesters get `error.stack` of handlers. @defaultValue false */
  readonly exposeStacks?: boolean;
  readonly metrics?: Metrics;
}

/**
 * A bus that reaches other nodes. To shut it down gracefully, call `drain`, `leaveGroups`, `withdraw`, `finish`,
 * `sayFinal` and `stop`, in this order. Any step MAY be skipped; `stop` alone loses events like a crash.
 */
export interface ClusterBus
  extends
    EventBus,
    Startable,
    Pick<
      BusCore,
      'bypass' | 'onPublished' | 'followers' | 'setTracing' | 'eachSubscription' | 'versionMismatches' | 'whenKnown'
    > {
  /**
   * Creates the drain for the application's subscriptions and responders. `onProgress` is called whenever one of their
   * handlers finishes.
   */
  drain(onProgress: () => void): BusDrain;
  /**
   * Lets peers choose other members of this node's groups. Resolves when no event waits for a member here, or after
   * `timeoutMs`.
   */
  leaveGroups(timeoutMs: number): Promise<void>;
  /**
   * Withdraws all subscriptions and responders of this node from the other nodes, so that they stop sending. Resolves
   * when every peer knows, or after `timeoutMs`. Events of this node are still delivered here.
   */
  withdraw(timeoutMs: number): Promise<void>;
  /** Resolves when no handler runs, no event waits, and everything sent is acknowledged, or after `drainMs`. */
  finish(drainMs: number): Promise<void>;
  /**
   * Sends the queued events and the final sequence number on each channel to a peer, so that peers know that nothing is
   * missing. Resolves when the peers have acknowledged, or after `timeoutMs`. Nothing can be published to other nodes
   * afterwards.
   */
  sayFinal(timeoutMs: number): Promise<void>;
}

/** Creates the bus of a cluster node. Local subscriptions work before `start`. */
export function createClusterBus(deps: ClusterBusDeps, options: EventBusOptions & ClusterBusOptions = {}): ClusterBus {
  let outlet: ClusterOutlet | undefined;
  const origin = { node: deps.self.name, exposeStacks: deps.exposeStacks ?? false };
  const core = new BusCore({ ...deps, origin }, options, (owner) => {
    const { metrics = noMetrics, logger = silentLogger, exposeStacks = false } = deps;
    const outletDeps = { ...deps, metrics, logger, exposeStacks };
    outlet = new ClusterOutlet(owner, outletDeps, read(clusterBusFields, options, { allowsUnknown: true }));
    return outlet;
  });
  assert(outlet !== undefined, 'the bus makes its outlet synchronously');
  const hasPublishHooks = (options.hooks?.onPublish ?? options.hooks?.allow) !== undefined;
  const forwarding = new Forwarding({
    clock: deps.clock,
    self: deps.self.name,
    core,
    outlet,
    isHooked: hasPublishHooks,
  });
  return Object.assign(toClusterBus(core, outlet, deps), { forwarding });
}

/**
 * Adds the start and shutdown methods to `core`, the local bus. `outlet` is its connection to other nodes: `whenKnown`
 * waits until all peers know this node's subscriptions, and `isSettled` means that they have acknowledged every event.
 */
function toClusterBus(core: BusCore, outlet: ClusterOutlet, deps: ClusterBusDeps): ClusterBus {
  const { clock, metrics = noMetrics } = deps;
  const gauges = new LinkGauges(metrics, clock, () => core.links());
  // A copy of `core` would lose the methods of its prototype.
  return Object.assign(core, {
    partName: 'bus',
    start(): Promise<void> {
      outlet.start();
      gauges.start();
      return Promise.resolve();
    },
    drain: (onProgress: () => void) => new BusDrain(core, outlet, clock, onProgress),
    async withdraw(timeoutMs: number): Promise<void> {
      const deadline = after(clock.now(), timeoutMs);
      outlet.withdraw();
      await waitFor(clock, timeoutMs, (done) => outlet.whenKnown(done));
      await deliverArrived(outlet, clock, deadline);
    },
    async leaveGroups(timeoutMs: number): Promise<void> {
      const members = core.subscribers().filter((one) => one.options.group !== undefined && !one.isLeaving);
      if (members.length === 0 || outlet.peers().length === 0) return;
      const deadline = after(clock.now(), timeoutMs);
      outlet.leaveGroups();
      await waitFor(clock, timeoutMs, (done) => outlet.whenKnown(done));
      // A peer sends events in a batch at the end of its event loop turn, so its last ones can arrive just after it has
      // confirmed the change.
      await sleep(clock, pollIntervalMs);
      await deliverArrived(outlet, clock, deadline);
      while (members.some(({ queued }) => queued > 0) && clock.now() < deadline) await sleep(clock, pollIntervalMs);
    },
    async finish(drainMs: number): Promise<void> {
      const deadline = after(clock.now(), drainMs);
      await waitFor(clock, drainMs, (done) => whenIdle(core, done));
      while (!outlet.isSettled && clock.now() < deadline) await sleep(clock, pollIntervalMs);
    },
    async sayFinal(timeoutMs: number): Promise<void> {
      const deadline = after(clock.now(), timeoutMs);
      outlet.sendFinalSequences();
      while (!outlet.isSettled && clock.now() < deadline) await sleep(clock, pollIntervalMs);
    },
    stop(reason?: string): Promise<void> {
      gauges.stop();
      core.end(reason);
      return Promise.resolve();
    },
  });
}

/** How often to check whether peers have acknowledged everything; they do so within 100 ms. */
const pollIntervalMs = 10;

/**
 * Calls `done` once every subscription and responder has become idle. The barrier is a countdown latch that starts at
 * one.
 */
function whenIdle(core: BusCore, done: () => void): void {
  const barrier = new Barrier();
  for (const part of [...core.subscribers(), ...core.requests.responders()]) {
    barrier.hold();
    part.whenIdle(() => barrier.settle(true));
  }
  barrier.whenOpen(done);
  barrier.settle(true);
}
