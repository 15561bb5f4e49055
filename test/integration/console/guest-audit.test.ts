import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createProgram } from '../../../src/cli/commands.ts';
import type { AuditEntry } from '../../../src/host/audit-store.ts';
import { createMqttBroker } from '../../../src/index.ts';
import { auditOf } from '../../../src/host/node-audit.ts';
import { KeptTerminal } from '../../cli/cli-fixture.ts';
import { eventually } from '../process-fixture.ts';
import { Consoles } from './console-fixture.ts';

describe('the audit log and the command line', function audit() {
  this.timeout(120_000);
  const consoles = new Consoles();
  afterEach(() => consoles.stop());

  it('does not fail a change because a hook forbids the topic of the log', async () => {
    const node = await consoles.startNode({
      data: consoles.folder(),
      bus: { hooks: { allow: ({ topic }) => topic.startsWith('/plant/') } },
    });
    const code = await createProgram(new KeptTerminal()).run(['stream', 'define', 'log', '--node', node.address]);
    const entries = auditOf(node).read('define', 9);
    assert.deepEqual([code, ...entries.map(({ result }) => result)], [0, 'done']);
  });

  it('keeps the change of an administrator through a thousand job starts and registry writes @slow', async () => {
    const { node, client } = await consoles.start({ registry: true });
    await client.text('jobs/pause', { name: 'mail' });
    for (let round = 0; round < 20; round += 1) {
      const ids = Array.from({ length: 50 }, (_none, index) => `${round}-${index}`);
      await Promise.all(ids.map((id) => client.text('jobs/start', { name: 'mail', id })));
      await Promise.all(ids.map((value) => client.text('registry/put', { path: '/a', value })));
    }
    const count = (action: string): number => auditOf(node).read(action, 2000).length;
    assert.deepEqual([count('jobs/pause'), count('jobs/start') + count('registry/put')], [1, 1000]);
  });

  it('records each change once, also from a node without a console, and no value or password', async () => {
    const { node, client } = await consoles.start({ registry: true, data: consoles.folder() });
    await createMqttBroker(node, { listen: '127.0.0.1:0', devices: true }).start();
    const plain = await consoles.startNode({ data: consoles.folder() });
    await eventually('the services are known', () =>
      ['devices', 'mqtt', 'resources'].every((name) => plain.rpc.instances(`scalebus.${name}`).length > 0),
    );
    const file = join(consoles.folder(), 'people.yaml');
    writeFileSync(file, 'kind: account\nname: ben\nkey: a private key of some length');
    const run = (...words: string[]): Promise<number> =>
      createProgram(new KeptTerminal()).run([...words, '--node', plain.address]);
    await run('apply', '-f', file);
    const commands = {
      'device put pump/1 --secret password=private': 'devices/put pump/1: done',
      // A mistake in the JSON makes a text of the input.
      'call scalebus.devices put {"device":"pump/1","entry":{"secrets":{"password":"private"}}':
        'devices/put : invalid-value',
      'device ls': undefined,
      'pub /a private': undefined,
      'device command pump/* stop private': 'devices/command-all {"product":"pump","labels":{}} stop: done',
      'registry put /a private': 'registry/put /a: done',
      'registry put /a private --if-revision 0': 'registry/put /a: conflict',
      'stream define log': 'streams/log/define : done',
      'stream append log private': 'streams/log/append : done',
      'client deny c1': 'clients/deny client c1: done',
      'client kick c1': 'clients/kick c1: done',
      'client kick c1 --end-session': 'clients/end-session c1: done',
      'client rebalance': 'clients/rebalance : done',
      'delete rule/none': 'resources/delete rule/none: not-found',
      'retained rm a/#': 'retained/remove a/#: done',
      'retained rm a/#/b': 'retained/remove a/#/b: invalid-topic',
      'rule pause none': 'rules/pause none paused: not-found',
    };
    for (const command of Object.keys(commands)) await run(...command.split(' '));
    await client.text('devices/remove', { device: 'pump/1' });
    const [own, ...rows] = (await client.json<{ rows: AuditEntry[] }>('audit')).rows;
    assert.deepEqual([own?.node, own?.user, own?.action], ['n0', 'local', 'devices/remove']);
    const [applied = '', ...lines] = rows
      .map(({ action, subject, result }) => `${action} ${subject}: ${result}`)
      .toReversed();
    assert.match(applied, /^resources\/apply revision \d+: created account\/ben: done$/);
    assert.deepEqual(lines, Object.values(commands).filter(Boolean));
    for (const row of rows) assert.match(`${row.node} ${row.from} ${row.user}`, /^n1 127\.0\.0\.1 .*guest/);

    await run('drain', 'n1', '--force');
    assert.deepEqual(
      auditOf(plain)
        .read('drain', 9)
        .map(({ subject, result }) => [subject, result]),
      [['n1', 'done']],
    );
  });
});
