import type { SwimOptions } from './swim-options.js';

/** For nodes on one machine: faster gossip rounds and reconnects, since delays are short and traffic costs little. */
export function localSwim(): Partial<SwimOptions> {
  return {
    pingTimeoutMs: 200,
    gossipPeriodMs: 100,
    syncPeriodMs: 100,
    reconnectPeriodMs: 500,
    nameCheckMs: 300,
  };
}

/**
 * For one data centre with about `nodes` nodes. The traffic of a node does not grow with their number, and the length
 * of a suspicion follows the actual members; only queue and table sizes are set here.
 */
export function lanSwim(nodes: number): Partial<SwimOptions> {
  return { gossipQueueMax: Math.max(1024, nodes), membersMax: Math.max(1000, nodes * 4) };
}

/** For several sites: longer periods, because round trips of 200 ms and bursts of lost packets are normal there. */
export function wanSwim(nodes: number): Partial<SwimOptions> {
  return {
    ...lanSwim(nodes),
    probePeriodMs: 3000,
    pingTimeoutMs: 1500,
    pingTimeoutMinMs: 250,
    suspicionAlpha: 4,
    suspicionMinMs: 10_000,
    gossipPeriodMs: 500,
    gossipFanout: 4,
    syncPeriodMs: 1000,
    nameCheckMs: 3000,
  };
}
