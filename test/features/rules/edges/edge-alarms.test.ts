import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { PushQueue } from '../../../../src/base/collections/push-queue.ts';
import { Pending } from '../../../../src/base/pending.ts';
import { toJson } from '../../../../src/base/plain-json.ts';
import { alarmToDevice } from '../../../../src/cluster/access/alarm-device.ts';
import type { Alarm, AlarmPage } from '../../../../src/features/rules/api/rule-state.ts';
import { clusterAlarms } from '../../../../src/features/rules/cluster/cluster-alarms.ts';
import { alarmMirrorsOf } from '../../../../src/features/rules/edges/alarm-mirrors.ts';
import { readEdgeAlarm } from '../../../../src/features/rules/edges/read-edge-alarm.ts';
import { alarmsContract } from '../../../../src/features/rules/operations.ts';
import { hostOf } from '../../../../src/host/host-of.ts';
import { HttpClient, type HttpRequest } from '../../../../src/io/http-client/http-client.ts';
import { sentToText } from '../../../console/sent-text.ts';
import type { PairOptions } from '../../edge/edge-pair.ts';
import { EdgeSite, leakRule } from '../../edge/edge-site.ts';

const sides = ['hub', 'edge'] as const;
const toLine = ({ rule, key, edge, seen }: Alarm): string =>
  [rule, key, edge, seen && 'seen'].filter(Boolean).join(' ');

/** The recipient is written alike on both sides. Only the text says which side has sent a message. */
function notifyRule(url: string, more = '', webhook = 'http://web/ops'): string {
  return leakRule(undefined, 'leak', `notify: { webhook: "${webhook}", text: "${url} {alarm.change}", ${more} }`);
}

async function openSite(options?: PairOptions): Promise<EdgeSite> {
  const site = new EdgeSite(options);
  await site.start();
  return site;
}

async function lines(site: EdgeSite, side: 'hub' | 'edge'): Promise<readonly string[]> {
  return (await site.alarms(side)).map(toLine);
}

