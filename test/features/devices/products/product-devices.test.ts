/** The compiler runs a part of these tests: `npm run types` fails when a line that is marked as an error compiles. */
import assert from 'node:assert/strict';
import { filter, map } from 'rxjs';
import { z } from 'zod';
import { type ClusterNode, defineProduct, loadProducts } from '../../../../src/index.ts';
import { productsOf } from '../../../../src/features/devices/api/node-products.ts';
import { devicesContract } from '../../../../src/features/devices/operations.ts';
import { SimCluster, withReplication } from '../../../../src/testing/sim-cluster.ts';
import { SimFleet } from '../../../testing/scenarios/devices/sim-fleet.ts';
import { collect, startFleet } from '../directory/fleet-fixture.ts';

const even = z.number().refine((value) => value % 2 === 0, 'give an even number');
const charger = defineProduct('charger', {
  properties: {
    temperature: z.number().max(150),
    since: z.iso.datetime().transform((text) => new Date(text)),
    amperes: { schema: even, unit: 'A', write: true },
  },
  events: { fault: { data: z.object({ code: z.string() }) }, opened: {} },
  commands: {
    limit: { input: z.object({ amperes: even }), output: z.object({ amperes: z.number().max(10).transform(String) }) },
    reset: {},
  },
  requests: { authorize: { input: z.string(), output: z.object({ until: z.string().transform(Number) }) } },
  settings: { phases: even },
});

const meter = defineProduct('meter', { ifInvalid: 'refuse', properties: { watts: even } });

export async function mistakes(node: ClusterNode): Promise<unknown[]> {
  const chargers = node.devices.of(charger);
  // @ts-expect-error -- there is no such command
  await chargers.command('c1', 'limt', { amperes: 6 });
  // @ts-expect-error -- the input has another field
  await chargers.command('c1', 'limit', { amps: 6 });
  // @ts-expect-error -- the input has another type
  await chargers.command('c1', 'limit', { amperes: '6' });
  // @ts-expect-error -- the input is needed
  await chargers.command('c1', 'limit');
  // @ts-expect-error -- the command takes no input
  await chargers.command('c1', 'reset', { hard: true });
  // @ts-expect-error -- there is no such command
  chargers.commandAll({}, 'limt', { amperes: 6 });
  // @ts-expect-error -- the property is read-only
  await chargers.command('c1', 'write', { temperature: 6 });
  // @ts-expect-error -- there is no such property
  await chargers.command('c1', 'read', ['temprature']);
  // @ts-expect-error -- the property is read-only
  await chargers.want('c1', { temperature: 6 });
  // @ts-expect-error -- the setting has another type
  await chargers.put('c1', { settings: { phases: 'two' } });
  // @ts-expect-error -- a product has no such part
  defineProduct('p', { comands: {} });
  // @ts-expect-error -- a value needs a schema
  defineProduct('p', { properties: { a: 'number' } });
  // @ts-expect-error -- the product has no writable property
  await node.devices.of(defineProduct('p', {})).want('a', { b: 1 });
  return [
    // @ts-expect-error -- a queued command has no output yet
    (await chargers.command('c1', 'limit', { amperes: 6 }, { ifOffline: 'keep' })).output,
    // @ts-expect-error -- the caller gets the output of the schema
    (await chargers.command('c1', 'limit', { amperes: 6 })).output.amperes satisfies number,
    // @ts-expect-error -- there is no such property
    (await chargers.read('c1')).properties.temprature,
    // @ts-expect-error -- a report need not have each property
    charger.reports.subscribe(node.bus, ({ value }) => value.properties.temperature.toFixed()),
    // @ts-expect-error -- there is no such property
    charger.reports.observe(node.bus).pipe(map(({ value }) => value.properties.temprature)),
    // @ts-expect-error -- there is no such event
    charger.events.falt,
    // @ts-expect-error -- the data has no such field
    charger.events.fault.subscribe(node.bus, ({ value }) => value.data.text),
  ];
}

