import assert from 'node:assert/strict';
import { createHash, generateKeyPairSync } from 'node:crypto';
import { once } from 'node:events';
import { createServer, type RequestListener } from 'node:http';
import type { AddressInfo } from 'node:net';
import { json } from 'node:stream/consumers';
import { mock } from 'node:test';
import { hashSync } from 'bcryptjs';
import { SignJWT } from 'jose';
import type { MqttClient } from 'mqtt';
import { must } from '../../src/base/assert.ts';
import { bytesToText } from '../../src/base/text.ts';
import { type BrokerAuthenticate, createMqttBroker } from '../../src/index.ts';
import { runBlock } from '../docs/run-block.ts';
import { readNamedBlock } from '../docs/snippets.ts';
import { eventually } from './process-fixture.ts';
import { codeOf, nextDisconnect, nextMessage, RealBrokers } from './real-brokers.ts';

const password = 'pässword';
/** Written by mosquitto_passwd, with each of its two methods. */
const anna =
  'anna:$6$4f0yRfYN89lfq88i$PIvYZVStgNvwy+PdMzOiES3JO37M/NODjmh+hH5U02aruljh+0+nTQDrXqQe0y5TpS6Wvd6IvHZ3mSLCUhJRUw==';
const ben =
  'ben:$7$101$CD3W6cM3NIoTM8hq$CbuSzQLosHlDk8nnJVOEuM2pbDOUsZuC/yik1bUA/Ola2SQe5qfQSudm+QpuA2N81afiHPYhK/wyt9q/RYhqcw==';
const publishCodes = (client: MqttClient, ...topics: string[]): Promise<unknown[]> =>
  Promise.all(topics.map((topic) => codeOf(client.publishAsync(topic, 'x', { qos: 1 }))));

