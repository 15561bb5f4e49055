import assert from 'node:assert/strict';
import { type Arrival, SimTarget } from '../../testing/scenarios/bridges/sim-target.ts';
import { callWire } from '../../../src/host/operations/call-nodes.ts';
import type { ConnectionTest } from '../../../src/host/resource-kind.ts';
import { test } from '../../../src/state/resources/api/resource-changes.ts';
import { Plant } from './plant.ts';

const bridge = (fields: string): string => `kind: bridge\nname: up\nforwards: [/plant/**]\n${fields}\n`;

describe('a connection test', () => {
  let plant: Plant;
  let target: SimTarget;
  let arrivals: Arrival[];
  const run = (text: string): Promise<readonly ConnectionTest[]> =>
    plant.settle(callWire(plant.node('a').rpc, test, [{ file: 'up.yaml', text }], { node: 'a', timeoutMs: 30_000 }));

  beforeEach(async () => {
    plant = await Plant.of({ a: { data: 'data' }, b: { data: 'data' } });
    arrivals = [];
    target = new SimTarget(plant, 't0', arrivals);
    await plant.settle(target.listen());
  });

  it('logs in from a selected node, and neither sends, subscribes nor applies', async () => {
    const more = 'subscription: [cmd/#]\nwill: { topic: gone, payload: x }';
    const results = await run(bridge(`server: [tcp://t0, tcp://t0:1]\nnodes: [b]\nusername: u\npassword: p\n${more}`));
    assert.deepEqual(
      results.map(({ id, node, server, isReached }) => [id, node, server, isReached]),
      [
        ['bridge/up', 'b', 'tcp://t0', true],
        ['bridge/up', 'b', 'tcp://t0:1', false],
      ],
    );
    assert.deepEqual(
      target.logins.map(({ username, will, clean }) => [username, will, clean]),
      [['u', undefined, true]],
    );
    assert.deepEqual([arrivals, target.filters, await plant.settle(plant.resources.get())], [[], [], []]);
  });

  it('times out at its deadline, whatever the document specifies', async () => {
    target.set('stopped');
    const [result] = await run(bridge('server: tcp://t0\nconnectTimeout: 1h'));
    assert.deepEqual([result?.isReached, result?.note], [false, 'no answer within 10000 ms']);
  });

  it('leaves the session of the running bridge alone, and uses its stored password', async () => {
    const fields = 'server: tcp://t0\nclientId: own\nprobeClientId: own\nusername: u\npassword: ';
    await plant.apply(bridge(`${fields}stored-one`));
    await plant.pass(6000);
    const count = target.logins.length;
    const [same] = await run(bridge(`${fields}!hidden secret`));
    assert.match(same?.note ?? '', /running bridge is connected/);
    assert.equal(target.logins.length, count);
    await run(bridge(`${fields.replace('username: u', 'username: v')}!hidden secret`));
    assert.match(target.logins[count]?.clientId ?? '', /^own-test\w+$/);
    assert.equal(String(target.logins[count]?.password), 'stored-one');
    assert.equal((await plant.settle(plant.node('a').bridges.info('up'))).state, 'connected');
  });

  it('refuses the secrets that apply refuses, before it connects', async () => {
    await plant.apply(bridge('server: tcp://t0\npassword: stored-one').replace('name: up', 'name: other'));
    await plant.pass(6000);
    const count = target.logins.length;
    for (const password of ['${HOME}', '{ env: HOME }', '{ file: ../elsewhere }', '!hidden secret']) {
      const text = bridge(`server: tcp://t0\npassword: ${password}`);
      await assert.rejects(plant.commit(text), { code: 'invalid-options' }, password);
      await assert.rejects(run(text), { code: 'invalid-options' }, password);
    }
    await assert.rejects(run(bridge('server: tcp://t0\nnodes: [away]')), /selects no node that is running/);
    await assert.rejects(run('kind: config\nname: c\nvalue: 1'), /documents of the kind bridge/);
    assert.equal(target.logins.length, count);
  });
});
