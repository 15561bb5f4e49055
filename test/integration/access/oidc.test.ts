import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { mock } from 'node:test';
import { resolveNodeConfig } from '../../../src/cli/node-config.ts';
import { type ClusterNode, createConsole } from '../../../src/index.ts';
import { Client, Consoles } from '../console/console-fixture.ts';
import { type OidcConsole, startOidc } from './oidc-ways.ts';
import { readNamedBlock } from '../../docs/snippets.ts';
import { Browser } from './test-provider.ts';

describe('a console with an OIDC provider', function suite() {
  this.timeout(120_000);
  const consoles = new Consoles();
  let node: ClusterNode;
  let opened: OidcConsole;
  const statusOf = (token: string): Promise<number> =>
    new Client(opened.url, { authorization: `Bearer ${token}` }).status('members');
  const clientOf = ({ cookie }: Browser): Client => new Client(opened.url, { cookie });

  before(async () => {
    const config = join(consoles.folder(), 'node.yaml');
    writeFileSync(config, readNamedBlock('docs/guide/console.md', 'oidc.yaml'));
    const { http } = resolveNodeConfig({ config }, { OIDC_SECRET: 'the secret of the console' });
    assert.equal(http?.oidc?.clientSecret, 'the secret of the console');
    node = await consoles.startNode({ roles: { 'night-shift': { view: ['cluster'] } } });
    opened = await startOidc(node, http.oidc);
  });
  after(async () => {
    opened.provider.stop();
    await consoles.stop();
  });

  it('logs in a user with the roles of the guide, until the logout', async () => {
    const browser = new Browser();
    assert.equal(await clientOf(browser).status('members'), 401);
    assert.deepEqual(await browser.visit(await opened.begin(browser, 'operators'), '/'), {
      status: 303,
      next: opened.url,
    });
    const client = clientOf(browser);
    const { user, view, manage } = await client.json<Record<string, unknown>>('session');
    assert.deepEqual([user, view, manage], ['operators (oidc)', ['cluster'], []]);
    assert.equal(await client.status('tokens/create', { label: 'longer' }), 403);
    await client.text('logout', {});
    assert.equal(await client.status('members'), 401);
  });

  it('allows one user at most 25 live responses', async () => {
    const browser = new Browser();
    await browser.visit(await opened.begin(browser, 'operators'), '/');
    const answers = await Promise.all(Array.from({ length: 25 }, () => clientOf(browser).send('live?sample=true')));
    const status = await clientOf(browser).status('live?sample=true');
    await Promise.all(answers.map(async ({ body }) => body?.cancel()));
    assert.equal(status, 429);
  });

  it('refuses a user without a mapping', async () => {
    const browser = new Browser();
    assert.equal((await browser.visit(await opened.begin(browser, 'guests'), '/')).status, 403);
    assert.equal(await clientOf(browser).status('members'), 401);
  });

  it('rejects a callback in another browser, with altered login parameters, or a second time', async () => {
    for (const wrong of [0, 1, 2]) {
      const browser = new Browser();
      const back = await opened.begin(browser, 'operators');
      assert.equal((await fetch(back, { redirect: 'manual' })).status, 403);
      const values = /scalebus-oidc=([^;]+)/.exec(browser.cookie)?.[1]?.split('.') ?? [];
      const cookie = `scalebus-oidc=${values.map((one, at) => (at === wrong ? 'x'.repeat(43) : one)).join('.')}`;
      assert.equal((await fetch(back, { redirect: 'manual', headers: { cookie } })).status, 403, `value ${wrong}`);
    }
    const browser = new Browser();
    const back = await opened.begin(browser, 'operators');
    assert.deepEqual([(await browser.visit(back, '/')).status, (await browser.visit(back, '/')).status], [303, 403]);
  });

  it('accepts only unexpired access tokens of its issuer, for its audience and with a mapping', async () => {
    const { provider } = opened;
    const groups = ['operators'];
    const right = await provider.fetchToken('operators');
    assert.deepEqual([await statusOf(right), await statusOf(await provider.sign({ groups }))], [200, 200]);
    const wrong = [
      await provider.fetchToken('operators', 'urn:another'),
      await provider.fetchToken('guests'),
      await provider.sign({ groups, iss: 'https://another.invalid' }),
      await provider.sign({ groups, exp: 1 }),
      await provider.sign({ groups, exp: undefined }),
      right.replace(/[^.]+$/, 'AAAA'),
      'no-token',
    ];
    for (const token of wrong) assert.equal(await statusOf(token), 401, token);
  });

  it('validates a browser login against the time of the node, if that differs from the system time', async () => {
    const logIn = async (): Promise<number> => {
      const browser = new Browser();
      return (await browser.visit(await opened.begin(browser, 'operators'), '/')).status;
    };
    const later = mock.method(node.parts.clock, 'wallMs', () => Date.now() + 2 * 86_400_000);
    const refused = await logIn().finally(() => later.mock.restore());
    assert.deepEqual([refused, await logIn()], [403, 303]);
  });

  it('refuses a provider without TLS', () => {
    const oidc = { issuer: 'http://login.invalid', url: 'https://console.invalid', clientId: 'c', roles: {} };
    assert.throws(() => createConsole(node, { oidc }), /https/);
  });
});
