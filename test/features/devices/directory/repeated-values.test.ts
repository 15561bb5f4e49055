import assert from 'node:assert/strict';
import { startFleet } from './fleet-fixture.js';

describe('the values of devices that repeat their reports', () => {
  it('can be read at once and are stored in turn, while other properties and first reports are stored in a second @slow', async () => {
    const { fleet, cluster, devices } = await startFleet();
    const names = Array.from({ length: 150 }, (_, at) => `p/${at}`);
    const all = names.map((name) => fleet.connect('n2', name).say('report', { t: 1 }));
    const quiet = fleet.connect('n2', 'p/quiet').subscribe();
    const read = (...wanted: string[]): Promise<unknown[]> =>
      cluster.settle(Promise.all(wanted.map(async (name) => (await devices.read(name)).properties)));
    await cluster.pass(2000);
    for (const device of all) device.say('report', { t: 2 });
    await cluster.pass(9000);
    for (const device of all) device.say('report', { t: 3 });
    assert.deepEqual(await read('p/148'), [{ t: 3 }]);
    all.at(-1)?.say('report', { door: 'open' });
    quiet.say('report', { t: 3 });
    await cluster.pass(1500);
    cluster.kill('n2', 'reset');
    await cluster.pass(8000);
    assert.deepEqual(await read('p/0', 'p/148', 'p/149', 'p/quiet'), [
      { t: 3 },
      { t: 2 },
      { t: 3, door: 'open' },
      { t: 3 },
    ]);
  }).timeout(120_000);
});