describe('the alarms of an edge at its hub @slow', () => {
  it('are listed, acknowledged and cleared at a hub that has no rule, under the names of the hub', async () => {
    const site = await openSite({ account: { prefix: '/hall' } });
    await site.apply('edge', leakRule());
    await site.report('leak/k1', { wet: true }, 5000);
    const service = site.hub.rpc.client(alarmsContract);
    const { alarms, total } = await site.settle(service.list({}));
    assert.deepEqual([alarms.map(toLine), alarms.map(alarmToDevice), total], [['leak k1 edge1'], ['leak/hall/k1'], 1]);
    await site.settle(service.acknowledge({ rule: 'leak', key: 'k1', id: alarms[0]?.id, by: 'ann' }));
    assert.deepEqual([await lines(site, 'hub'), await lines(site, 'edge')], [['leak k1 edge1 seen'], ['leak k1 seen']]);
    await site.settle(service.clear({ rule: 'leak', key: 'k1' }));
    assert.deepEqual([await lines(site, 'hub'), await lines(site, 'edge')], [[], []]);
  });

  it('stay listed during a cut, in which they cannot be changed, and are corrected afterwards', async () => {
    const site = await openSite();
    await site.apply('edge', leakRule());
    await site.report('leak/k1', { wet: true }, 5000);
    await site.cut();
    await site.report('leak/k1', { wet: false });
    await site.report('leak/k2', { wet: true });
    assert.deepEqual(await lines(site, 'hub'), ['leak k1 edge1']);
    const acknowledged = clusterAlarms(site.hub).acknowledge({ rule: 'leak', key: 'k1' });
    await assert.rejects(site.settle(acknowledged), { code: 'unavailable', message: /edge1 is not connected/ });
    await site.mend();
    assert.deepEqual(await lines(site, 'hub'), ['leak k2 edge1']);
  });

  it('are listed once if the hub has them too, on pages of any size', async () => {
    const site = await openSite();
    await site.apply('hub', leakRule(), leakRule(undefined, 'a-hub'));
    await site.apply('edge', leakRule(), leakRule(undefined, 'b-edge'));
    for (const id of ['k1', 'k2']) await site.report(`leak/${id}`, { wet: true }, 3000);
    const expected = ['a-hub k1', 'a-hub k2', 'b-edge k1 edge1', 'b-edge k2 edge1', 'leak k1 edge1', 'leak k2 edge1'];
    for (const limit of [1, 2, 3, 100]) {
      const found: string[] = [];
      for (let after: string | undefined = ''; after !== undefined;) {
        const page: AlarmPage = await site.settle(clusterAlarms(site.hub).list({ after, limit }));
        assert.equal(page.total, expected.length);
        found.push(...page.alarms.map(toLine));
        after = page.next;
      }
      assert.deepEqual(found, expected);
    }
  });

  it('share their acknowledgement with those of the hub, also across a cut', async () => {
    const site = await openSite();
    for (const side of sides) await site.apply(side, leakRule());
    for (const id of ['k1', 'k2', 'k3', 'k4']) await site.report(`leak/${id}`, { wet: true }, 3000);
    const acknowledge = (side: 'hub' | 'edge', key: string): Promise<Alarm> =>
      site.settle(clusterAlarms(site[side]).acknowledge({ rule: 'leak', key }));
    await acknowledge('hub', 'k1');
    assert.equal((await lines(site, 'edge'))[0], 'leak k1 seen');
    await site.cut();
    await acknowledge('hub', 'k2');
    await acknowledge('edge', 'k3');
    await site.mend();
    for (const side of sides) {
      assert.deepEqual(
        (await site.alarms(side)).map(({ seen }) => seen),
        [true, true, true, false],
      );
    }
  });

  it('are dropped by a node of the hub when the edge connects to another one', async () => {
    const site = await openSite({ others: ['hub2'] });
    const other = await site.settle(site.cluster.start('hub2', { accounts: { edge1: 'the key of the first edge' } }));
    await site.apply('edge', leakRule());
    await site.report('leak/k1', { wet: true }, 5000);
    await site.cut();
    alarmMirrorsOf(hostOf(other)).serve(new PushQueue(), other.parts.access.principalOf('edge1'));
    await site.cluster.pass(5000);
    assert.deepEqual(await lines(site, 'hub'), []);
    await site.settle(site.cluster.stop('hub2'), 60_000);
    assert.deepEqual(await lines(site, 'hub'), []);
  });

  it('get their current values less often than their changes', async () => {
    const site = await openSite();
    await site.apply('edge', leakRule('raise: value.properties.level > 10'));
    const seen = new Set<unknown>();
    for (let level = 11; level < 31; level += 1) {
      await site.report('leak/k1', { level }, 2500);
      seen.add((await site.alarms('hub'))[0]?.readings?.[0]?.current);
    }
    assert.equal(seen.size, 2);
    await site.cluster.pass(35_000);
    assert.equal((await site.alarms('hub'))[0]?.readings?.[0]?.current, 30);
  });

  it('are limited to what the account may publish, and to valid ones', async () => {
    const site = await openSite({ account: { publish: ['/device/**', '/alarm/leak/*'], devices: ['leak/k1'] } });
    await site.apply('edge', leakRule(), leakRule(undefined, 'private'));
    for (const id of ['k1', 'k2']) await site.report(`leak/${id}`, { wet: true }, 3000);
    assert.deepEqual(await lines(site, 'hub'), ['leak k1 edge1']);
    const [[alarm], edge] = [await site.alarms('edge'), site.hub.parts.access.principalOf('edge1')];
    const mistakes = [{ severity: 'x' }, { deliveries: 1 }, { tenant: 'acme' }, { rule: 'tenant--acme.leak' }];
    assert.notEqual(readEdgeAlarm(alarm, edge, ['/alarm/**']), undefined);
    for (const mistake of mistakes) {
      assert.equal(readEdgeAlarm({ ...alarm, ...mistake }, edge, ['/alarm/**']), undefined, toJson(mistake));
    }
  });
});

