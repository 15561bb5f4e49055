import assert from 'node:assert/strict';
import type { ClusterNode } from '../../../src/runtime/cluster-node.js';
import { createNode } from '../../../src/runtime/create-node.js';
import { actionServicesOf } from '../../../src/runtime/rules/action-services.js';
import { SimCluster } from '../../../src/testing/sim-cluster.js';
import { runRuleText } from '../cluster-rules.js';
import { type KeepingServer, type KeptRequest, startMailServer, startWebServer } from './outside-servers.js';

describe('steps that reach other servers', () => {
  const statuses: number[] = [];
  let node: ClusterNode;
  let web: KeepingServer<KeptRequest>;
  let mail: KeepingServer<string>;

  beforeEach(async () => {
    node = createNode({ port: 0, seeds: [], logger: false });
    [web, mail] = await Promise.all([startWebServer(statuses), startMailServer(), node.start()]);
    process.env['RULE_TEST_TOKEN'] = 'Bearer 123';
  });
  afterEach(async () => {
    delete process.env['RULE_TEST_TOKEN'];
    await node.stop();
    web.close();
    mail.close();
  });

  /** The result of the step, or its error. */
  async function run(step: string, value: unknown = 1): Promise<unknown> {
    const steps = `[{ name: result, ${step} }, { to: /end, select: result }]`;
    const rule = await runRuleText(
      node,
      `name: r\nfrom: /in\nsteps: ${steps}\nonFailure: { to: /end, select: error.message }`,
    );
    const end = new Promise((resolve) => node.bus.subscribe('/end', (event) => resolve(event.value)));
    node.bus.publish('/in', value);
    await end;
    await rule.stop();
    return end;
  }

  it('repeat a request with the same key, and hand on the answer', async () => {
    statuses.push(503, 429);
    const http = `{ url: 'http://${web.host}/a/{value.id}', headers: { Authorization: { env: RULE_TEST_TOKEN } } }`;
    assert.deepEqual(await run(`http: ${http}, retry: { times: 2, wait: 1ms }`, { id: 'ü/?' }), {
      status: 200,
      body: { ticket: 7 },
    });
    const expected = ['POST /a/%C3%BC%2F%3F', 'Bearer 123', '{"id":"ü/?"}', `${node.name}/${node.epoch}/1/steps.1`];
    assert.deepEqual(
      web.got.map(({ line, headers, body }) => [line, headers.authorization, body, headers['idempotency-key']]),
      [expected, expected, expected],
    );
  });

  it('say why a request failed, and do not repeat what cannot work', async () => {
    const step = `http: { url: 'http://${web.host}/{value}' }, retry: 2`;
    statuses.push(400, 302);
    assert.match(String(await run(step)), /status 400/);
    assert.match(String(await run(step)), /redirects are not followed/);
    assert.match(String(await run(step, '..')), /cannot be a part of a URL/);
    assert.match(String(await run('http: { url: { env: RULE_TEST_NONE } }')), /RULE_TEST_NONE } has no text/);
    assert.equal(web.got.length, 2);
    statuses.push(0);
    assert.match(String(await run(`http: { url: 'http://${web.host}', timeoutMs: 50 }`)), /within 50 ms/);
    statuses.length = 0;
  });

  it('post the text of a webhook in the given form', async () => {
    await run(`notify: { webhook: 'http://${web.host}', text: 'is {value}', body: { content: text } }`, '"hot"');
    assert.deepEqual(JSON.parse(web.got[0]?.body ?? ''), { content: 'is "hot"' });
  });

  it('send a mail in which the text of a device stays text', async () => {
    const step = (to: string): string =>
      `notify: { mail: { server: 'smtp://${mail.host}', user: u, password: p, from: a@x.test, to: '${to}' }, text: 'hot {value}' }`;
    assert.equal(await run(step('b@x.test'), '1\r\n.\r\nend'), 'hot 1\r\n.\r\nend');
    for (const line of ['AUTH PLAIN AHUAcA==', 'RCPT TO:<b@x.test>', 'Subject: hot 1 . end', '..']) {
      assert.ok(mail.got.includes(line), line);
    }
    assert.match(String(await run(step('nobody@x.test'))), /550 unknown/);
    assert.match(String(await run(step('{value}'), 'b@x.test, c@x.test')), /is not one mail address/);
  });
});

describe('the repeat limit of notify', () => {
  it('counts only what was sent, and holds after the node has died', async () => {
    const cluster = new SimCluster(1, ['a', 'b', 'c']);
    const sent: string[] = [];
    for (const node of (await cluster.startAll()).slice(0, 2)) {
      actionServicesOf(node).fetch = async ({ body }) => ({
        status: sent.push(`${node.name} ${String(body)}`) === 1 ? 500 : 200,
        body: '',
      });
      await cluster.settle(
        runRuleText(
          node,
          "name: r\nfrom: /in/*\nnotify: { webhook: 'http://chat.test', text: '{value}', body: text, every: 2m }",
        ),
      );
    }
    const publish = async (topic: string, value: number, afterMs = 2000): Promise<void> => {
      await cluster.pass(afterMs);
      cluster.node('c').bus.publish(topic, value);
      await cluster.pass(1000);
    };
    for (const value of [1, 2, 3]) await publish('/in/x', value);
    cluster.kill('a', 'reset');
    await publish('/in/x', 4, 30_000);
    await publish('/in/y', 5);
    await publish('/in/x', 6, 90_000);
    assert.deepEqual(sent, ['a 1', 'a 2', 'b 5', 'b 6']);
  });
});
