import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import * as fc from 'fast-check';
import { z } from 'zod';
import { openDocument } from '../../../src/state/resources/api/open-document.ts';
import { readSources } from '../../../src/state/resources/read-sources.ts';
import { headPath, ResourceLog } from '../../../src/state/resources/resource-log.ts';
import { Plant } from './plant.ts';

const config = (name: string, value: string | number): string => `kind: config\nname: ${name}\nvalue: ${value}\n`;
const texts = async (plant: Plant, node = 'a'): Promise<string[]> =>
  (await plant.settle(plant.node(node).resources.get())).map(({ text }) => text).toSorted();

describe('commands for resources', function () {
  this.timeout(120_000);

  const mistakes: readonly (readonly [string, RegExp])[] = [
    ['name: x\nkind: rul', /:7:1: kind: no selected node has the kind rul; this node has account, bridge, .*rule, /],
    ['kind: rule', /:6:1: name: give/],
    ['kind: rule\nname: r\nfrom: /a\nwhere: value >\nto: /b', /:9:15: expected/],
    ['kind: stream\nname: s\nretention:\n  bytes: 5\n  age: 1', /:10:3: retention.age: .*unit/],
    ['kind: stream\nname: s\nsync: never\ntopcs: [/a]', /:9:1: topcs: there is no such field/],
    ['kind: mqtt-broker\nname: b\nlisten: 0.0.0.0:1883', /:8:1: .*other machines/],
    ['kind: mqtt-gateway\nname: b\nprotocol: meter.js', /:8:1: protocol: .*!file/],
    ['kind: mqtt-gateway\nname: b\nProtocol: tasmota', /:8:1: Protocol: write this field as protocol/],
    ['kind: account\nname: e\nkey: short', /:8:1: key: give a string of at least 16 characters, not 5 characters$/],
    ['kind: account\nname: e\npasword: a very long secret text', /:8:1: pasword: there is no such field/],
    ['kind: account\nname: e\nkey: !hidden secret', /:8:6: .*write the value/],
    ['kind: account\nname: e\nkey: a very long secret text\nroles: [x]', /needs role\/x/],
    ['kind: role\nname: r\npublish: [/a, "/b/{"]', /:8:15: /],
    ['kind: config\nname: c\nmax: 1', /:8:1: max: .*"value"/],
    ['kind: config\nname: c\nvalue: 1\nnodes: zone=a', /:9:1: nodes: give/],
    ['kind: config\nname: c\nvalue: 1\nneeds: config/c', /:9:1: needs itself/],
    ['kind: config\nname: c\nvalue:\n\tmax: 1', /:9:1: .*tab/],
    [config('good', 2), /:7:1: .*also at plant.yaml:1/],
  ];
  for (const [text, message] of mistakes) {
    it(`commit nothing if the same apply contains ${JSON.stringify(text)}`, async () => {
      const plant = await Plant.of({ a: {} });
      await assert.rejects(plant.commit(config('good', 1), text), { code: 'invalid-options', message });
      assert.deepEqual(await texts(plant), []);
    });
  }

  it('reject a request while too many characters are queued, and accept it afterwards', async () => {
    const plant = await Plant.of({ a: {} });
    const sources = [{ file: 'f', text: config('c', 1), files: { unused: { base64: 'A'.repeat(9_000_000) } } }];
    const { resources } = plant.node('a');
    await plant.settle(resources.get());
    const both = await plant.settle(Promise.allSettled([resources.diff(sources), resources.diff(sources)]));
    assert.deepEqual(
      both.map((one) => (one.status === 'rejected' ? String(one.reason.code) : 'done')),
      ['done', 'overloaded'],
    );
    assert.equal((await plant.settle(resources.diff(sources))).length, 1);
  });

  it('roll back everything or one resource, by a new commit', async () => {
    const plant = await Plant.of({ a: {} });
    await plant.commit(config('x', 1), config('y', 1));
    await plant.commit(config('x', 2), config('y', 2), config('z', 2));
    assert.deepEqual(await plant.commit(config('z', 2)), { revision: 2, changes: [] });
    await plant.done(plant.resources.delete(['config/y']));
    await plant.done(plant.resources.rollback(undefined, 'config/x'));
    assert.deepEqual(await texts(plant), [config('x', 1), config('z', 2)]);
    await plant.done(plant.resources.rollback(1));
    assert.deepEqual(await texts(plant), [config('x', 1), config('y', 1)]);
    const history = await plant.settle(plant.resources.history('config/y'));
    assert.deepEqual(
      history.map(({ revision, changes }) => `${revision} ${changes[0]?.action}`),
      ['1 created', '2 changed', '3 deleted', '5 created'],
    );
    await assert.rejects(plant.settle(plant.resources.rollback(9)), /the history has 0 to 5/);
  });

  it('lose nothing when nodes commit concurrently, and keep the history small @slow', async () => {
    const plant = await Plant.of({ a: {}, b: {}, c: {} });
    const all = Array.from({ length: 240 }, (_, index) => config(`c${index}`, index));
    const commits = all.map((text, index) =>
      plant.node('abc'.charAt(index % 3)).resources.apply([{ file: 'f', text }]),
    );
    assert.equal(new Set((await plant.settle(Promise.all(commits))).map(({ revision }) => revision)).size, 240);
    await plant.add('d');
    assert.deepEqual(await texts(plant, 'd'), all.toSorted());
    assert.equal((await plant.settle(plant.node('a').registry.list('/resources/commits'))).entries.length, 140);
    await assert.rejects(plant.settle(plant.resources.rollback(1)), /the history has 101 to 240/);
    await plant.done(plant.resources.rollback(101));
    assert.equal((await texts(plant)).length, 101);
  });

  it('show nothing of a large commit whose writer is cut off, and delete its keys later @slow', async () => {
    const plant = await Plant.of({ a: {}, b: {} });
    const { registry } = plant.node('b');
    const values: unknown[] = [];
    plant.node('b').config.watch('large', z.string(), (value) => values.push(value));
    const large = 'a🙂'.repeat(200_000);
    const watch = registry
      .watch('/resources')
      .subscribe(({ type }) => type === 'changes' && plant.registry.cutOff('a'));
    await plant.pass(100);
    await assert.rejects(plant.commit(config('large', large)), { code: 'unavailable' });
    assert.notEqual((await plant.settle(registry.list('/resources'))).entries.length, 0);
    assert.deepEqual(await texts(plant, 'b'), []);
    watch.unsubscribe();
    plant.registry.reconnect('a');
    await plant.apply(config('large', large));
    await plant.apply(config('small', 1));
    assert.deepEqual(values, [large]);
    assert.equal((await plant.settle(registry.list('/resources/commits'))).entries.length, 8);
  });

  it('hide secrets', async () => {
    const plant = await Plant.of({ a: {} });
    await plant.commit(
      'kind: config\nname: c\nvalue:\n  a: { apiKey: hunter2, url: mysql://u:hunter2@db/x }\n  password: |\n    hunter2\n  user: u',
    );
    assert.deepEqual(await texts(plant), [
      'kind: config\nname: c\nvalue:\n  a: { apiKey: !hidden secret, url: !hidden secret }\n  password: !hidden secret\n  user: u\n',
    ]);
  });

  it('hide a secret in every spelling of its field', async () => {
    const plant = await Plant.of({ a: {} });
    await plant.commit(config('c', '{ pass_phrase: hunter2, Pass-Word: hunter2 }'));
    assert.deepEqual(await texts(plant), [config('c', '{ pass_phrase: !hidden secret, Pass-Word: !hidden secret }')]);
  });

  it('keep resources running if the registry has a newer format or is corrupt', async () => {
    const plant = await Plant.of({ a: {} });
    await plant.apply('{ kind: role, name: r }');
    for (const [head, code] of [
      ['{"format":3}', 'incompatible'],
      ['{', 'damaged'],
    ] as const) {
      await plant.settle(plant.node('a').registry.put(headPath, head));
      await assert.rejects(plant.commit(config('x', 1)), { code });
      const [report] = await plant.settle(plant.resources.status());
      assert.deepEqual([report?.state, report?.resources], ['failed', [{ id: 'role/r', state: 'ready' }]]);
    }
  });

  it('read format 1', () => {
    const keys: Record<string, string> = JSON.parse(readFileSync(new URL('format-1.json', import.meta.url), 'utf8'));
    const log = new ResourceLog().read(new Map(Object.entries(keys)));
    assert.deepEqual([...log.at(1).keys()], ['role/hall', 'config/table']);
    assert.deepEqual(
      Array.from(log.resources.values(), (one) => [one.nodes, openDocument(one).fields]),
      [[{ names: ['a'] }, { value: 'a,b\n' }]],
    );
  });

  it('return documents or errors for any input, and store what they have parsed @slow', async () => {
    const pieces = [
      '\n',
      '\r\n',
      '---',
      '...',
      ' ',
      '\t',
      '# c',
      '&a ',
      '*a',
      '!file ',
      '[',
      ']',
      '{',
      '|',
      '- ',
      'x: ',
      'nodes: ',
      '1',
      config('c', 1),
      '{ kind: k, name: n }',
    ];
    const property = fc.property(fc.array(fc.constantFrom(...pieces)), async (parts) => {
      const { drafts, faults } = await readSources([{ file: 'f', text: parts.join('') }], String);
      assert.ok(drafts.size + faults.length > 0 && faults.every(({ line, column }) => line > 0 && column > 0));
      for (const { resource } of drafts.values()) {
        const { fields, texts: typed } = openDocument(resource);
        assert.equal(JSON.stringify([fields, typed, []]), resource.digest);
      }
    });
    await fc.assert(property, { seed: 1, numRuns: 2000 });
  });
});