for (const [way, toDocuments] of [
  [
    'a receiver',
    (url: string) => [leakRule(), `{ kind: receiver, name: ops, webhook: { url: "${url}" }, groupWait: 1s }`],
  ],
  ['a notify step', (url: string) => [notifyRule(url)]],
] as const) {
  describe(`the messages of ${way} with the same rule at a hub and its edge @slow`, () => {
    let messages: string[];
    let failingPath: string | undefined;
    beforeEach(() => {
      [messages, failingPath] = [[], undefined];
      mock.method(HttpClient.prototype, 'request', async (request: HttpRequest) => {
        const text = sentToText(request.body ?? '');
        const path = /\/(?:hub|edge)\b/.exec(request.path + text)?.[0];
        const change = /"change":"(\w+)"/.exec(text)?.[1] ?? /raised|seen|cleared/.exec(text)?.[0];
        if (path !== failingPath) messages.push(`${path} ${change}`);
        return { status: path === failingPath ? 500 : 200, contentType: '', text: '', bytes: new Uint8Array() };
      });
    });
    afterEach(() => mock.reset());

    async function openWith(edgeDocuments: readonly string[] = toDocuments('http://web/edge')): Promise<EdgeSite> {
      const site = await openSite();
      await site.apply('hub', ...toDocuments('http://web/hub'));
      await site.apply('edge', ...edgeDocuments);
      return site;
    }

    it('are sent once', async () => {
      const site = await openWith();
      await site.report('leak/k1', { wet: true }, 400_000);
      await site.report('leak/k1', { wet: false }, 400_000);
      assert.deepEqual(messages, ['/edge raised', '/edge cleared']);
    });

    it('announce an acknowledgement once, although it is copied later', async () => {
      const site = await openWith();
      await site.report('leak/k1', { wet: true }, 400_000);
      await site.cut();
      await site.settle(clusterAlarms(site.edge).acknowledge({ rule: 'leak', key: 'k1' }));
      await site.cluster.pass(10_000);
      await site.mend(400_000);
      assert.deepEqual(await lines(site, 'hub'), ['leak k1 edge1 seen']);
      assert.deepEqual(messages, ['/edge raised', '/edge seen']);
    });

    it('announce an acknowledgement on both sides if it is made at the hub in a cut', async () => {
      const site = await openWith();
      await site.report('leak/k1', { wet: true }, 400_000);
      await site.cut();
      await site.settle(clusterAlarms(site.hub).acknowledge({ rule: 'leak', key: 'k1' }));
      await site.cluster.pass(10_000);
      await site.settle(site.cluster.stop('hub'), 60_000);
      await site.startHub();
      await site.mend(400_000);
      assert.deepEqual(await lines(site, 'edge'), ['leak k1 seen']);
      await site.cut();
      await site.cluster.pass(400_000);
      await site.mend();
      await site.report('leak/k1', { wet: false }, 400_000);
      assert.deepEqual(messages.slice(0, 3), ['/edge raised', '/hub seen', '/edge seen']);
      assert.deepEqual(messages.slice(3).toSorted(), [
        '/edge cleared',
        ...(way === 'a receiver' ? ['/hub cleared'] : []),
      ]);
    });

    for (const wet of [false, true]) {
      it(`end with the true state of an alarm that ${wet ? 'lasts' : 'ends'} while the connection stalls`, async () => {
        const site = await openWith();
        await site.report('leak/k1', { wet: false }, 10_000);
        site.cluster.network.faults.isolate('edge');
        await site.report('leak/k1', { wet: true }, 1500);
        await site.report('leak/k1', { wet }, 12_000);
        await site.mend(400_000);
        assert.equal(messages[0], '/edge raised');
        assert.match(messages.at(-1) ?? '', wet ? /raised/ : /cleared/);
      });
    }

    it('are sent once for an alarm just before the end of a cut', async () => {
      const site = await openWith();
      await site.cut();
      await site.report('leak/k1', { wet: true }, 1500);
      await site.report('leak/k1', { wet: false }, 200);
      await site.mend(400_000);
      assert.deepEqual(messages, ['/edge raised', '/edge cleared']);
    });

    it('include a raise that only the hub makes, just after an end', async () => {
      const site = await openSite();
      const [rule = '', ...others] = toDocuments('http://web/hub');
      await site.apply('hub', rule.replace('.wet', '.wet || value.properties.damp'), ...others);
      await site.apply('edge', ...toDocuments('http://web/edge'));
      await site.report('leak/k1', { wet: true, damp: false }, 400_000);
      await site.report('leak/k1', { wet: false, damp: false }, 5000);
      await site.report('leak/k1', { wet: false, damp: true }, 6000);
      assert.deepEqual(messages, ['/edge raised', '/edge cleared', '/hub raised']);
    });

    it('do not announce an end while the alarm of the edge lasts', async () => {
      const site = await openSite();
      const withLimit = (text: string, limit: number): string => text.replace('.wet', `.level > ${limit}`);
      await site.apply('hub', ...toDocuments('http://web/hub').map((text) => withLimit(text, 90)));
      await site.apply('edge', ...toDocuments('http://web/edge').map((text) => withLimit(text, 80)));
      for (const level of [85, 95, 85]) await site.report('leak/k1', { level }, 400_000);
      assert.deepEqual(messages, ['/edge raised', '/hub raised']);
      await site.report('leak/k1', { level: 50 }, 400_000);
      assert.deepEqual(messages.slice(2), way === 'a receiver' ? ['/edge cleared', '/hub cleared'] : ['/edge cleared']);
    });

    it('are sent once, and their alarm is listed and acknowledged as one, if the edge has a prefix', async () => {
      const site = await openSite({ account: { prefix: '/hall' } });
      await site.apply('hub', ...toDocuments('http://web/hub').map((text) => text.replace('/device', '/hall/device')));
      await site.apply('edge', ...toDocuments('http://web/edge'));
      await site.report('leak/k1', { wet: true }, 400_000);
      await site.settle(clusterAlarms(site.hub).acknowledge({ rule: 'leak', key: 'k1' }));
      assert.deepEqual(
        [await lines(site, 'hub'), await lines(site, 'edge')],
        [['leak k1 edge1 seen'], ['leak k1 seen']],
      );
      await site.cluster.pass(400_000);
      await site.report('leak/k1', { wet: false }, 400_000);
      assert.deepEqual(messages, ['/edge raised', '/edge seen', '/edge cleared']);
    });

    if (way === 'a notify step') {
      it('are sent by both if their recipients differ', async () => {
        const site = await openWith([notifyRule('http://web/edge', '', 'http://web/caretaker')]);
        await site.report('leak/k1', { wet: true }, 10_000);
        assert.deepEqual(messages.toSorted(), ['/edge raised', '/hub raised']);
      });

      it('are sent by the hub if they only wait at the edge', async () => {
        const site = await openWith([notifyRule('http://web/edge', 'every: 1h, key: "\'all\'"')]);
        for (const key of ['k1', 'k2']) await site.report(`leak/${key}`, { wet: true }, 10_000);
        assert.deepEqual(messages, ['/edge raised', '/hub raised']);
      });
    }

    it('are sent by the hub if the edge has nobody to notify', async () => {
      const site = await openWith([leakRule()]);
      await site.report('leak/k1', { wet: true }, 400_000);
      await site.report('leak/k1', { wet: false }, 400_000);
      assert.deepEqual(messages, ['/hub raised', '/hub cleared']);
    });

    it('are sent by the hub if the edge fails to send them', async () => {
      const site = await openWith();
      failingPath = '/edge';
      await site.cluster.pass(60_000);
      await site.report('leak/k1', { wet: true }, 40_000);
      assert.deepEqual(messages, ['/hub raised']);
    });

    for (const lengthMs of [2000, 400_000]) {
      it(`are sent once for an alarm of ${lengthMs} ms that lay inside a cut`, async () => {
        const site = await openWith();
        await site.cut();
        await site.report('leak/k1', { wet: true }, lengthMs);
        await site.report('leak/k1', { wet: false }, 400_000);
        await site.mend(400_000);
        assert.deepEqual(messages, ['/edge raised', '/edge cleared']);
      });
    }

    it('end with the end of an alarm that the edge has forgotten in a long cut', async () => {
      const site = await openWith();
      await site.cut();
      await site.report('leak/k1', { wet: true }, 400_000);
      await site.report('leak/k1', { wet: false }, 1_000_000);
      await site.mend(400_000);
      assert.match(messages.at(-1) ?? '', /cleared/);
    });

    it('are not repeated in a cut or after a restart of the hub', async () => {
      const site = await openWith();
      await site.report('leak/k1', { wet: true }, 6000);
      await site.cut();
      await site.cluster.pass(400_000);
      await site.settle(site.cluster.stop('hub'), 60_000);
      await site.startHub();
      await site.cluster.pass(60_000);
      await site.mend();
      await site.settle(clusterAlarms(site.edge).acknowledge({ rule: 'leak', key: 'k1' }));
      await site.cluster.pass(15_000);
      await site.cut();
      await site.cluster.pass(400_000);
      await site.mend();
      await site.report('leak/k1', { wet: false }, 400_000);
      assert.deepEqual(messages, ['/edge raised', '/edge seen', '/edge cleared']);
    });

    if (way === 'a receiver') {
      it('are not repeated in a cut if the clock of the edge is behind', async () => {
        const site = await openWith();
        site.cluster.network.machine('edge').loop.setWallClock(-60_000);
        await site.report('leak/k1', { wet: true }, 6000);
        await site.cut();
        await site.cluster.pass(400_000);
        assert.deepEqual(messages, ['/edge raised']);
      });

      it('are not repeated if the line fails again before the edge has listed its alarms', async () => {
        const site = await openWith();
        await site.report('leak/k1', { wet: true }, 6000);
        await site.cut();
        const silent = new PushQueue();
        alarmMirrorsOf(hostOf(site.hub)).serve(silent, site.hub.parts.access.principalOf('edge1'));
        silent.end();
        await site.cluster.pass(400_000);
        assert.deepEqual(messages, ['/edge raised']);
      });

      it('are sent by the hub in a cut if they still waited at the edge', async () => {
        const site = await openWith(toDocuments('http://web/edge').map((text) => text.replace('1s', '5m')));
        await site.report('leak/k1', { wet: true }, 6000);
        await site.cut();
        assert.deepEqual(messages, ['/hub raised']);
      });

      for (const isCut of [false, true]) {
        it(`include a raise of the hub if its alarm outlasts that of the edge${isCut ? ', after a cut' : ''}`, async () => {
          const site = await openSite();
          const lasting = leakRule('raise: value.properties.wet, clearFor: 1h');
          await site.apply('hub', lasting, ...toDocuments('http://web/hub').slice(1));
          await site.apply('edge', ...toDocuments('http://web/edge'));
          if (isCut) await site.cut();
          await site.report('leak/k1', { wet: true }, 400_000);
          await site.report('leak/k1', { wet: false }, 10_000);
          await site.mend(isCut ? 70_000 : 300_000);
          assert.deepEqual(messages, ['/edge raised', '/edge cleared', '/hub raised']);
        });
      }
    }
  });
}

