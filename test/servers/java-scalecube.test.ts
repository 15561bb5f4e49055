import assert from 'node:assert/strict';
import { z } from 'zod';
import { call, channel, defineError, defineService, oneWay, stream } from '../../src/index.ts';
import { quickJava } from '../../bench/harness/java-flags.ts';
import { buildJava } from '../../bench/harness/java.ts';
import { eventually } from '../integration/process-fixture.ts';
import { password, type ShopCluster, startShop } from './languages/shop-cluster.ts';
import { skipBecause } from './needs.ts';

const order = z.object({ item: z.string(), count: z.int().min(0) });
type Order = z.infer<typeof order>;
const soldOut = defineError('sold-out');
const orders = defineService('orders', {
  version: '1.0.0',
  methods: {
    twice: call({ input: order, output: order }),
    split: stream<Order, Order>(),
    twiceEach: channel<Order, Order>(),
    note: oneWay<Order>(),
    findNothing: call<void, null>(),
    caller: call<void, string>(),
  },
});

const directory = 'test/servers/scalecube';
const projects = { '2.13': `${directory}/2.13`, '2.10': 'bench/peers/java/scalecube' };

/** What `callAll` of ScalecubeClient.java prints. */
const outcomes = [
  /^300000$/,
  /^Order\[item=tea, count=4\]$/,
  /^1000$/,
  /^Order\[item=tea, count=2000\]$/,
  /^null$/,
  /^null$/,
  /^billing$/,
  /^BadRequestException 400 \[invalid-value\] .*count/,
  /^InternalServiceException 502 \[remote\] an unexpected error occurred \(log id/,
  /^BadRequestException 409 \[conflict\] sold-out/,
  /^ServiceUnavailableException 503 .*unknown is not served/,
];

describe('an unmodified ScaleCube client', function scalecube() {
  this.timeout(300_000);
  let cluster: ShopCluster;
  const notes: Order[] = [];

  before(async () => {
    cluster = await startShop();
    cluster.back.rpc.register(orders, {
      twice: ({ item, count }) => ({ item, count: count * 2 }),
      *split({ item, count }) {
        for (let at = 0; at < Math.abs(count); at += 1) yield { item, count: 1 };
        if (count < 0) throw new Error('the count is negative');
      },
      async *twiceEach(items) {
        for await (const { item, count } of items) {
          if (count === 0) throw soldOut.create();
          yield { item, count: count * 2 };
        }
      },
      note: (noted) => void notes.push(noted),
      findNothing: () => null,
      caller: (_input, { caller }) => caller,
    });
    await cluster.front.rpc.whenAvailable(orders);
  });
  after(() => cluster.stop());

  for (const [version, project] of Object.entries(projects)) {
    it(`of version ${version} logs in and calls another node, over WebSocket and TCP`, async function calls() {
      const files = [`${directory}/ScalecubeClient.java`, `${directory}/${version}/Connect.java`];
      const build = buildJava({ project, files });
      if ('missing' in build) skipBecause(this, build.missing);
      const args = ['ScalecubeClient', cluster.front.address.split(':')[1] ?? '', cluster.token, password];
      const { stdout } = await cluster.run('java', ...quickJava, '-cp', build.classPath, ...args);
      const lines = stdout.trimEnd().split('\n');
      const logins = [/^ForbiddenException 403 .*the API token/, /^RejectedSetupException wrong user/];
      const expected = [...outcomes, ...outcomes, ...outcomes, ...logins];
      assert.equal(lines.length, expected.length, stdout);
      for (const [at, pattern] of expected.entries()) assert.match(lines[at] ?? '', pattern);
      await eventually('the one-way calls have arrived', () => notes.length === 3);
      assert.deepEqual(notes.splice(0)[2], { item: 'tea', count: 3 });
    });
  }

  it('runs the example of languages.md', async function guide() {
    const build = buildJava({ project: projects['2.13'], files: [cluster.save('ShopClient.java')] });
    if ('missing' in build) skipBecause(this, build.missing);
    const { stdout } = await cluster.run('java', ...quickJava, '-cp', build.classPath, 'ShopClient');
    assert.match(stdout, /^Price\[cents=350\]$/m);
  });
});
