import assert from 'node:assert/strict';
import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import mqtt, { type MqttClient } from 'mqtt';
import { readField } from '../../../src/base/errors.ts';
import { createNode } from '../../../src/index.ts';
import { key } from '../console/console-fixture.ts';
import { eventually } from '../process-fixture.ts';

describe('a node with a heap of 256 MB and no quotas', function suite() {
  this.timeout(240_000);
  let child: ChildProcess;
  let addresses: unknown;
  let folder: string;
  before(async () => {
    folder = mkdtempSync(join(tmpdir(), 'small-heap-'));
    const execArgv = ['--max-old-space-size=256'];
    child = fork('test/fixtures/small-heap-node.ts', [key, join(folder, 'hub')], { execArgv });
    [addresses] = await once(child, 'message');
  });
  after(async () => {
    if (child.kill('SIGKILL')) await once(child, 'exit');
    rmSync(folder, { recursive: true });
  });

  async function ask(part: 'metrics' | 'concerns' | 'events'): Promise<string> {
    child.send('report');
    const [report]: unknown[] = await once(child, 'message');
    return JSON.stringify(readField(report, part));
  }

  function connect(username: string, clientId: string): Promise<MqttClient> {
    const session = { clientId, clean: false, properties: { sessionExpiryInterval: 3600 } };
    const options = { username, password: key, protocolVersion: 5, reconnectPeriod: 0, ...session } as const;
    return mqtt.connectAsync(String(readField(addresses, 'broker')), options, false);
  }

  it('rejects an event and a record of five million empty objects from an edge, and accepts ordinary ones', async () => {
    const hub = [String(readField(addresses, 'hub'))];
    const edge = createNode({
      data: join(folder, 'edge'),
      name: 'hall',
      label: 'hall',
      port: 0,
      seeds: [],
      logger: false,
      edge: { hub, key },
    });
    await edge.start();
    const cross = (topic: string): Promise<unknown> =>
      eventually(
        `${topic} arrives`,
        async () => {
          edge.bus.publish(topic, 1);
          return (await ask('events')).includes(topic);
        },
        60_000,
      );
    try {
      await cross('/hall/first');
      edge.bus.publish(
        '/hall/readings',
        Array.from({ length: 50_000 }, (_, at) => ({ at, id: 'b1', value: 1.5 })),
      );
      const large = Array.from({ length: 5_000_000 }, () => ({}));
      edge.bus.publish('/hall/large', large);
      await cross('/hall/last');
      assert.equal(await ask('events'), JSON.stringify(['/hall/first', '/hall/readings', '/hall/last']));
      const kept = await edge.streams.define('kept', {});
      await kept.append(large, { topic: '/kept/large' });
      await kept.append(1, { topic: '/kept/last' });
      await eventually('the last record arrives', async () => (await ask('events')).includes('/kept/last'), 60_000);
      assert.doesNotMatch(await ask('events'), /large/);
      assert.match(await ask('concerns'), /a record on \/kept\/large was left out/);
    } finally {
      await edge.stop();
    }
  });

  it('rejects the account that fills it with stored sessions, reports that, and serves others', async () => {
    const open = async (number: number): Promise<void> => {
      const client = await connect('hall', `s${number}`);
      const filters = Array.from({ length: 1000 }, (_, at) => `hall/${number}-${at}/${'a/'.repeat(27)}+`);
      await client.subscribeAsync(filters, { qos: 1 }).finally(() => client.end(true));
    };
    const outcomes: string[] = [];
    for (let number = 0; number < 60; number += 1) {
      outcomes.push(...(await Promise.allSettled([open(number)])).map(({ status }) => status));
    }
    assert.deepEqual([outcomes[0], outcomes.at(-1), child.exitCode], ['fulfilled', 'rejected', null]);
    assert.match(await ask('metrics'), /scalebus_quota_refusals_total\S+heap/);
    assert.match(await ask('concerns'), /near its heap limit, and takes nothing new from hall/);
    const other = await connect('other', 'other');
    await other.subscribeAsync('other/x', { qos: 1 });
    await other.endAsync();
  });
});
