import assert from 'node:assert/strict';
import { call, defineService } from '../../../src/cluster/rpc/contract.ts';
import { ClusterError } from '../../../src/base/errors.ts';
import { sleep } from '../../../src/base/time/waiting.ts';
import type { ClusterNode } from '../../../src/index.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';

const service = defineService('work', {
  version: '1.0.0',
  methods: { begin: call<undefined>(), ask: call<undefined, string>() },
});

// Simulated timers carry no call, but an `await` does.
describe('background work that a handler starts', () => {
  let cluster: SimCluster;
  let node: ClusterNode;
  let outcomes: string[];

  beforeEach(async () => {
    [cluster, outcomes] = [new SimCluster(1, ['a']), []];
    node = await cluster.settle(cluster.start('a', { data: 'data', registry: true }));
  });

  async function askLate(): Promise<void> {
    await sleep(node.parts.clock, 1500);
    const asked = node.rpc.client(service).ask(undefined);
    outcomes.push(await asked.catch((error: unknown) => ClusterError.from(error, 'internal').code));
  }

  async function run(begin: () => void | Promise<void>): Promise<readonly string[]> {
    node.rpc.register(service, { begin, ask: () => 'answered' });
    await cluster.settle(Promise.allSettled([node.rpc.client(service, { timeoutMs: 1000 }).begin(undefined)]));
    await cluster.until(() => outcomes.length > 0);
    return outcomes;
  }

  it('has no time left while the handler itself runs past its deadline', async () => {
    assert.deepEqual(await run(askLate), ['deadline-exceeded']);
  });

  it('has its own deadlines once the handler has responded', async () => {
    assert.deepEqual(await run(() => void askLate()), ['answered']);
  });

  it('has its own deadlines once the handler has failed, even after its deadline', async () => {
    const begin = async (): Promise<void> => {
      void askLate();
      await sleep(node.parts.clock, 1200);
      throw new Error('too late');
    };
    assert.deepEqual(await run(begin), ['answered']);
  });

  it('still counts towards the call depth, so that an endless loop of calls ends', async () => {
    let count = 0;
    const beginAgain = async (): Promise<void> => {
      await sleep(node.parts.clock, 10);
      if ((count += 1) > 100) outcomes.push('endless');
      else await node.rpc.client(service).begin(undefined);
    };
    const note = (error: unknown): unknown => outcomes.push(ClusterError.from(error, 'internal').code);
    assert.deepEqual(await run(() => void beginAgain().catch(note)), ['call-depth']);
  });

  it('has its own deadlines in a resource, while the handler still runs', async () => {
    const kind = { check: () => undefined, start: () => askLate().then(() => ({ stop: () => undefined })) };
    const undefine = node.resources.define('late', { ...kind, start: () => ({ stop: () => undefined }) });
    await cluster.settle(node.resources.apply([{ file: 'f', text: 'kind: late\nname: x\n' }]));
    undefine();
    await cluster.pass(500);
    const begin = (): Promise<void> => {
      node.resources.define('late', kind);
      return sleep(node.parts.clock, 5000);
    };
    assert.deepEqual(await run(begin), ['answered']);
  });
});
