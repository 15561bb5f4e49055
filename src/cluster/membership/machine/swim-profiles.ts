import type { SwimOptions } from './swim-options.js';

/** With the time to notice a silent member and to take its data over, this stays within 10 s. */
const patientMaxMs = 5500;
/** In a larger cluster, a member that comes and goes costs more than data that waits for it. */
const impatientNodesMax = 200;

/** For nodes on one machine: faster gossip rounds and reconnects, since delays are short and traffic costs little. */
export function localSwim(): Partial<SwimOptions> {
  return {
    pingTimeoutMs: 200,
    gossipPeriodMs: 100,
    syncPeriodMs: 100,
    reconnectPeriodMs: 500,
    nameCheckMs: 300,
    patientMaxMs,
  };
}

/**
 * For one data centre with about `nodes` nodes. The traffic of a node does not grow with their number, and the length
 * of a suspicion follows the actual members; only sizes, and the patience with a member that has come back, are set here.
 */
export function lanSwim(nodes: number): Partial<SwimOptions> {
  return { ...sizesFor(nodes), ...(nodes <= impatientNodesMax ? { patientMaxMs } : {}) };
}

/** For several sites: longer periods, because round trips of 200 ms and bursts of lost packets are normal there. */
export function wanSwim(nodes: number): Partial<SwimOptions> {
  return {
    ...sizesFor(nodes),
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

function sizesFor(nodes: number): Partial<SwimOptions> {
  return { gossipQueueMax: Math.max(1024, nodes), membersMax: Math.max(1000, nodes * 4) };
}
