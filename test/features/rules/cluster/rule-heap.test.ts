import { deepEqual, match } from 'node:assert/strict';
import { serveRules } from '../../../../src/features/rules/cluster/rule-service.ts';
import { ruleContract } from '../../../../src/features/rules/operations.ts';
import { hostOf } from '../../../../src/host/host-of.ts';
import { SimCluster } from '../../../../src/testing/sim-cluster.ts';

const named = (count: number): string =>
  `name: r\nfrom: /in\nsteps:\n${Array.from({ length: count }, (_, at) => `  - { name: n${at}, select: 1 }\n`).join('')}`;

/** A node that counts as if its heap had this size. */
async function start(limitBytes: number) {
  const cluster = new SimCluster(1, ['a']);
  const node = await cluster.start('a');
  Reflect.set(hostOf(node).environment, 'readHeap', () => ({ liveBytes: 0, limitBytes, isOld: true }));
  serveRules(node);
  await cluster.pass(500);
  return { cluster, rules: node.rpc.client(ruleContract) };
}

describe('the heap budget for checks and dry runs of rules', () => {
  it('fits 201 named steps of an operator', async () => {
    const { cluster, rules } = await start(256_000_000);
    deepEqual((await cluster.settle(rules.check({ text: named(201) }))).faults, []);
  });

  it('refuses a rule that is too large', async () => {
    const { cluster, rules } = await start(1_000_000);
    const request = { text: named(30), events: [] };
    for (const { faults } of [await cluster.settle(rules.check(request)), await rules.try(request)]) {
      match(faults.map(({ expected }) => expected).join(), /^a rule that fits into 125 kB of the heap/);
    }
  });

  it('is shared by concurrent checks, and released after them', async () => {
    const { rules } = await start(2_400_000);
    const countFaults = async (): Promise<number> => (await rules.try({ text: named(30), events: [] })).faults.length;
    deepEqual(new Set(await Promise.all([countFaults(), countFaults()])), new Set([0, 1]));
    deepEqual([await countFaults(), await countFaults()], [0, 0]);
  });
});
