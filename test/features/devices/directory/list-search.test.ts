import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { pickRandom, type Random, SeededRandom } from '../../../../src/base/random.ts';
import { TurnBudget } from '../../../../src/base/time/turn-budget.ts';
import type { DeviceInfo, Devices } from '../../../../src/features/devices/api.ts';
import { loadDevices } from '../../../../src/features/devices/api/directory.ts';
import { matches, type ScopedQuery } from '../../../../src/features/devices/directory/device-info.ts';
import { RecordSieve } from '../../../../src/features/devices/directory/lists/record-sieve.ts';
import { OwnedRecords } from '../../../../src/features/devices/directory/owned-records.ts';
import { SimFleet } from '../../../testing/scenarios/devices/sim-fleet.ts';
import { DesiredReconciler } from '../../../../src/features/devices/desired/desired-reconciler.ts';
import { eachPage } from '../../../../src/host/operations/paging.ts';
import { SimCluster } from '../../../../src/testing/sim-cluster.ts';
import { addProduct, Thing } from '../desired/desired-fixture.ts';
import { startFleet } from './fleet-fixture.ts';

const products = ['p', 'p-2', 'Valve', 'tenant--acme.p', 'tenant--acme-2.p'];
const names = products.flatMap((product) => Array.from({ length: 30 }, (_, id) => `${product}/${id}`)).toSorted();
const texts = ['1', '10', 'pending', 'nord-öst', '北', 'fifteen letters', 'sixteen letters!', 'x'.repeat(40)];
const scopes = [['*'], ['p/*', 'Valve/7'], ['site=1', 'p/3'], ['tenant--acme.*'], ['tenant--acme.site=北'], []];

function drawQuery(random: Random): ScopedQuery {
  const draw = (): ScopedQuery =>
    pickRandom<ScopedQuery>(random, [
      {},
      { product: pickRandom(random, products) },
      { search: pickRandom(random, ['2', 'VALVE/1', 'acme', 'nothing']) },
      { state: pickRandom(random, ['online', 'offline', 'unknown'] as const) },
      { labels: { [pickRandom(random, ['site', 'SITE'])]: pickRandom(random, texts) } },
      { wanted: pickRandom(random, ['in-sync', 'pending', 'refused'] as const) },
      { scope: pickRandom(random, scopes) },
      { parent: 'hub/1' },
      { devices: [pickRandom(random, names), pickRandom(random, names)] },
    ]);
  return { ...draw(), ...(random.below(2) === 0 && draw()) };
}

async function listAll(devices: Devices, query: ScopedQuery): Promise<string[]> {
  const listed: string[] = [];
  for await (const page of eachPage((after) => devices.list({ ...query, after }))) {
    listed.push(...page.devices.map(({ device }) => device));
  }
  return listed;
}

/** The plain way, which asks for each device. */
async function readAll(devices: Devices, known: ReadonlySet<string>): Promise<readonly DeviceInfo[]> {
  return Promise.all([...known].toSorted().map((name) => devices.get(name)));
}

function select(infos: readonly DeviceInfo[], query: ScopedQuery): string[] {
  return infos.filter((info) => matches(query, info)).map(({ device }) => device);
}

async function change(fleet: SimFleet, random: Random, name: string): Promise<void> {
  const { devices } = fleet.cluster.node('n1');
  const labels = { site: pickRandom(random, texts), note: pickRandom(random, texts) };
  await devices.put(name, { labels, parent: random.below(9) === 0 ? 'hub/1' : '' });
  // A record with a `Map` has another form.
  if (random.below(9) === 0) await devices.command(name, 'a', new Map([[1, 2]]), { ifOffline: 'keep' });
  if (random.below(9) === 0) await devices.want(name, { own: 1 });
}

