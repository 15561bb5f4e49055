import { findRandom } from '../../../../src/base/random.ts';
import { type SimOutcome, type SimScenario, toOutcome } from '../../sim-scenario.ts';
import { type PlacedClusterConfig, PlacedCluster } from './placed-cluster.ts';
import { PlacementClients } from './placement-clients.ts';
import { finalSchedules, schedules } from './placement-schedules.ts';

/**
 * Tests placement, which assigns each key to an owner node and replicates its record, on complete nodes that serve one
 * set of keys. A run applies a schedule, which is a scripted sequence of faults, while clients make calls. Consecutive
 * seeds cover all schedules with all cluster configurations. In a third of the runs, a second schedule follows. Half
 * of the strict runs then starve a node of CPU time, and runs with data directories end with a disk fault.
 */
export const placementScenario: SimScenario = {
  name: 'placement',
  summary:
    'keys under kills, pauses, partitions, restarts, starvation, new definitions and bad disks: one owner, no confirmed change lost, no old state',
  run,
};

async function run(seed: number): Promise<SimOutcome> {
  const names = Object.keys(schedules);
  const first = names[seed % names.length] ?? '';
  const config = chooseConfig(first, Math.floor(seed / names.length));
  const cluster = new PlacedCluster(seed, config);
  const { checker, random } = cluster;
  const clients = new PlacementClients(cluster);
  const timeline = [JSON.stringify(config)];
  try {
    for (const name of ['a', 'b', 'c', 'd'].slice(0, findRandom(random, [2, 3, 3, 4]))) await cluster.start(name);
    await cluster.awaitStable();
    clients.work();
    const chosen = random.below(3) === 0 ? [first, findRandom(random, names) ?? first] : [first];
    for (const name of [...chosen, ...chooseFinalSchedules(config, chosen, seed)]) {
      clients.call(8);
      await cluster.pass(300);
      clients.call(8);
      await cluster.pass(3);
      timeline.push(`${name} of ${cluster.names.join('')} at ${cluster.sim.simulator.now().toFixed(0)} ms`);
      cluster.count(name);
      await (schedules[name] ?? finalSchedules[name])?.(cluster, clients);
      await cluster.awaitStable();
    }
    await clients.readAll();
  } catch (error) {
    checker.fail(String(error));
  }
  const faults = checker.violations.length === 0 ? [] : [timeline.join(', '), ...checker.violations];
  return toOutcome(cluster.sim.simulator, faults, cluster.counts);
}

function chooseFinalSchedules(
  config: PlacedClusterConfig,
  earlier: readonly string[],
  seed: number,
): readonly string[] {
  const chosen: string[] = [];
  if (config.measuresCpu && config.isStrict) chosen.push('starvedNode');
  if (config.isStored && config.isStrict && !earlier.includes('redefined')) chosen.push('restoredFolder');
  if (config.isStored) chosen.push(seed % 2 === 0 ? 'damagedFolder' : 'failingDisk');
  return chosen;
}

/**
 * Varies each setting with a different period, so that consecutive rounds cover all combinations. Some schedules need a
 * particular setting.
 */
function chooseConfig(schedule: string, round: number): PlacedClusterConfig {
  return {
    isStrict: round % 3 === 1 || schedule === 'sessionLost',
    copies: (round % 7) % 2 === 1 || schedule === 'twoFail' ? 3 : 2,
    isStored: round % 4 === 2 || schedule === 'powerFailure',
    isThrottled: round % 5 === 3,
    measuresCpu: round % 17 < 9,
  };
}