describe('a receiver of a hub, and the alarms that only its edge has @slow', () => {
  const toReceiver = (side: string, name = 'ops'): string =>
    `{ kind: receiver, name: ${name}, slack: { url: "http://web/${side}" }, groupWait: 1s, groupInterval: 6s }`;
  let messages: string[];
  let failingPath: string | undefined;
  beforeEach(() => {
    [messages, failingPath] = [[], undefined];
    mock.method(HttpClient.prototype, 'request', async ({ path, body }: HttpRequest) => {
      const [, change, device] = /leak (\w+)[^:]*: ([\w/]+)/.exec(sentToText(body ?? '')) ?? [];
      if (path !== failingPath) messages.push(`${path} ${change} ${device}`);
      return { status: path === failingPath ? 500 : 200, contentType: '', text: '', bytes: new Uint8Array() };
    });
  });
  afterEach(() => mock.reset());

  async function openWith(atEdge: readonly string[], atHub: readonly string[] = []): Promise<EdgeSite> {
    const site = await openSite({ account: { prefix: '/hall' } });
    await site.apply('hub', toReceiver('hub'), ...atHub.map((text) => text.replace('/device', '/hall/device')));
    await site.apply('edge', ...atEdge);
    await site.cluster.pass(15_000);
    return site;
  }

  it('announces each change once, also across a cut and a restart', async () => {
    const site = await openWith([leakRule()]);
    await site.report('leak/k1', { wet: true }, 6000);
    assert.deepEqual(messages, ['/hub raised leak/hall/k1']);
    const [listed] = (await site.settle(site.hub.rpc.client(alarmsContract).list({}))).alarms;
    assert.deepEqual(
      listed?.deliveries?.map(({ receiver, state }) => [receiver, state]),
      [['ops', 'sent']],
    );
    await site.settle(clusterAlarms(site.hub).acknowledge({ rule: 'leak', key: 'k1' }));
    await site.cluster.pass(10_000);
    await site.cut();
    await site.settle(site.cluster.stop('hub'), 60_000);
    await site.startHub();
    await site.cluster.pass(400_000);
    await site.mend(400_000);
    assert.deepEqual(messages.slice(1), ['/hub acknowledged leak/hall/k1']);
    await site.report('leak/k1', { wet: false }, 6000);
    assert.deepEqual(messages.slice(2), ['/hub cleared leak/hall/k1']);
  });

  for (const [name, failing, expected] of [
    ['ops', undefined, ['/edge']],
    ['ops', '/edge', ['/hub']],
    ['caretaker', undefined, ['/edge', '/hub']],
  ] as const) {
    it(`and the edge's ${failing ? 'failing ' : ''}receiver ${name} send to ${expected.join(' and ')}`, async () => {
      const site = await openWith([leakRule(), toReceiver('edge', name)]);
      failingPath = failing;
      await site.report('leak/k1', { wet: true }, 40_000);
      await site.cut();
      await site.cluster.pass(400_000);
      await site.mend();
      await site.report('leak/k1', { wet: false }, 400_000);
      const paths = messages.map((message) => message.split(' ')[0]);
      assert.deepEqual(paths, [...expected, ...expected]);
    });
  }

  it('announces them once if the hub raises them too, later and with a higher limit', async () => {
    const [low, high] = [
      leakRule('raise: value.properties.level > 80'),
      leakRule('raise: value.properties.level > 90'),
    ];
    const site = await openWith([low], [high]);
    for (const level of [85, 95, 85]) await site.report('leak/k1', { level }, 400_000);
    assert.deepEqual(messages, ['/hub raised leak/hall/k1']);
    for (const level of [50, 95, 85]) await site.report('leak/k1', { level }, 400_000);
    assert.deepEqual(messages.slice(1), ['/hub cleared leak/hall/k1', '/hub raised leak/hall/k1']);
    await site.report('leak/k1', { level: 50 }, 400_000);
    assert.deepEqual(messages.slice(3), ['/hub cleared leak/hall/k1']);
  });

  const above = (limit: number, more = ''): string => leakRule(`raise: value.properties.level > ${limit}, ${more}`);
  const changes = (): readonly unknown[] => messages.map((message) => message.split(' ')[1]);

  it('announces one that is more severe than its twin, which the routes omit', async () => {
    const site = await openWith([above(80, 'severity: critical')], [above(80, 'severity: warning')]);
    await site.apply('hub', toReceiver('hub').replace('groupWait', 'routes: [{ severity: [critical] }], groupWait'));
    for (const level of [85, 50]) await site.report('leak/k1', { level }, 15_000);
    assert.deepEqual(changes(), ['raised', 'cleared']);
  });

  it('announces an alarm without a device once if the hub has it too', async () => {
    const site = await openSite({ account: { publish: ['/sensor/*', '/alarm/**'] } });
    const rule = '{ kind: rule, name: leak, from: "/sensor/{id}", each: id, alarm: { raise: value.wet } }';
    await site.apply('hub', toReceiver('hub'), rule);
    await site.apply('edge', rule);
    for (const wet of [true, false]) {
      site.edge.bus.publish('/sensor/k1', { wet });
      await site.cluster.pass(15_000);
    }
    assert.deepEqual(changes(), ['raised', 'cleared']);
  });

  it('announces the acknowledgement and the end once after a reminder of a later twin', async () => {
    const site = await openWith([above(80)], [above(90, 'repeat: 1m')]);
    for (const level of [85, 95]) await site.report('leak/k1', { level }, 80_000);
    assert.equal(messages.length, 2);
    await site.settle(clusterAlarms(site.hub).acknowledge({ rule: 'leak', key: 'k1' }));
    await site.cluster.pass(30_000);
    await site.report('leak/k1', { level: 50 }, 400_000);
    assert.deepEqual(messages.slice(2), ['/hub acknowledged leak/hall/k1', '/hub cleared leak/hall/k1']);
  });

  it('announces no end while a later twin lasts', async () => {
    const site = await openWith([above(80)], [above(90, 'clear: value.properties.level < 60')]);
    for (const level of [85, 95, 70]) await site.report('leak/k1', { level }, 30_000);
    assert.deepEqual(changes(), ['raised']);
    await site.report('leak/k1', { level: 50 }, 6000);
    assert.deepEqual(changes(), ['raised', 'cleared']);
  });

  it('announces their end if the edge restarts without any rule', async () => {
    const site = await openWith([leakRule()]);
    await site.report('leak/k1', { wet: true }, 6000);
    await site.cut();
    await site.settle(site.edge.resources.delete(['rule/leak']));
    await site.settle(site.cluster.stop('edge'), 60_000);
    await site.mend(0);
    await site.startEdge();
    await site.cluster.pass(90_000);
    assert.deepEqual(changes(), ['raised', 'cleared']);
  });

  it('announces no end of an absent edge because its own node lacks the account', async () => {
    const site = await openWith([leakRule()]);
    await site.report('leak/k1', { wet: true }, 6000);
    await site.cut();
    await site.settle(site.cluster.stop('hub'), 60_000);
    await site.startHub();
    // A part that is still starting may provide the account, so the directory does not remove the edge yet.
    site.hub.startup.add('accounts', new Pending().promise);
    mock.method(site.hub.parts.access.accounts, 'has', () => false);
    await site.cluster.pass(20_000);
    assert.deepEqual(changes(), ['raised']);
  });

  it('announces their end when the account of their edge is deleted', async () => {
    const site = await openWith([leakRule()]);
    await site.report('leak/k1', { wet: true }, 6000);
    await site.settle(site.cluster.stop('hub'), 60_000);
    await site.settle(site.cluster.start('hub', { data: 'data', registry: true }), 60_000);
    await site.cluster.pass(30_000);
    assert.deepEqual(messages, ['/hub raised leak/hall/k1', '/hub cleared leak/hall/k1']);
  });
});

