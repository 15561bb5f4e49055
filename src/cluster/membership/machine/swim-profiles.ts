/**
 * Presets of the gossip protocol's options, behind the node profiles `local()`, `lan()` and `wan()`. A suspicion is the
 * time that an unresponsive member gets before it is declared failed.
 */
import type { SwimOptions } from './swim-options.ts';

/**
 * Limit for the longer suspicion that a member gets if it was recently removed by mistake. With this value, detecting
 * the failure, waiting for the suspicion and failing over the member's data together take less than 10 s.
 */
const patientMaxMs = 5500;
/**
 * Largest cluster that gets the `patientMaxMs` limit. In a larger one, repeatedly removing and adding an unstable
 * member costs more than a delayed failover.
 */
const fastFailoverNodesMax = 200;

/**
 * Profile for nodes on one machine: faster gossip rounds and reconnects, since delays are short and traffic costs
 * little.
 */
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
 * Profile for one data centre with about `nodes` nodes. It sets only capacities and `patientMaxMs`, because a node's
 * traffic does not grow with the cluster, and the suspicion timeout follows the actual member count.
 */
export function lanSwim(nodes: number): Partial<SwimOptions> {
  return { ...sizesFor(nodes), ...(nodes <= fastFailoverNodesMax ? { patientMaxMs } : {}) };
}

/**
 * Profile for several sites: longer periods, because round trips of 200 ms and bursts of lost packets are normal there.
 */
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