export async function mistakesOfGateways(node: ClusterNode): Promise<unknown> {
  // @ts-expect-error -- there is no such command
  await node.devices.connect(charger, 'c1', { commands: { limt: () => undefined } });
  // @ts-expect-error -- the input has no such field
  await node.devices.connect(charger, 'c1', { commands: { limit: ({ amps }) => ({ amperes: amps }) } });
  // @ts-expect-error -- the result has another type
  await node.devices.connect(charger, 'c1', { commands: { limit: () => true } });
  // @ts-expect-error -- there is no such request
  node.devices.respond(charger, { authorise: () => ({ until: '1' }) });
  // @ts-expect-error -- a handler returns the input of the schema
  node.devices.respond(charger, { authorize: () => ({ until: 1 }) });
  const session = await node.devices.connect(charger, 'c1');
  // @ts-expect-error -- there is no such property
  await session.report({ temprature: 1 });
  // @ts-expect-error -- the property has another type
  await session.report({ temperature: 'hot' });
  // @ts-expect-error -- there is no such event
  await session.event('falt', { code: 'E1' });
  // @ts-expect-error -- the data is needed
  await session.event('fault');
  // @ts-expect-error -- the input has another type
  await session.request('authorize', 7);
  // @ts-expect-error -- a child has the types of its own product
  await (await session.connect(meter, 'm1')).report({ temperature: 1 });
  // @ts-expect-error -- the property is read-only, and so has no desired value
  return (await session.request('wanted')).values.temperature;
}

describe('the session of a contract', () => {
  it('gives each receiver the output of its schema', async () => {
    const { cluster, devices } = await startFleet({ slots: 16 });
    const gateway = cluster.node('n2');
    const row = { until: '5', passwordHash: 'secret' };
    await cluster.settle(
      devices.respond(charger, { authorize: (card) => (card === 'a' ? row : ({} as never)) }).ready(),
    );
    const written: unknown[] = [];
    const session = await cluster.settle(
      gateway.devices.connect(charger, 'c1', {
        commands: { limit: ({ amperes }) => ({ amperes }), write: (values) => written.push(values.amperes) },
      }),
    );
    assert.equal((await cluster.settle(session.request('authorize', 'a'))).until satisfies number, 5);
    await assert.rejects(cluster.settle(session.request('authorize', 'b')), /does not fit its schema: until/);
    await assert.rejects(cluster.settle(session.request('authorize', 7 as never)), { code: 'invalid-value' });
    const untyped = await cluster.settle(gateway.devices.connect('charger', 'c2'));
    assert.deepEqual(await cluster.settle(untyped.request('authorize', 'a')), { until: '5' });

    const chargers = devices.of(charger);
    await cluster.settle(session.report({ temperature: 20, amperes: 6 }));
    await cluster.settle(session.report({ temperature: 21, amperes: undefined }));
    assert.deepEqual((await cluster.settle(chargers.read('c1'))).properties, { temperature: 21, amperes: 6 });
    assert.deepEqual((await cluster.settle(chargers.command('c1', 'limit', { amperes: 8 }))).output, { amperes: '8' });
    await cluster.settle(chargers.want('c1', { amperes: 16 }));
    await cluster.pass(5000);
    assert.deepEqual([written[0], (await cluster.settle(session.request('wanted'))).values], [16, { amperes: 16 }]);
  });

  it('loads the contract of a child, ends with its parent, and refuses a handler that the contract lacks', async () => {
    const { cluster, devices } = await startFleet({ slots: 16 });
    const session = await cluster.settle(devices.connect(charger, 'c1'));
    const child = await cluster.settle(session.connect(meter, 'm1'));
    await assert.rejects(cluster.settle(child.report({ watts: 7 })), /watts: give an even number/);
    await cluster.settle(session.close('lost'));
    assert.equal((await child.closed).reason, 'lost');
    const commands: object = { limt: () => undefined };
    await assert.rejects(devices.connect(charger, 'c1', { commands }), /has no command .*limt.*limit/);
  });
});

