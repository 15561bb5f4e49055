import assert from 'node:assert/strict';
import { mock } from 'node:test';
import type { IConnectPacket } from 'mqtt-packet';
import { sleep } from '../../../../src/base/time/waiting.ts';
import { allPermissions } from '../../../../src/features/broker/access.ts';
import { aclFileToPermissions, readAclFile } from '../../../../src/features/broker/access/acl-file.ts';
import {
  AuthorizerPermissions,
  type Authorizer,
  type AuthorizerDecision,
} from '../../../../src/features/broker/access/authorizer-permissions.ts';
import { BrokerFixture, leave, message } from '../broker-fixture.ts';
import type { RawClient } from '../gateway/mqtt-fixture.ts';

const answerMs = 100;
const stored = { clean: false, properties: { sessionExpiryInterval: 600 } };

/** The first level of a topic is the answer, unless `service.ruling` is set. */
async function start(acl = '') {
  const service = { asked: [] as string[], ruling: undefined as AuthorizerDecision | 'down' | undefined };
  const authorizer: Authorizer = {
    cacheMs: 60_000,
    cacheMax: 2,
    authorize: async (_client, { action, topic }) => {
      service.asked.push(`${action} ${topic}`);
      await sleep(fixture.simulator, answerMs);
      const word = service.ruling ?? topic.split('/')[0];
      return (['allow', 'deny', 'ignore'] as const).find((ruling) => ruling === word);
    },
  };
  const file = readAclFile(acl);
  const fixture = new BrokerFixture({
    gate: { authorizer, defaultPermissions: (names) => aclFileToPermissions(() => file, names) },
  });
  await fixture.start();
  const events: string[] = [];
  fixture.bus.subscribe('/mqtt/**', ({ topic }) => events.push(topic.slice('/mqtt/'.length)));
  const wait = (): Promise<unknown> => fixture.simulator.runAsync(10 * answerMs);
  const say = async (client: RawClient, ...packets: Parameters<RawClient['send']>[0][]): Promise<string[]> => {
    for (const packet of packets) client.send(packet);
    await wait();
    return client.take();
  };
  const greet = async (packet: Partial<IConnectPacket>): Promise<[RawClient, string[]]> => {
    const client = await fixture.greet('c', packet);
    return [client, await say(client)];
  };
  return { fixture, service, events, wait, say, greet };
}

const toSubscribe = (...topics: string[]) =>
  ({ cmd: 'subscribe', messageId: 1, subscriptions: topics.map((topic) => ({ topic, qos: 1 as const })) }) as const;

