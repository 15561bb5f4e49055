import { after, type CancelTimer } from '../../src/base/clock.ts';
import type { Random } from '../../src/base/random.ts';
import type { SimCluster } from '../../src/testing/sim-cluster.ts';

/**
 * Faults in which a machine keeps running, but is degraded. They last until they are repaired, even across restarts.
 */
export const grayFailures = ['slowDisk', 'flapping'] as const;

export type GrayFailure = (typeof grayFailures)[number];

/**
 * Makes a disk slow, or switches the network of a machine off and on every few seconds. Returns a function that ends
 * the fault.
 */
export function beginGrayFailure(cluster: SimCluster, name: string, kind: GrayFailure, random: Random): () => void {
  if (kind === 'slowDisk') {
    const { faults } = cluster.disk(name);
    const { delayMaxMs } = faults;
    faults.delayMaxMs = 250 + random.below(250);
    return () => void (faults.delayMaxMs = delayMaxMs);
  }
  const { simulator, network } = cluster;
  let cancel: CancelTimer;
  const flap = (isOffline: boolean): void => {
    network.faults.setDark(name, isOffline);
    cancel = simulator.setTimer(after(simulator.now(), 1000 + random.below(4000)), () => flap(!isOffline));
  };
  flap(true);
  return () => {
    cancel();
    network.faults.setDark(name, false);
  };
}

/**
 * Lets the process of a machine run for only `runMs` of each `periodMs`, even across restarts. Returns a function that
 * ends the fault. A node notices that it is starved only if its clock has `cpuMs`.
 */
export function beginStarvation(cluster: SimCluster, name: string, runMs: number, periodMs: number): () => void {
  const { simulator, network } = cluster;
  const random = simulator.random.fork(`pauses of ${name}`);
  let cancel: CancelTimer;
  const pause = (): void => {
    // Periods vary by a tenth, so that they do not keep step with the timers of the node.
    const stretch = 0.9 + random.below(200) / 1000;
    // A pause that interrupts work postpones the rest of that work.
    network.machine(name).loop.spend(stretch * (periodMs - runMs));
    cancel = simulator.setTimer(after(simulator.now(), stretch * periodMs), pause);
  };
  pause();
  return () => cancel();
}