describe('the devices of a contract', () => {
  it('take typed commands from the only node that has the contract', async () => {
    const { cluster, fleet, devices } = await startFleet({ slots: 16 });
    const chargers = devices.of(charger);
    // These devices reply with the input of a command.
    fleet.connect('n2', 'charger/c1').subscribe();
    await cluster.pass(1000);
    const { output } = await cluster.settle(chargers.command('c1', 'limit', { amperes: 6 }));
    assert.equal(output.amperes satisfies string, '6');
    assert.deepEqual(await cluster.settle(chargers.command('c1', 'reset', undefined, { wait: 'sent' })), {
      status: 'sent',
    });
    await assert.rejects(cluster.settle(chargers.command('c1', 'limit', { amperes: 7 })), {
      code: 'invalid-value',
      message: /input\.amperes: give an even number/,
    });
    assert.equal(fleet.received.length, 2);
    await assert.rejects(cluster.settle(chargers.command('c1', 'limit', { amperes: 12 })), {
      code: 'invalid-value',
      message: /the result of limit\.amperes/,
      details: { reason: 'unknown-answer', output: { amperes: 12 } },
    });
    const sendAll = (amperes: number) => cluster.settle(collect(chargers.commandAll({}, 'limit', { amperes })));
    assert.deepEqual(await sendAll(8), [{ device: 'charger/c1', status: 'replied', output: { amperes: '8' } }]);
    assert.partialDeepStrictEqual(await sendAll(12), [
      { status: 'failed', reason: 'unknown-answer', output: { amperes: 12 } },
    ]);
  });

  it('have a typed result of a queued command', async () => {
    const { cluster, fleet, devices } = await startFleet({ slots: 16 });
    const chargers = devices.of(charger);
    await cluster.settle(chargers.put('c1'));
    const queued = await cluster.settle(chargers.command('c1', 'limit', { amperes: 6 }, { ifOffline: 'keep' }));
    assert.ok(queued.status === 'kept');
    fleet.connect('n2', 'charger/c1').subscribe();
    const result = await cluster.settle(chargers.result('c1', 'limit', queued.id));
    assert.ok(result.status === 'replied');
    assert.equal(result.output.amperes satisfies string, '6');
  });

  it('give a reader only values of their types, also from a gateway without the contract', async () => {
    const { cluster, fleet, node, devices } = await startFleet({ slots: 16 });
    const [hot, codes, errors] = [[] as unknown[], [] as string[], [] as unknown[]];
    node.bus.onFault((fault) => errors.push(fault));
    charger.reports
      .observe(node.bus)
      .pipe(
        filter(({ value }) => (value.properties.temperature ?? 0) > 70),
        map(({ captures, value }) => [captures.device, value.properties]),
      )
      .subscribe((one) => hot.push(one));
    charger.events.fault.subscribe(node.bus, ({ value }) => codes.push(value.data.code), { where: { device: 'c1' } });
    await cluster.pass(1000);
    const device = fleet.connect('n2', 'charger/c1');
    await cluster.settle(device.report({ temperature: 71, since: '1970-01-01T00:00:01Z', amperes: null, other: 1 }));
    await cluster.settle(device.report({ temperature: 72, amperes: 'many' }));
    device.publish('event/fault', { code: 'E1' });
    await cluster.pass(1000);
    assert.deepEqual([hot, codes, errors.length], [[['c1', { temperature: 71, since: new Date(1000) }]], ['E1'], 1]);
    const { properties, timesMs } = await cluster.settle(devices.of(charger).read('c1'));
    assert.deepEqual(properties, { temperature: 72, since: new Date(1000) });
    assert.deepEqual(Object.keys(timesMs).toSorted(), ['since', 'temperature']);
  });

  it('have typed settings and desired values', async () => {
    const { cluster, devices } = await startFleet({ slots: 16 });
    const chargers = devices.of(charger);
    await assert.rejects(cluster.settle(chargers.put('c1', { settings: { phases: 3 } })), /give an even number/);
    await cluster.settle(chargers.put('c1', { settings: { phases: 2 } }));
    await assert.rejects(cluster.settle(chargers.want('c1', { amperes: 7 })), /give an even number/);
    await cluster.settle(chargers.want('*', { amperes: 16 }));
    await cluster.pass(2000);
    const { settings, wanted } = await cluster.settle(chargers.get('c1'));
    assert.deepEqual([settings?.phases, wanted?.values.amperes], [2, 16]);
  });

  it('are a product of all nodes, and of the console, once the contract is applied', async () => {
    const cluster = new SimCluster(1, ['a', 'b']);
    cluster.deviceSlots = 16;
    const fleet = new SimFleet(cluster);
    await cluster.settle(cluster.start('a', withReplication(['a'])));
    await cluster.settle(fleet.start('b', { seeds: ['a:7700'] }));
    const [a, b] = [cluster.node('a'), cluster.node('b')];
    const { revision } = await cluster.settle(a.resources.apply([charger]));
    await cluster.settle(a.resources.wait(revision));
    await cluster.pass(2000);
    const listed = await cluster.settle(b.rpc.client(devicesContract).products());
    assert.deepEqual(listed[0]?.properties?.['amperes'], { type: 'number', unit: 'A', write: true });
    await assert.rejects(cluster.settle(b.devices.command('charger/c1', 'limt')), /has no command 'limt'/);
  });

  it('follow the model of a file with the same name, and also the schemas', async () => {
    const cluster = new SimCluster(1, ['a']);
    const node = await cluster.settle(cluster.start('a'));
    await cluster.settle(loadProducts(node, [{ file: 'charger.yaml', text: 'ifInvalid: refuse' }]));
    await cluster.settle(loadProducts(node, [charger]));
    const [product, other] = productsOf(node).all();
    assert.deepEqual([product?.model, other], [{ name: 'charger', ifInvalid: 'refuse' }, undefined]);
    assert.equal(product?.checkReport({ amperes: 7 }).isRefused, true);
    assert.throws(() => node.devices.of('charger' as never), /give what defineProduct returns/);
  });
});
