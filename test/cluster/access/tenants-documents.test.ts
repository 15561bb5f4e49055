import assert from 'node:assert/strict';
import { allRights, TenantSite } from './tenant-site.ts';

const listOf = (count: number, item = '1'): string => `[${`${item},`.repeat(count)}]`;
const rule = (fields: string): string => `kind: rule\nname: r\nfrom: /a\n${fields}`;

describe('the documents of a login', function suite() {
  this.timeout(120_000);
  let site: TenantSite;
  before(async () => void (site = await TenantSite.start()));

  async function assertRefused(user: string, route: string, text: string, reason: RegExp): Promise<void> {
    const reply = await site.ask(user, route, route === 'rules/try' ? { text, events: [] } : { text });
    assert.match(reply.text.slice(0, 1000), reason, `${route}: ${reply.text.slice(0, 300)}`);
    assert.ok(reply.status >= 400 && reply.status < 500, `${route}: ${reply.status}`);
  }

  it('are limited in size for a tenant, in every operation and every parsing pass @slow', async () => {
    for (const route of ['resources/diff', 'resources/apply', 'rules/diff', 'rules/apply']) {
      await assertRefused('admin@acme', route, `x: ${listOf(2600)}`, /more than 4000 tokens/);
    }
    for (const first of ['kind: account', 'password: !hidden']) {
      await assertRefused('admin@acme', 'resources/diff', `${first}\nx: ${listOf(2600)}`, /more than 4000 tokens/);
    }
    await assertRefused('admin@acme', 'resources/diff', '# a\n'.repeat(70_000), /250000 characters/);
  });

  it('are limited in depth for an operator', async () => {
    for (const route of ['resources/diff', 'resources/apply', 'rules/check', 'rules/try']) {
      await assertRefused('root', route, '['.repeat(200), /more than 100 levels/);
    }
  });

  it('may be many for a tenant, and large for an operator @slow', async () => {
    const roles = Array.from({ length: 30 }, (_, at) => `{ kind: role, name: r${at}, publish: ${listOf(100, '/a')} }`);
    await site.read('admin@acme', 'resources/diff', { text: roles.join('\n---\n') });
    await site.read('root', 'resources/diff', { text: `{ kind: config, name: c, value: ${listOf(2600)} }` });
  });

  it('can name no server if their tenant has no allowedOrigins', async () => {
    await assertRefused('admin@acme', 'resources/apply', rule('http: { url: "https://a.example" }'), /allowedOrigins/);
  });

  it('are refused if they have a rule that the tenant may not run', async () => {
    await site.plant.apply(
      "{ kind: tenant, name: web, allowedOrigins: ['https://a.example'] }",
      `{ kind: account, name: admin, tenant: web, ${allRights} }`,
    );
    const refused = {
      'http: { url: "https://b.example/x" }': /allowedOrigins/,
      'steps: [{ parallel: [{ http: { url: "https://a.example:8443/{topic}" } }] }]': /allowedOrigins/,
      'notify: { text: a, webhook: "https://b.example" }': /allowedOrigins/,
      'notify: { text: a, mail: { server: "smtp://a.example", from: a@b.c, to: a@b.c } }': /allowedOrigins/,
      'http: { url: "https://a.example", headers: { a: { file: x } } }': /no variable or file of a node/,
      'http: { url: "https://a.example/${RULE_X}" }': /no variable or file of a node/,
      'http: { url: "https://a.example", headers: { Host: b.example } }': /no header host/,
      'to: /device/boiler/b1/online': /only nodes/,
      'to: /device/boiler/{value.id}/online': /only nodes/,
    };
    for (const [fields, reason] of Object.entries(refused)) {
      await assertRefused('admin@web', 'resources/apply', rule(fields), reason);
    }
    await site.read('admin@web', 'resources/diff', { text: rule('http: { url: "https://A.example:443/{topic}" }') });
    // The operator allows a server and uses it in one commit.
    await site.plant.apply(
      "{ kind: tenant, name: web, allowedOrigins: ['https://b.example'] }",
      rule('tenant: web\nhttp: { url: "https://b.example" }'),
    );
  });

  it('name devices that a search finds by the name that their tenant knows', async () => {
    await site.read('admin@acme', 'devices/put', { device: 'boiler/b1', entry: {} });
    assert.match(await site.read('admin@acme', 'devices?search=Boil'), /boiler\/b1/);
    assert.doesNotMatch(await site.read('admin@acme', 'devices?search=acme'), /boiler/);
    assert.match(await site.read('root', 'devices?search=acme'), /boiler\/b1/);
  });
});
