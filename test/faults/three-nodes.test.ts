import assert from 'node:assert/strict';
import { mkdtempSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { pickRandom, SeededRandom } from '../../src/core/random.js';
import { faults, type Scene } from './faults.js';
import { createMachines, findObstacle } from './machines.js';
import { NodeProcess } from './node-process.js';
import { Traffic } from './traffic.js';
import { type WorkloadName, workloads } from './workloads.js';

/** `FAULT_SEEDS=20 npm run test:faults` runs more seeds, and `FAULT_FROM` gives the first one. */
const firstSeed = Number(process.env['FAULT_FROM'] ?? 1);
const seeds = Array.from({ length: Number(process.env['FAULT_SEEDS'] ?? 1) }, (_, index) => firstSeed + index);
/** It only ends a test that would hang. How long recovery takes is printed. */
const patienceMs = 90_000;
/** Enough to reach every stream and most keys. */
const writesInARow = 20;

describe('three nodes with real processes, disks and cables keep what they have confirmed', function threeNodes() {
  this.timeout(5 * patienceMs);

  before(function needsMachines() {
    const obstacle = findObstacle();
    if (obstacle === undefined) return;
    process.stdout.write(`      skipped: ${obstacle}\n`);
    this.skip();
  });

  for (const seed of seeds) {
    for (const [index, [name, strike]] of Object.entries(faults).entries()) {
      it(`after ${name}, seed ${seed}`, () => run(100 * seed + index, strike));
    }
  }
});

async function run(seed: number, strike: (scene: Scene) => Promise<void>): Promise<void> {
  const random = new SeededRandom(seed);
  const { machines, close } = await createMachines(3);
  const traffic = (Object.keys(workloads) as WorkloadName[]).map((name) => new Traffic(name));
  const consume = (name: WorkloadName, id: number): void =>
    traffic.find((one) => one.name === name)?.history.consume(id);
  const nodes = machines.map((machine) => new NodeProcess(machine, machines, consume));
  const victim = pickRandom(random, nodes);
  const allWork = (): Promise<void> => {
    for (const one of traffic) one.mark();
    return untilRight(nodes, async () => traffic.map((one) => one.findStall(writesInARow)));
  };
  const allIsKept = (): Promise<void> =>
    untilRight(nodes, () => Promise.all(traffic.flatMap((one) => nodes.map((node) => one.check(node)))));
  try {
    await Promise.all(nodes.map((node) => node.start()));
    await allIsKept();
    for (const one of traffic) one.start(nodes);
    await allWork();
    victim.note(`the fault begins at ${new Date().toISOString()}\n`);
    await strike({ victim, others: nodes.filter((node) => node !== victim), random });
    const healedAt = performance.now();
    await allWork();
    const seconds = ((performance.now() - healedAt) / 1000).toFixed(1);
    await Promise.all(traffic.map((one) => one.stop()));
    await allIsKept();
    const confirmed = traffic.reduce((sum, { history }) => sum + history.confirmed, 0);
    process.stdout.write(`      ${confirmed} confirmed writes; all worked ${seconds} s after the repair\n`);
  } catch (error) {
    throw new Error(`the fault hit ${victim.machine.name}; the logs are in ${saveLogs(nodes)}`, { cause: error });
  } finally {
    await Promise.all(nodes.map((node) => node.end('SIGKILL')));
    await Promise.all(traffic.map((one) => one.stop()));
    await close();
  }
}

/** Merges and consumers need time after a repair, so only what is still wrong at the end counts. */
async function untilRight(nodes: readonly NodeProcess[], look: () => Promise<(string | undefined)[]>): Promise<void> {
  const endAt = performance.now() + patienceMs;
  for (;;) {
    const wrong = (await look()).filter((one) => one !== undefined);
    assert.deepEqual(
      nodes.flatMap(({ crash }) => crash ?? []),
      [],
    );
    if (wrong.length === 0) return;
    if (performance.now() > endAt) assert.fail(wrong.join('\n'));
    await pause(250);
  }
}

function saveLogs(nodes: readonly NodeProcess[]): string {
  const folder = mkdtempSync(join(tmpdir(), 'scalebus-fault-logs-'));
  for (const { machine, log } of nodes) writeFileSync(join(folder, `${machine.name}.log`), log);
  return folder;
}
