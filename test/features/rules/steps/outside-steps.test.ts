import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ClusterNode } from '../../../../src/node/cluster-node.ts';
import { createNode } from '../../../../src/node/create-node.ts';
import { actionServicesOf } from '../../../../src/features/rules/cluster/action-services.ts';
import { startRules } from '../../../../src/features/rules/node-rules.ts';
import { SimCluster } from '../../../../src/testing/sim-cluster.ts';
import { readNamedBlock } from '../../../docs/snippets.ts';
import { runRuleText } from '../cluster-rules.ts';
import { outputsOf } from '../dry-run-fixture.ts';
import { type KeepingServer, type KeptRequest, startMailServer, startWebServer } from './outside-servers.ts';

describe('steps that call other servers', () => {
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

  it('retry a request with the same idempotency key, and pass on the response', async () => {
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

  it('report why a request failed, and do not retry permanent failures', async () => {
    const step = `http: { url: 'http://${web.host}/{value}' }, retry: 2`;
    statuses.push(400, 302);
    assert.match(String(await run(step)), /status 400/);
    assert.match(String(await run(step)), /redirects are not followed/);
    for (const part of ['..', '']) assert.match(String(await run(step, part)), /cannot be a part of a URL/);
    assert.match(String(await run('http: { url: { env: RULE_TEST_NONE } }')), /RULE_TEST_NONE } has no text/);
    assert.equal(web.got.length, 2);
    statuses.push(0);
    assert.match(String(await run(`http: { url: 'http://${web.host}', timeoutMs: 50 }, retry: 0`)), /within 50 ms/);
    statuses.length = 0;
  });

  it('resolve a variable inside a URL, a header and a password', async () => {
    process.env['RULE_TEST_TOKEN'] = 'T0/B1';
    const headers = "{ authorization: 'Bearer ${RULE_TEST_TOKEN}', price: '${value}' }";
    await run(`http: { url: 'http://${web.host}/\${RULE_TEST_TOKEN}/{value}', headers: ${headers} }`, 'a/b');
    process.env['RULE_TEST_TOKEN'] = `http://${web.host}`;
    await run("http: { url: '${RULE_TEST_TOKEN}/{value}' }", 5);
    assert.deepEqual(
      web.got.map((got) => [got.line, got.headers.authorization, got.headers['price']]),
      [
        ['POST /T0/B1/a%2Fb', 'Bearer T0/B1', '$a/b'],
        ['POST /5', undefined, undefined],
      ],
    );
    process.env['RULE_TEST_TOKEN'] = 'hush';
    const login = `server: 'smtp://${mail.host}', user: ann, password: '\${RULE_TEST_TOKEN}'`;
    await run(`notify: { mail: { ${login}, from: a@example.com, to: b@example.com }, text: hot }`);
    assert.ok(mail.got.includes(`AUTH PLAIN ${Buffer.from('\0ann\0hush').toString('base64')}`), mail.got.join('\n'));
  });

  it('take a secret from a file beside the rule file', async () => {
    const folder = mkdtempSync(join(tmpdir(), 'scalebus-rule-'));
    try {
      const file = join(folder, 'r.yaml');
      const http = `{ url: 'http://${web.host}', headers: { token: !file token.txt } }`;
      writeFileSync(file, `name: r\nfrom: /in\nsteps: [{ http: ${http} }, { to: /end }]`);
      await assert.rejects(startRules(node, [file]), /r.yaml:3:.*token.txt/);
      writeFileSync(join(folder, 'token.txt'), 'hush\r\n');
      await startRules(node, [file]);
      const end = new Promise((resolve) => node.bus.subscribe('/end', resolve));
      node.bus.publish('/in', 1);
      await end;
      assert.equal(web.got[0]?.headers['token'], 'hush');
    } finally {
      rmSync(folder, { recursive: true });
    }
  });

  it('read only the secrets that are meant for rules, and none in a dry run', async () => {
    const step = (secret: string): string => `http: { url: 'http://${web.host}', headers: { token: { ${secret} } } }`;
    await assert.rejects(run(step('env: SCALEBUS_KEY')), /begins with RULE_/);
    const folder = mkdtempSync(join(tmpdir(), 'scalebus-secrets-'));
    process.env['SCALEBUS_RULE_SECRETS'] = folder;
    try {
      writeFileSync(join(folder, 'token'), 'abc\n');
      for (const path of [join(folder, 'token'), '../token']) {
        await assert.rejects(run(step(`file: ${path}`)), /without a path/);
      }
      await run(step('file: token'));
    } finally {
      delete process.env['SCALEBUS_RULE_SECRETS'];
      rmSync(folder, { recursive: true });
    }
    assert.deepEqual(
      web.got.map(({ headers }) => headers['token']),
      ['abc'],
    );
    const tried = await outputsOf('name: r\nfrom: /in\nhttp: { url: { env: RULE_TEST_TOKEN } }', [
      { topic: '/in', value: 1 },
    ]);
    assert.deepEqual(tried, ['POST { env: RULE_TEST_TOKEN } 1']);
  });

  it('hide a secret that the server echoes in its error response', async () => {
    process.env['RULE_TEST_TOKEN'] = `http://${web.host}/ticket`;
    statuses.push(404);
    assert.equal(
      await run('http: { url: { env: RULE_TEST_TOKEN } }'),
      'the server answered POST with status 404: {"***":7}',
    );
  });

  it('give each step of one output its own id @slow', async () => {
    const ids = new Set<string | undefined>();
    node.bus.respond('/device/p/d/command/*', ({ headers }) => ids.add(headers['rule-id']).size);
    const end = new Promise((resolve) =>
      node.bus.subscribe('/end', ({ headers }) => resolve(ids.add(headers['rule-id']))),
    );
    const command = '{ command: { product: p, device: d, name: turn } }';
    await runRuleText(
      node,
      `name: r\nfrom: /in\nalarm: { raise: value }\nsteps: [${command}, ${command}, { to: /end }]`,
    );
    node.bus.publish('/in', true);
    await end;
    assert.equal(ids.size, 3);
  });

  it('post the text of a webhook in the given form', async () => {
    await run(`notify: { webhook: 'http://${web.host}', text: 'is {value}', body: { content: text } }`, '"hot"');
    assert.deepEqual(JSON.parse(web.got[0]?.body ?? ''), { content: 'is "hot"' });
  });

  it('send no password without TLS to a mail server that may be on another machine', async () => {
    // This spelling reaches the same server, but is none of the names of this machine.
    const server = `smtp://${mail.host.replace('127.0.0.1', '[::ffff:127.0.0.1]')}`;
    const fields = `server: '${server}', user: u, password: p, from: a@x.test, to: b@x.test`;
    assert.match(String(await run(`notify: { mail: { ${fields} }, text: hot }`)), /did not take the mail/);
    assert.ok(mail.got.includes('STARTTLS'), mail.got.join());
    assert.doesNotMatch(mail.got.join(), /AUTH|RCPT/);
  });

  it('use TLS for a mail from the start with smtps, and after STARTTLS if the server offers it', async () => {
    const offering = await startMailServer('STARTTLS');
    const step = (server: string): string =>
      `notify: { mail: { server: '${server}', from: a@x.test, to: b@x.test }, text: hot }`;
    try {
      for (const server of [`smtps://${mail.host}`, `smtp://${offering.host}`]) {
        assert.match(String(await run(step(server))), /did not take the mail/);
      }
      assert.doesNotMatch(mail.got.join(), /EHLO/);
      assert.match(offering.got.join(), /^(?!.*RCPT).*STARTTLS/s);
    } finally {
      offering.close();
    }
  });

  it('send strings and bytes as they are', async () => {
    for (const value of ['"a"=1', Uint8Array.of(97, 61)]) await run(`http: { url: 'http://${web.host}' }`, value);
    assert.deepEqual(
      web.got.map(({ body }) => body),
      ['"a"=1', 'a='],
    );
  });

  it('return the message as the result of notify, or null if it was throttled', async () => {
    const step = `notify: { webhook: 'http://${web.host}', text: hot, every: 1h }`;
    assert.deepEqual([await run(step), await run(step)], ['hot', null]);
  });

  it('log in with the form of the guide, with a secret that is read at each use, and use the token', async () => {
    const text = readNamedBlock('docs/guide/rule-steps.md', 'poll')
      .replace(/at: .*/, 'from: /in')
      .replaceAll('https://api.example.com', `http://${web.host}`)
      .replace('RULE_API_LOGIN', 'RULE_TEST_TOKEN')
      .replace('access_token', 'ticket');
    await runRuleText(node, text);
    for (const secret of ['old', 'new']) {
      process.env['RULE_TEST_TOKEN'] = secret;
      const end = new Promise((resolve) => node.bus.subscribe('/weather/berlin', ({ value }) => resolve(value)));
      node.bus.publish('/in', 1);
      assert.deepEqual(await end, { ticket: 7 });
      assert.deepEqual(
        web.got
          .splice(0)
          .map(({ line, headers, body }) => [line, headers.authorization, headers['content-type'], body]),
        [
          ['POST /token', `Basic ${secret}`, 'application/x-www-form-urlencoded', 'grant_type=client_credentials'],
          ['GET /weather', 'Bearer 7', undefined, ''],
        ],
      );
    }
  });

  it('look up the file of a secret in /run/secrets/rules', async () => {
    const step = `http: { url: 'http://${web.host}', headers: { token: { file: missing-in-this-test } } }`;
    assert.match(String(await run(step)), /\/run\/secrets\/rules/);
  });

  it('retry a request after status 408', async () => {
    statuses.push(408);
    await run(`http: { url: 'http://${web.host}' }, retry: { attempts: 2, backoff: 1ms }`);
    assert.equal(web.got.length, 2);
  });

  it('send a mail in which a string from a device cannot inject headers or recipients', async () => {
    const step = (to: string): string =>
      `notify: { mail: { server: 'smtp://${mail.host}', user: u, password: p, from: a@x.test, to: '${to}' }, text: 'hot {value}' }`;
    assert.equal(await run(step('b@x.test'), '1\r\n.\r\nend'), 'hot 1\r\n.\r\nend');
    for (const line of ['AUTH PLAIN AHUAcA==', 'RCPT TO:<b@x.test>', 'Subject: hot 1 . end', '..']) {
      assert.ok(mail.got.includes(line), line);
    }
    assert.deepEqual(mail.got.join('\n').match(/^Content-Type: [^;]+/gm), ['Content-Type: text/plain']);
    assert.match(String(await run(step('nobody@x.test'))), /550 unknown/);
    assert.match(String(await run(step('{value}'), 'b@x.test, c@x.test')), /is not one mail address/);
  });
});

describe('the rate limit of notify', () => {
  it('reads an entry of version 1', async () => {
    const { map, key, value } = JSON.parse(readFileSync('test/fixtures/rule-notices-1.json', 'utf8')) as {
      map: string;
      key: string;
      value: number;
    };
    const text = `name: load\nfrom: /load\nset: { map: ${map}, key: value.key, value: value.value }\n---
name: r\nfrom: /in/*\nnotify: { webhook: 'http://chat.test', text: '{value}', body: text, every: 2m }`;
    const events = [119, 121].map((seconds) => ({ topic: '/in/x', value: seconds, atMs: value + seconds * 1000 }));
    const sent = await outputsOf(text, [{ topic: '/load', value: { key, value }, atMs: value }, ...events]);
    assert.deepEqual(sent, ['POST http://chat.test "121"']);
  });

  it('counts only what was sent, and holds after the node has died @slow', async () => {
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