describe("the alarms of a hub's rule for the devices behind a prefix @slow", () => {
  const from = '/device/leak/{device}/message/property/report';
  const rules = [
    `name: plain, from: '/hall${from}', each: device, alarm: { raise: value.properties.wet }`,
    `name: selected, from: '/hall${from}', each: device, select: value.properties, alarm: { raise: value.properties.wet }`,
    `name: silent, from: '/hall${from}', each: device, alarm: { silent: 10s }`,
    `name: sites, from: '/{site}${from}', each: 'site + "/" + device', alarm: { raise: value.properties.wet }`,
  ];

  it('name the device as the hub does, also in the history, and end with its removal', async () => {
    const site = await openSite({ account: { prefix: '/hall' } });
    await site.apply('hub', '{ kind: history, name: plant }', ...rules.map((rule) => `{ kind: rule, ${rule} }`));
    await site.report('leak/k1', { wet: true }, 30_000);
    const expected = rules.map(() => 'leak/hall/k1');
    assert.deepEqual((await site.alarms('hub')).map(alarmToDevice), expected);
    const { items } = await site.settle(site.hub.history.entries({ kinds: ['alarm'], from: '1d' }));
    assert.deepEqual(
      items.map(({ device }) => device),
      expected,
    );
    await site.settle(site.hub.devices.remove('leak/hall/k1'));
    await site.cluster.pass(5000);
    assert.deepEqual(await lines(site, 'hub'), []);
  });
});