describe('a broker with an authorizer', () => {
  it('authorizes the target topic of a delayed message', async () => {
    const { fixture, service, events, say } = await start();
    const packets = ['deny/a', 'allow/a'].map((topic) => message(`$delayed/0/${topic}`, 'x', 1));
    assert.deepEqual(await say(await fixture.connect('c'), ...packets), ['puback 1 0x87', 'puback 1 0x0']);
    assert.deepEqual([service.asked, events], [['publish deny/a', 'publish allow/a'], ['allow/a']]);
  });

  it('authorizes each topic, keeps the order, and falls back to the ACL file for what the service ignores', async () => {
    const { fixture, events, say } = await start('topic ignore/yes\ntopic deny/a');
    const topics = ['allow/a', 'deny/a', 'allow/a', 'ignore/yes', 'ignore/no'];
    const answers = await say(await fixture.connect('c'), ...topics.map((topic) => message(topic, 'x', 1)));
    assert.deepEqual(
      answers.map((answer) => answer.endsWith('0x87')),
      [false, true, false, false, true],
    );
    assert.deepEqual(events, ['allow/a', 'allow/a', 'ignore/yes']);
  });

  it('consults neither the service nor the ACL file for a client whose login grants permissions', async () => {
    const authorize = mock.fn<Authorizer['authorize']>(async () => 'deny');
    const file = readAclFile('topic deny a');
    const fixture = new BrokerFixture({
      authenticate: () => ({ kind: 'admitted', ...allPermissions }),
      gate: {
        authorizer: { cacheMs: 60_000, cacheMax: 2, authorize },
        defaultPermissions: (names) => aclFileToPermissions(() => file, names),
      },
    });
    await fixture.start();
    const listener = fixture.bus.subscribe('/mqtt/a', () => undefined);
    (await fixture.connect('c')).send(message('a', 'x', 1));
    await fixture.simulator.runAsync(10 * answerMs);
    assert.deepEqual([listener.stats.received, authorize.mock.callCount()], [1, 0]);
  });

  it('caches a few results for a while, including for topics with an alias', async () => {
    const { fixture, service, events, say } = await start();
    const client = await fixture.connect('c');
    const aliased = (topic: string) => ({ ...message(topic, 'x', 0), properties: { topicAlias: 1 } });
    await say(
      client,
      aliased('allow/a'),
      aliased(''),
      message('allow/b', 'x', 0),
      message('allow/c', 'x', 0),
      aliased(''),
    );
    assert.deepEqual(
      service.asked.splice(0).map((one) => one.at(-1)),
      ['a', 'b', 'c', 'a'],
    );
    service.ruling = 'deny';
    await say(client, aliased(''));
    assert.equal(events.length, 6);
    for (let passed = 0; passed < 60; passed += 1) await say(client, { cmd: 'pingreq' });
    await say(client, aliased(''));
    assert.deepEqual([events.length, service.asked], [6, ['publish allow/a']]);
  });

  it('processes what a client sent just before it disconnected, and then publishes no will', async () => {
    const { events, wait, greet } = await start();
    const [client] = await greet({ will: { topic: 'allow/will', payload: Buffer.of(1) } });
    for (const packet of [message('allow/a', 'x', 0), message('allow/b', 'x', 0), { cmd: 'disconnect' } as const]) {
      client.send(packet);
    }
    client.connection.end();
    await wait();
    assert.deepEqual(events, ['allow/a', 'allow/b']);
  });

  it('resumes reading after more packets than it can buffer', async () => {
    const { fixture, events, say } = await start();
    await say(await fixture.connect('c'), ...Array.from({ length: 1010 }, () => message('allow/a', 'x', 0)));
    assert.equal(events.length, 1010);
  });

  it('refuses a will that the service denies', async () => {
    const { greet } = await start();
    const [, answers] = await greet({ will: { topic: 'deny/will', payload: Buffer.of(1) } });
    assert.match(answers.join(), /^connack 0x87$/);
  });

  it('disconnects without an acknowledgement when the service fails', async () => {
    const { fixture, events, say } = await start('topic #');
    const client = await fixture.connect('c', { protocolVersion: 4 });
    assert.deepEqual(await say(client, message('down/a', 'x', 1), message('allow/a', 'x', 1)), []);
    assert.deepEqual([events, fixture.broker.counters.clients], [[], 0]);
  });

  it('reauthorizes the filters of a stored session, and keeps its messages while the service is down', async () => {
    const { fixture, service, say, greet } = await start('topic read ignore/yes');
    const [first] = await greet(stored);
    assert.deepEqual(await say(first, toSubscribe('allow/#', 'deny/#', 'ignore/#')), ['suback 1,135,1']);
    const publisher = await fixture.connect('p');
    const resume = async (ruling: typeof service.ruling): Promise<string[]> => {
      service.ruling = ruling;
      const [client, answers] = await greet(stored);
      await leave(client);
      return answers.flatMap((answer) => /\w+\/\w+/.exec(answer) ?? []);
    };
    await leave(first);
    service.ruling = 'allow';
    await say(publisher, ...['allow/a', 'ignore/no', 'ignore/yes'].map((topic) => message(topic, 'x', 1)));
    assert.deepEqual(await resume('down'), []);
    assert.deepEqual(await resume(undefined), ['allow/a', 'ignore/yes']);
    assert.deepEqual(await resume('deny'), []);
  });

  it('removes a stored session from a group that the service now denies, so that it swallows no message', async () => {
    const { fixture, service, say, greet } = await start();
    const [first] = await greet(stored);
    const worker = await fixture.connect('w');
    for (const member of [first, worker]) await say(member, toSubscribe('$share/jobs/allow/a'));
    await leave(first);
    service.ruling = 'deny';
    await greet(stored);
    service.ruling = undefined;
    const answers = await say(worker, ...['1', '2', '3', '4'].map((text) => message('allow/a', text, 1)));
    assert.equal(answers.filter((answer) => answer.includes('allow/a')).length, 4);
  });

  it('sends no more messages of a filter when the service denies its second SUBSCRIBE', async () => {
    const { fixture, service, say } = await start();
    const client = await fixture.connect('c');
    await say(client, toSubscribe('allow/a'));
    assert.match((await say(client, message('allow/a', 'x', 0))).join(), /allow\/a/);
    service.ruling = 'deny';
    assert.deepEqual(await say(client, toSubscribe('allow/a')), ['suback 135']);
    service.ruling = undefined;
    assert.deepEqual(await say(client, message('allow/a', 'x', 0)), []);
  });

  it('removes a member from its group when the service denies its second SUBSCRIBE', async () => {
    const { fixture, service, say, greet } = await start();
    const [first] = await greet(stored);
    const worker = await fixture.connect('w');
    for (const member of [first, worker]) await say(member, toSubscribe('$share/jobs/allow/a'));
    service.ruling = 'deny';
    assert.deepEqual(await say(first, toSubscribe('$share/jobs/allow/a')), ['suback 135']);
    service.ruling = undefined;
    const answers = await say(worker, ...['1', '2', '3', '4'].map((text) => message('allow/a', text, 1)));
    assert.equal(answers.filter((answer) => answer.includes('allow/a')).length, 4);
  });

  it('publishes an allowed will after authorizing other topics', async () => {
    const { events, wait, say, greet } = await start();
    const [client] = await greet({ will: { topic: 'allow/will', payload: Buffer.of(1) } });
    await say(client, message('allow/a', 'x', 0));
    client.connection.end();
    await wait();
    assert.deepEqual(events, ['allow/a', 'allow/will']);
  });

  it('does not scan all subscriptions for a request without a valid filter', async () => {
    const { fixture, say } = await start();
    const client = await fixture.connect('c');
    const prepare = mock.method(AuthorizerPermissions.prototype, 'prepareFilters');
    const answers = await say(client, toSubscribe('a/#/b')).finally(() => prepare.mock.restore());
    assert.deepEqual([answers, prepare.mock.callCount()], [['suback 143'], 0]);
  });
});