describe('the logins of an MQTT broker', function logins() {
  this.timeout(60_000);
  const real = new RealBrokers();
  const login = (url: string, username: string, secret = password): Promise<MqttClient> =>
    real.connect(url, { username, password: secret });
  const serve = async (answer: RequestListener): Promise<string> => {
    const server = createServer(answer).listen(0, '127.0.0.1');
    real.onEnd(() => server.close().closeAllConnections());
    await once(server, 'listening');
    return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  };

  it('are tried in order, and the first one that knows the user decides', async () => {
    const key = 'the secret of the hall';
    const file = real.file('users', `\ufeff# users\r\n${anna}\r\n${ben}\r\ncleo:${hashSync(password, 4)}`);
    const { url } = await real.start(
      {
        logins: [
          { kind: 'accounts' },
          { kind: 'password-file', file },
          ({ user }) => ({ kind: user === 'nobody' ? 'next' : 'admitted' }),
        ],
      },
      {
        accounts: { hall: { key, roles: ['own'] } },
        roles: { own: { publish: ['/mqtt/hall/**'], subscribe: ['/mqtt/*/in'] } },
      },
    );
    for (const user of ['anna', 'ben', 'cleo', 'guest']) await login(url, user);
    for (const user of ['anna', 'ben', 'cleo', 'hall', 'nobody']) {
      assert.equal(await codeOf(login(url, user, 'x')), 0x86);
    }
    const hall = await login(url, 'hall', key);
    await assert.rejects(hall.subscribeAsync('hall/out'));
    await hall.subscribeAsync('#');
    const got = nextMessage(hall);
    assert.deepEqual(await publishCodes(hall, 'other/in', 'hall/out', 'hall/in'), [0x87, 0, 0]);
    assert.equal(await got, 'hall/in x');
  });

  it('follow changes of their files, and disconnect only the users that changed', async () => {
    const file = real.file('users', `${anna}\n${ben}`);
    const aclFile = real.file('acl', 'topic public\nuser anna\ntopic a');
    const { url, broker } = await real.start({
      logins: [{ kind: 'password-file', file }, { kind: 'anonymous' }],
      aclFile,
    });
    const ends = [await login(url, 'anna'), await login(url, 'ben')].map(nextDisconnect);
    const guest = await real.connect(url);
    assert.equal(await codeOf(real.connect(url, { will: { topic: 'a', payload: Buffer.of() } })), 0x87);
    real.file('users', anna);
    real.file('acl', 'topic public\nuser anna\ntopic b');
    await broker.reload();
    for (const end of ends) assert.equal((await end).reasonCode, 0x87);
    real.file('users', 'anna:not a hash');
    await assert.rejects(broker.reload(), /users: line 1: expected USER:HASH/);
    assert.equal(await codeOf(login(url, 'ben')), 0x86);
    assert.deepEqual(await publishCodes(await login(url, 'anna'), 'a', 'b', 'public'), [0x87, 0, 0x87]);
    assert.deepEqual(await publishCodes(guest, 'b', 'public'), [0x87, 0]);
  });

  for (const source of ['secret', 'publicKey', 'jwksUrl'] as const) {
    it(`verify tokens by ${source}`, async () => {
      const pair = generateKeyPairSync('ec', { namedCurve: 'P-256' });
      const sources = {
        secret: password,
        publicKey: real.file('key', pair.publicKey.export({ type: 'spki', format: 'pem' })),
        jwksUrl: await serve((_request, response) =>
          response.end(JSON.stringify({ keys: [pair.publicKey.export({ format: 'jwk' })] })),
        ),
      };
      const sign = (claims: object): Promise<string> =>
        new SignJWT({ sub: 'anna', aud: 'mqtt', ...claims })
          .setProtectedHeader({ alg: source === 'secret' ? 'HS256' : 'ES256' })
          .sign(source === 'secret' ? Buffer.from(password) : pair.privateKey);
      const { url } = await real.start({ logins: [{ kind: 'jwt', audience: 'mqtt', [source]: sources[source] }] });
      const token = await sign({ acl: { pub: [`\${username}/#`] } });
      assert.deepEqual(await publishCodes(await login(url, 'boss', token), 'anna/x', 'boss/x'), [0, 0x87]);
      const changed = (await sign({})).replace(/[^.]+$/, token.split('.')[2] ?? '');
      for (const bad of [changed, await sign({ exp: 1 }), await sign({ aud: 'web' }), 'a.b.c']) {
        assert.equal(await codeOf(login(url, 'anna', bad)), 0x86);
      }
    });
  }

  it('accept tokens from a clock that is ahead, without kid, and with the user in any claim', async () => {
    const [old, next, foreign] = [1, 2, 3].map(() => generateKeyPairSync('ec', { namedCurve: 'P-256' }));
    const keys = [old, next].map((pair, kid) => ({ ...pair?.publicKey.export({ format: 'jwk' }), kid: String(kid) }));
    const jwksUrl = await serve((_request, response) => response.end(JSON.stringify({ keys })));
    const { url, node } = await real.start({ logins: [{ kind: 'jwt', jwksUrl, userClaim: 'device.serial' }] });
    const warn = mock.method(node.parts.logger, 'warn');
    const nowS = Math.floor(Date.now() / 1000);
    const codeFor = async (claims: object, pair = next): Promise<unknown> => {
      const token = new SignJWT({ device: { serial: 7 }, ...claims }).setProtectedHeader({ alg: 'ES256' });
      return codeOf(login(url, 'anna', await token.sign(must(pair, 'a pair').privateKey)));
    };
    assert.deepEqual([await codeFor({}, old), await codeFor({ nbf: nowS + 30 })], [0, 0]);
    assert.equal(await codeFor({}, foreign), 0x86);
    for (const claims of [{ nbf: nowS + 600 }, { exp: nowS - 1 }, { device: { serial: 2 ** 53 } }]) {
      assert.equal(await codeFor(claims), 0x86);
    }
    assert.match(
      JSON.stringify(warn.mock.calls.map((call) => call.arguments)),
      /not valid yet.*has expired.*no claim device.serial/,
    );
  });

  it('accept a token past its exp only within the configured tolerance', async () => {
    const { url } = await real.start({ logins: [{ kind: 'jwt', secret: password, clockToleranceMs: 600_000 }] });
    const loginAfter = async (seconds: number): Promise<MqttClient> => {
      const token = new SignJWT({ sub: 'anna', exp: Math.floor(Date.now() / 1000) - seconds });
      return login(url, 'anna', await token.setProtectedHeader({ alg: 'HS256' }).sign(Buffer.from(password)));
    };
    assert.deepEqual(await publishCodes(await loginAfter(60), 'a'), [0]);
    assert.equal(await codeOf(loginAfter(601)), 0x86);
  });

  it('differ by listener, and a user name grants nothing at an open listener', async () => {
    const passwords = (name: string, text: string) => [{ kind: 'password-file', file: real.file(name, text) } as const];
    const { broker } = await real.start({
      logins: passwords('one', anna),
      aclFile: real.file('acl', 'topic public\nuser anna\ntopic a'),
      listen: [
        '127.0.0.1:0',
        {
          url: '127.0.0.1:0',
          logins: passwords('two', ben),
          allowAnonymous: true,
          aclFile: real.file('acl.conf', '{allow, all, all, ["b"]}.'),
        },
        { url: '127.0.0.1:0', allowAnonymous: true },
      ],
    });
    const [first = '', second = '', open = ''] = broker.urls;
    for (const refused of [() => login(first, 'ben'), () => login(second, 'anna'), () => real.connect(first)]) {
      assert.equal(await codeOf(refused()), 0x86);
    }
    const own = await real.connect(first, { username: 'anna', password, clientId: 'hers' });
    const others = [await login(second, 'ben'), await real.connect(second)];
    const posing = await login(open, 'anna', 'any');
    assert.equal(await codeOf(real.connect(open, { username: 'anna', clientId: 'hers' })), 0x85);
    for (const other of others) assert.deepEqual(await publishCodes(other, 'a', 'b'), [0x87, 0]);
    const ends = others.map(nextDisconnect);
    real.file('acl.conf', '{deny, all}.');
    await broker.reload();
    await Promise.all(ends);
    assert.deepEqual(await publishCodes(own, 'a', 'b', 'public'), [0, 0x87, 0x87]);
    assert.deepEqual(await publishCodes(posing, 'a', 'b', 'public'), [0x87, 0x87, 0]);
  });

  it("ignore the broker's ACL file and authorizer at a listener that has either of its own", async () => {
    const answering = (result: string): Promise<string> =>
      serve((_request, response) => response.end(JSON.stringify({ result })));
    const { broker } = await real.start({
      aclFile: real.file('all', 'topic #'),
      authorizer: { url: await answering('allow') },
      listen: [
        '127.0.0.1:0',
        { url: '127.0.0.1:0', aclFile: real.file('empty', '') },
        { url: '127.0.0.1:0', authorizer: { url: await answering('ignore') } },
      ],
    });
    const codes = broker.urls.map(async (url) => publishCodes(await real.connect(url), 'a'));
    assert.deepEqual(await Promise.all(codes), [[0], [0x87], [0x87]]);
  });

  it('share sessions across listeners, for a user and for anonymous clients', async () => {
    const own = { url: '127.0.0.1:0', logins: [() => ({ kind: 'admitted' }) as const] };
    const { broker } = await real.start({ listen: [own, own] });
    const [first = '', second = ''] = broker.urls;
    for (const options of [{ clientId: 'a', username: 'anna' }, { clientId: 'b' }]) {
      const end = nextDisconnect(await real.connect(first, options));
      await real.connect(second, options);
      assert.equal((await end).reasonCode, 0x8e);
    }
  });

  it('disconnect a client when its token expires', async () => {
    const { url, node } = await real.start({ logins: [{ kind: 'jwt', secret: password }] });
    const exp = 2_000_000_000;
    const { clock } = node.parts;
    const token = await new SignJWT({ sub: 'anna', exp })
      .setProtectedHeader({ alg: 'HS256' })
      .sign(Buffer.from(password));
    const wall = mock.method(clock, 'wallMs', () => exp * 1000 - 20);
    const end = nextDisconnect(await login(url, 'anna', token));
    wall.mock.mockImplementation(() => exp * 1000);
    assert.equal((await end).reasonCode, 0xa0);
  });

  it('can be the custom function from the guide', async () => {
    const isPassword = async (_user: string, given: Uint8Array): Promise<boolean> => bytesToText(given) === password;
    const block = readNamedBlock('docs/guide/mqtt-access.md', 'authenticate');
    const authenticate = await runBlock<BrokerAuthenticate>(block, { isPassword }, 'authenticate');
    const { url } = await real.start({ authenticate, logins: [{ kind: 'anonymous' }] });
    assert.deepEqual(await publishCodes(await login(url, 'anna'), 'anna/a', 'ben/a'), [0, 0x87]);
    assert.deepEqual([await codeOf(login(url, 'anna', 'x')), await codeOf(real.connect(url))], [0x86, 0]);
  });

  it('can deny the filter # without denying others', async () => {
    const aclFile = real.file('acl.conf', '{deny, all, subscribe, [{eq, "#"}]}.\n{allow, all}.');
    const client = await real.connect((await real.start({ aclFile })).url);
    await assert.rejects(client.subscribeAsync('#'));
    await client.subscribeAsync('+/#');
  });

  it('give a session resumed from another listener only the permissions of this one', async () => {
    const narrow = () => ({ kind: 'admitted', maySubscribe: (filter: string) => filter === 'own' }) as const;
    const { broker } = await real.start({
      logins: [() => ({ kind: 'admitted' })],
      listen: ['127.0.0.1:0', { url: '127.0.0.1:0', logins: [narrow] }],
    });
    const [wideUrl = '', narrowUrl = ''] = broker.urls;
    const stored = { username: 'anna', clientId: 'hers', clean: false, properties: { sessionExpiryInterval: 600 } };
    const first = await real.connect(wideUrl, stored);
    await first.subscribeAsync(['secret', 'own'], { qos: 1 });
    await first.endAsync();
    const second = await real.connect(narrowUrl, stored);
    const got = nextMessage(second);
    await publishCodes(second, 'secret', 'own');
    assert.equal(await got, 'own x');
  });

  it('of a listener can be set in a resource, which attaches their files and hides their secrets', async () => {
    const { node, broker } = await real.start({}, { registry: true });
    await broker.stop();
    const socket = real.file('socket');
    real.file('users', anna);
    real.file('acl.conf', '{allow, {user, "anna"}, all, ["a"]}.');
    const own = `logins: [{ kind: password-file, file: !file users }, { kind: jwt, secret: planted }]`;
    const text = `{ kind: mqtt-broker, name: b, slots: 4, listen: { url: 'unix:${socket}', aclFile: !file acl.conf, ${own} } }`;
    await node.resources.wait((await node.resources.apply([real.file('b.yaml', text)])).revision);
    const client = await real.connect(`mqtt+unix://${socket}`, { username: 'anna', password });
    assert.deepEqual(await publishCodes(client, 'a', 'b'), [0, 0x87]);
    assert.doesNotMatch(JSON.stringify(await node.resources.get('mqtt-broker')), /planted|4f0yRfYN89/);
  });

  it('are named in a warning if they have no rules', async () => {
    const { node, broker } = await real.start();
    await broker.stop();
    const warn = mock.method(node.parts.logger, 'warn');
    const listen = [
      '127.0.0.1:0',
      { url: '127.0.0.1:0', logins: [{ kind: 'certificate' } as const], aclFile: real.file('acl', '') },
    ];
    const given = [{ kind: 'accounts' }, { kind: 'password-file', file: real.file('users', anna) }] as const;
    await createMqttBroker(node, { listen, logins: given, allowAnonymous: true, slots: 4 }).start();
    const named = warn.mock.calls.flatMap(({ arguments: [, fields] }) => fields?.['logins'] ?? []);
    assert.deepEqual(named, ['password-file, anonymous']);
    assert.throws(() => createMqttBroker(node, { allowAnonymous: false }), /nobody could connect/);
    assert.throws(() => createMqttBroker(node, { logins: given, listen: { url: '0.0.0.0:0', logins: [] } }), {
      code: 'insecure-address',
    });
  });

  it('delegate topics to an authorizer, and disconnect when it fails or times out', async () => {
    const asked: unknown[] = [];
    const service = await serve((request, response) => {
      void json(request).then((body) => {
        const { topic } = body as { topic: string };
        asked.push(body);
        return topic === 'late' || response.writeHead(Number(topic) || 200).end(JSON.stringify({ result: topic }));
      });
    });
    const { url } = await real.start({ authorizer: { url: service, timeoutMs: 60_000 } });
    const hasty = await real.start({ authorizer: { url: service, timeoutMs: 100 } });
    const client = await real.connect(url, { clientId: 'c', username: 'anna' });
    assert.deepEqual(await publishCodes(client, 'allow', '204', 'deny', '403', 'ignore'), [0, 0, 0x87, 0x87, 0x87]);
    const facts = { clientid: 'c', username: 'anna', peerhost: '127.0.0.1', action: 'publish' };
    assert.deepEqual(asked[0], { ...facts, topic: 'allow', qos: 1, retain: false });
    for (const topic of ['500', 'maybe', 'late']) {
      const failing = await real.connect(topic === 'late' ? hasty.url : url);
      assert.equal((await nextDisconnect(failing.publish(topic, 'x'))).reasonCode, 0x89);
    }
  });

  it('query an HTTP service, and close connections without a CONNACK when it fails', async () => {
    const answers: Record<string, object> = {
      anna: { result: 'allow', acl: [{ permission: 'allow', action: 'publish', topic: 'a' }] },
      ben: { result: 'deny' },
      cleo: { result: 'ignore' },
      dora: {},
    };
    const service = await serve((request, response) => {
      void json(request).then((body) => {
        const answer = answers[(body as { username: string }).username];
        return response.writeHead(answer === undefined ? 500 : 200).end(JSON.stringify(answer));
      });
    });
    const { url } = await real.start({ logins: [{ kind: 'http', url: service }, () => ({ kind: 'admitted' })] });
    assert.deepEqual(await publishCodes(await login(url, 'anna'), 'a', 'b'), [0, 0x87]);
    assert.deepEqual(await Promise.all(['ben', 'cleo', 'dora', 'emil'].map((user) => codeOf(login(url, user)))), [
      0x86,
      0,
      'failed',
      'failed',
    ]);
  });

  it('read users and rules from tables, with names as parameters', async () => {
    const tables: Record<string, object[]> = {
      "users ? o'hara": [{ password_hash: createHash('sha256').update(`salt${password}`).digest('hex'), salt: 'salt' }],
      "rules ? o'hara": [{ permission: 'allow', action: 'all', topic: 'a' }],
    };
    const database = (sql: string, values: readonly string[]): object[] => tables[`${sql} ${values.join()}`] ?? [];
    const { url } = await real.start({
      logins: [{ kind: 'sql', database, query: `users \${username}`, aclQuery: `rules '\${username}'` }],
    });
    assert.deepEqual(await publishCodes(await login(url, "o'hara"), 'a', 'b'), [0, 0x87]);
    assert.deepEqual([await codeOf(login(url, "o'hara", 'x')), await codeOf(login(url, 'ben'))], [0x86, 0x86]);
  });

  it('disconnect a client when the key of its account changes', async () => {
    const { node, url } = await real.start({ logins: [{ kind: 'accounts' }] }, { registry: true });
    const ann = { username: 'ann', password: 'the first long secret' };
    await node.resources.apply([real.file('a.yaml', `{ kind: account, name: ann, key: ${ann.password} }`)]);
    await eventually('the account exists', () => node.parts.access.accounts.has('ann'));
    const end = nextDisconnect(await real.connect(url, ann));
    await node.resources.apply([real.file('a.yaml', '{ kind: account, name: ann, key: the second long secret }')]);
    assert.equal((await end).reasonCode, 0x87);
    assert.equal(await codeOf(real.connect(url, ann)), 0x86);
  });

  it('refuse options that would leave the broker open', async () => {
    const { node } = await real.start();
    const mistakes: [object, RegExp][] = [
      [{ listen: 'ws://0.0.0.0:0', logins: [] }, /other machines can reach/],
      [{ listen: { url: '127.0.0.1:0', proxyProtocol: ['127.0.0.1'] } }, /other machines can reach/],
      [{ tls: { cert: 'a', key: 'b' } }, /no listener uses it/],
      [{ logins: [{ kind: 'jwt', secret: '' }] }, /secret: give a string/],
      [{ logins: [{ kind: 'jwt', secret: 'a', audiense: 'b' }] }, /audiense/],
    ];
    for (const [options, message] of mistakes) assert.throws(() => createMqttBroker(node, options), message);
  });
});
