import assert from 'node:assert/strict';
import { call, channel, connectRsocket, defineService, oneWay, type RsocketServer, stream } from '../../src/index.ts';
import { quickJava } from '../../bench/harness/java-flags.ts';
import { buildJava, type JavaBuild, startJava } from '../../bench/harness/java.ts';
import type { LineProcess } from '../../bench/harness/line-process.ts';
import { skipBecause } from './needs.ts';
import { startShop } from './languages/shop-cluster.ts';

interface Order {
  readonly item: string;
  readonly count: number;
}

const methods = { twice: call<Order, Order>(), split: stream<Order, Order>() };
const shop = defineService('shop', { version: '1.0.0', methods });
const fullShop = defineService('shop', {
  version: '1.0.0',
  methods: { ...methods, twiceEach: channel<Order, Order>(), note: oneWay<Order>() },
});
const tea = (count: number): Order => ({ item: 'thé', count });
const timeoutMs = 60_000;

describe('Java programs', function javaPrograms() {
  this.timeout(300_000);
  const running: { stop(): Promise<void> }[] = [];
  const builds = new Map<string, JavaBuild>();
  afterEach(async () => {
    for (const part of running.splice(0).toReversed()) await part.stop();
  });

  function start(context: Mocha.Context, project: string, folder: string, name: string): LineProcess {
    const build = builds.get(name) ?? buildJava({ project, files: [`${folder}/${name}.java`] });
    builds.set(name, build);
    if ('missing' in build) return skipBecause(context, build.missing);
    const program = startJava(build.classPath, [...quickJava, name]);
    running.push(program);
    return program;
  }

  it('with Spring Boot serve all four kinds of methods', async function spring() {
    const java = start(this, 'test/servers/spring', 'test/servers/spring', 'SpringShop');
    const address = `127.0.0.1:${await java.readLine()}`;
    const server = await connectRsocket({ address, timeoutMs, route: (service, method) => `${service}.${method}` });
    running.push(server);
    await checkShop(server);
    const client = server.client(fullShop);
    assert.deepEqual(await collect(client.twiceEach([tea(1), tea(2)])), [tea(2), tea(4)]);
    await client.note({ item: 'jam', count: 3 });
    assert.equal(await java.readLine(), 'Order[item=jam, count=3]');
  });

  it('with Spring Boot call all four kinds of methods on another node, with a token', async function requester() {
    const java = start(this, 'test/servers/spring', 'test/servers/spring', 'SpringShop');
    const cluster = await startShop();
    running.push(cluster);
    const noted = new Promise((note) => {
      cluster.back.rpc.register(
        fullShop,
        {
          twice,
          split: ({ count }) => Array.from({ length: count }, () => tea(1)),
          async *twiceEach(orders) {
            for await (const order of orders) yield twice(order);
          },
          note,
        },
        { id: 'full' },
      );
    });
    await cluster.front.rpc.whenAvailable(fullShop);
    await java.readLine();
    java.writeLine(`${cluster.front.address.split(':')[1]} ${cluster.token}`);
    assert.equal(await java.readLine(), 'Order[item=tea, count=4]');
    assert.equal(await java.readLine(), '1000');
    assert.equal(await java.readLine(), '[Order[item=tea, count=4], Order[item=jam, count=10]]');
    assert.match(await java.readLine(), /an unexpected error occurred \(log id/);
    assert.deepEqual(await noted, { item: 'tea', count: 2 });
  });

  it('with plain rsocket-java call a service on another node with a token, as languages.md shows', async function plain() {
    const build = builds.get('SpringShop') ?? buildJava({ project: 'test/servers/spring', files: [] });
    if ('missing' in build) skipBecause(this, build.missing);
    const cluster = await startShop();
    running.push(cluster);
    const { stdout } = await cluster.run('java', ...quickJava, '-cp', build.classPath, cluster.save('Price.java'));
    assert.match(stdout, /^\{"cents":350\}$/m);
  });

  it('with ScaleCube serve calls and streams, at its defaults and with TCP and JSON', async function scalecube() {
    const java = start(this, 'bench/peers/java/scalecube', 'test/servers', 'ScalecubeServer');
    for (const [scheme, metadata] of [
      ['ws://', 'scalecube'],
      ['', 'scalecube-json'],
    ] as const) {
      const server = await connectRsocket({
        address: `${scheme}127.0.0.1:${await java.readLine()}`,
        metadata,
        timeoutMs,
      });
      running.push(server);
      await checkShop(server);
      await assert.rejects(server.client(shop).twice(tea(-1)), { details: { errorType: 500, errorCode: 500 } });
      assert.throws(() => server.client(fullShop), { code: 'invalid-options' });
    }
  });
});

async function checkShop(server: RsocketServer): Promise<void> {
  const client = server.client(shop, { timeoutMs });
  assert.deepEqual(await client.twice(tea(2), { headers: { user: 'ada' } }), tea(4));
  const item = 'x'.repeat(200_000);
  assert.deepEqual(await client.twice({ item, count: 1 }), { item, count: 2 });
  const parts = Array.from({ length: 1000 }, (_, index) => tea(index + 1));
  assert.deepEqual(await collect(client.split(tea(1000), { credit: 7 })), parts);
  const failure = { code: 'remote', message: /the count is negative/ };
  await assert.rejects(client.twice(tea(-1)), failure);
  await assert.rejects(collect(client.split(tea(-1))), failure);
}

function twice({ item, count }: Order): Order {
  if (count < 0) throw new Error('the count is negative');
  return { item, count: count * 2 };
}

async function collect<T>(items: AsyncIterable<T>): Promise<T[]> {
  const all: T[] = [];
  for await (const item of items) all.push(item);
  return all;
}
