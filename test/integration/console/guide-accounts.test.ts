import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { connectAsync } from 'mqtt';
import { createProgram } from '../../../src/cli/commands.ts';
import { type ClusterNode, createMqttBroker } from '../../../src/index.ts';
import { KeptTerminal } from '../../cli/cli-fixture.ts';
import { readNamedBlock } from '../../docs/snippets.ts';
import { eventually } from '../process-fixture.ts';
import { type Client, Consoles } from './console-fixture.ts';

describe('the accounts of the guides for operators', function suite() {
  this.timeout(120_000);
  const consoles = new Consoles();
  let node: ClusterNode;
  let client: Client;
  let folder: string;
  let brokerUrl: string;

  before(async () => {
    folder = consoles.folder();
    ({ node, client } = await consoles.start({ registry: true, data: consoles.folder() }, { accounts: true }));
    await node.startup.whenReady();
    const broker = createMqttBroker(node, {
      listen: 'mqtt://127.0.0.1:0',
      slots: 4,
      devices: true,
      logins: [{ kind: 'accounts' }],
    });
    await broker.start();
    brokerUrl = broker.urls[0] ?? assert.fail('the broker has no address');
  });
  after(() => consoles.stop());

  async function run(env: object, ...args: string[]): Promise<string> {
    const terminal = new KeptTerminal();
    Object.assign(terminal.env, { HOME: folder, ...env });
    const code = await createProgram(terminal).run([...args, '--timeout', '60s']);
    assert.equal(code, 0, [...terminal.lines, ...terminal.notes].join('\n'));
    return terminal.lines.join('\n');
  }

  function save(page: string, name: string): string {
    const file = join(folder, name);
    writeFileSync(file, readNamedBlock(`docs/guide/${page}.md`, name));
    return file;
  }

  const apply = (page: string, name: string): Promise<string> =>
    run({ SCALEBUS_NODE: node.address }, 'apply', '-f', save(page, name), '--wait');
  const connect = (username: string, password: string): ReturnType<typeof connectAsync> =>
    connectAsync(brokerUrl, { username, password, protocolVersion: 5, reconnectPeriod: 0 });

  it('let each person into the areas that their permissions cover', async () => {
    await apply('console', 'people.yaml');
    const ben = client.as('ben', 'choose a long password');
    assert.equal(await ben.status('members'), 200);
    assert.equal(await ben.status('resources'), 403);
    assert.equal(await client.as('anna', 'choose another password').status('resources'), 200);
  });

  it('let Prometheus read the metrics, and nothing else', async () => {
    await apply('monitoring', 'monitoring.yaml');
    const prometheus = client.as('prometheus', 'choose a long password');
    assert.match(await prometheus.text('../metrics'), /^scalebus_members /m);
    assert.equal(await prometheus.status('members'), 403);
  });

  it('let a tenant apply a rule that the operator sees by its longer name', async () => {
    await apply('tenants', 'tenant.yaml');
    const first = client.as('admin@acme', 'the first password');
    assert.equal(await first.status('resources'), 403);
    assert.equal(await first.status('password', { old: 'the first password', password: 'its own password' }), 200);
    await apply('tenants', 'tenant.yaml');
    const admin = client.as('admin@acme', 'its own password');
    const { token } = await admin.json<{ token: string }>('tokens/create', { label: 'test' });
    const asTenant = { SCALEBUS_TOKEN: token, SCALEBUS_NODE: client.url };
    await run(asTenant, 'apply', '-f', save('tenants', 'acme.yaml'));
    assert.match(await run(asTenant, 'get'), /^rule\/hot /m);
    assert.match(await run({ SCALEBUS_NODE: node.address }, 'get'), /^rule\/tenant--acme\.hot /m);
    // A tenant cannot wait for its commit, so the operator does.
    await apply('tenants', 'tenant.yaml');
    const device = await connect('fleet@acme', 'the password of the fleet');
    await device.publishAsync('boiler/b1/report', '{"temperature":95}', { qos: 1 });
    await device.endAsync();
    await eventually('the tenant sees its alarm', async () => (await admin.text('alarms')).includes('b1'));
    await assert.rejects(run(asTenant, 'delete', 'account/admin'), /confirm the change with --yes/);
    assert.match(await run(asTenant, 'delete', 'account/admin', '--yes'), /account\/admin deleted/);
  });

  it('refuse a message above the quota of an account', async () => {
    await apply('tenants', 'quotas.yaml');
    const partner = await connect('partner', 'choose a long password');
    await partner.publishAsync('partner/a', Buffer.alloc(64 * 1024), { qos: 1 });
    await assert.rejects(partner.publishAsync('partner/a', Buffer.alloc(64 * 1024 + 1), { qos: 1 }), { code: 0x97 });
    await partner.endAsync(true);
  });
});