describe('the search of a node for a page of devices', function search() {
  this.timeout(120_000);
  afterEach(() => mock.restoreAll());

  for (const [seed, slots] of [
    [1, 4],
    [2, 32],
  ] as const) {
    it(`finds what a plain scan finds, while devices change and ${slots} slots move @slow`, async () => {
      const random = new SeededRandom(seed);
      const { fleet, cluster, devices } = await startFleet({ slots });
      const known = new Set(names);
      await cluster.settle(Promise.all(names.map((name) => change(fleet, random, name))));
      const things = names
        .filter((name) => name.startsWith('p-2/'))
        .map((name) => Thing.connect(fleet, 'n1', name, pickRandom(random, ['obey', 'refuse'] as const)));
      for (const thing of things) thing.publish('report', { on: 0 });
      const failing = (await loadDevices(cluster.node('n2'))).queries;
      for (let round = 0; round < 6; round += 1) {
        await cluster.settle(devices.want(pickRandom(random, ['p-2/*', 'site=1', 'site=10']), { on: round }));
        things.pop()?.close('lost');
        await cluster.pass(3000);
        if (round === 4) mock.method(failing, 'listOwned', () => Promise.reject(new Error('no response')));
        const infos = await cluster.settle(readAll(devices, known));
        const queries = Array.from({ length: 20 }, () => ({ ...drawQuery(random), limit: 1 + random.below(40) }));
        for (const { limit, ...query } of queries) {
          const expected = select(infos, query);
          assert.deepEqual(
            await cluster.settle(listAll(devices, { ...query, limit })),
            expected,
            JSON.stringify(query),
          );
          const { state: _state, search: _search, ...filter } = query;
          const counts = Object.values(await cluster.settle(devices.count(filter)));
          const count = counts.reduce((sum, one) => sum + one, 0);
          assert.equal(count, select(infos, filter).length, JSON.stringify(filter));
        }
        const changed = new Set(names.filter((name) => !name.startsWith('p-2/') && random.below(8) === 0));
        const changing = Array.from(changed, async (name) => {
          if (known.delete(name) && random.below(2) === 0) {
            await devices.remove(name);
            return;
          }
          known.add(name);
          return change(fleet, random, name);
        });
        const moving = round % 2 === 0 ? cluster.stop('n3') : fleet.start('n3');
        const listing = Promise.all(queries.map((query) => listAll(devices, query)));
        const [lists] = await cluster.settle(Promise.all([listing, moving, ...changing]));
        const isSame = (name: string): boolean => !changed.has(name);
        for (const [at, query] of queries.entries()) {
          assert.deepEqual(lists[at]?.filter(isSame), select(infos, query).filter(isSame), JSON.stringify(query));
        }
      }
    });
  }

  it('leaves a slot to its new owner if it moves during a pause', async () => {
    const { cluster, devices } = await startFleet({ slots: 32 });
    await cluster.settle(Promise.all(names.map((name) => devices.put(name))));
    const { queries } = await loadDevices(cluster.node('n3'));
    const before = await cluster.settle(queries.listOwned({ query: {}, after: '', limit: 1000 }));
    mock.method(TurnBudget.prototype, 'awaitTurn').mock.mockImplementationOnce(() => cluster.stop('n3'));
    const after = await cluster.settle(queries.listOwned({ query: {}, after: '', limit: 1000 }));
    assert.ok(before.items.length > 0);
    assert.deepEqual(after.items, []);
    assert.ok(after.slots.length < before.slots.length);
  });

  it('pauses early if records nearly match a label at every byte', () => {
    const sieve = new RecordSieve({ labels: { site: 'a'.repeat(15) } });
    const block = new Uint8Array(100_000).fill('a'.charCodeAt(0));
    assert.equal(sieve.passesRecord('p/1', { block, start: 0, length: block.length }, false), false);
    assert.ok(sieve.shouldYield);
  });

  describe('on one node', () => {
    let cluster: SimCluster;
    let devices: Devices;
    const pumps = Array.from({ length: 100 }, (_, id) => `p/${id}`);
    const list = (query: ScopedQuery): Promise<string[]> => cluster.settle(listAll(devices, query));

    beforeEach(async () => {
      cluster = new SimCluster(1, ['n1']);
      cluster.deviceSlots = 8;
      await cluster.settle(new SimFleet(cluster).start('n1'));
      ({ devices } = cluster.node('n1'));
      await cluster.settle(Promise.all(pumps.map((name, id) => devices.put(name, { labels: { floor: `${id}` } }))));
      await cluster.settle(devices.want('floor=1', { on: 5 }));
      await cluster.pass(3000);
    });

    it('decodes only the records that match a short label, a parent or a desired state', async () => {
      await cluster.settle(devices.put('p/1', { parent: 'hub/1' }));
      const reading = mock.method(OwnedRecords.prototype, 'read');
      for (const query of [{ labels: { floor: '1' } }, { parent: 'hub/1' }, { wanted: 'pending' }] as const) {
        assert.deepEqual(await list(query), ['p/1']);
        assert.equal((await cluster.settle(devices.count(query))).unknown, 1);
      }
      assert.deepEqual(new Set(reading.mock.calls.map(({ arguments: [name] }) => name)), new Set(['p/1']));
    });

    it('returns the current desired state before the records have it', async () => {
      mock.method(OwnedRecords.prototype, 'walk', () => new Promise(() => undefined));
      await cluster.settle(devices.want('floor=2', { on: 5 }));
      assert.deepEqual(await list({ wanted: 'pending' }), ['p/1', 'p/2']);
    });

    it('returns the current desired state after a scan has failed', async () => {
      const reviewing = mock.method(DesiredReconciler.prototype, 'revise', () => assert.fail('no review'));
      await cluster.settle(devices.want('floor=2', { on: 5 }));
      await cluster.until(() => reviewing.mock.callCount() >= 8);
      assert.deepEqual(await list({ wanted: 'pending' }), ['p/1', 'p/2']);
    });

    it('returns the current desired state right after a model has changed', async () => {
      addProduct(cluster, { name: 'p', properties: { on: { type: 'integer', max: 1 } } });
      assert.deepEqual(await list({ wanted: 'refused' }), ['p/1']);
    });
  });
});
