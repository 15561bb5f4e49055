import assert from 'node:assert/strict';
import { toWallMs } from '../../../../src/base/clock.ts';
import { readField } from '../../../../src/base/errors.ts';
import { makeCommandLine } from '../../../cli/cli-fixture.ts';
import { typeCommand } from '../../../cli/sim-command.ts';
import { publish, TenantSite } from '../../../cluster/access/tenant-site.ts';
import { readNamedBlock } from '../../../docs/snippets.ts';

describe('the command tenant remove', () => {
  it('confirms only with --yes, and waits only with --wait', async () => {
    for (const [flags, expected] of [
      [[], ['removeTenant false']],
      [['--wait'], ['removeTenant false']],
      [['--yes'], ['removeTenant true']],
      [
        ['--yes', '--wait'],
        ['removeTenant true', 'tenantInfo undefined'],
      ],
    ] as const) {
      const { terminal, guest, run } = makeCommandLine();
      const calls: string[] = [];
      const methods = { searchTenants: { kind: 'call', idempotent: true, raw: false } } as const;
      const service = { name: 'scalebus.resources', version: '1.0.0', methods, hash: 7 };
      guest.instances = async () => [{ service, node: 'n1', epoch: 1, id: 'node', tags: {} }];
      guest.invoke = async (_service, method, input) => {
        calls.push(`${method} ${String(readField(input, 'yes'))}`);
        return {
          name: 'acme',
          state: method === 'tenantInfo' ? 'absent' : 'removing',
          has: { devices: 2 },
          obstacles: [],
        };
      };
      assert.equal(await run('tenant', 'remove', 'acme', ...flags), 0);
      assert.deepEqual(calls, expected);
      assert.equal(terminal.lines[1], '        2  devices');
    }
  });
});

function readLines(name: string, count: number): readonly string[] {
  const lines = readNamedBlock('docs/guide/tenants.md', name).split('\n');
  assert.equal(lines.length, count);
  return lines;
}

/** The tenant, day, messages in and bytes in of each row below the heading. */
function readUsage(printed: string, separator: string | RegExp): readonly string[] {
  const [heading, ...rows] = printed.split('\n').map((row) => row.split(separator).slice(0, 4).join(' '));
  assert.equal(heading, 'tenant day messagesIn bytesIn');
  return rows;
}

describe('the commands of the guide to tenants', () => {
  let site: TenantSite;
  const type = (line: string | undefined): Promise<string> => typeCommand(site.plant, line);
  const stored = { clean: false, properties: { sessionExpiryInterval: 86_400 } };

  // A simulation begins on 2026-01-01.
  beforeEach(async () => {
    site = await TenantSite.start();
    for (const user of ['admin@acme', 'admin@zeta']) {
      await site.read(user, 'devices/put', { device: 'boiler/b1', entry: {} });
      await publish(await site.connect(user, 'writer'), 'room', 'on');
    }
  });

  it('show the last 31 days of one tenant, and January of all as CSV', async () => {
    const [recent, january] = readLines('usage', 2);
    assert.deepEqual(readUsage(await type(recent), / +/), ['acme 2026-01-01 1 2']);
    await site.plant.pass(61_000);
    const { clock } = site.node.parts;
    const real = clock.wallMs.bind(clock);
    clock.wallMs = () => toWallMs(real() + 31 * 86_400_000);
    await site.plant.pass(61_000);
    await publish(await site.connect('admin@acme', 'later'), 'room', 'off');
    assert.deepEqual(readUsage(await type(recent), / +/), ['acme 2026-02-01 1 3']);
    assert.deepEqual(readUsage(await type(january), ','), ['acme 2026-01-01 1 2', 'zeta 2026-01-01 1 2']);
  });

  it('suspend a tenant, list it as suspended, and restore the sessions of its clients on resume', async () => {
    const [suspend, list, resume] = readLines('suspend', 3);
    const client = await site.connect('admin@acme', 'reader', stored);
    await type(suspend);
    assert.equal(client.closed, true);
    assert.equal((await site.greet('admin@acme', 'reader', stored)).take()[0], 'connack 0x87');
    assert.match(await type(list), /^acme +suspended\nzeta +active$/);
    await type(resume);
    const [answer] = (await site.greet('admin@acme', 'reader', stored)).packets;
    assert.ok(answer?.cmd === 'connack');
    assert.deepEqual([answer.reasonCode, answer.sessionPresent], [0, true]);
  });

  it('fetch the latest usage, count the data of a tenant, and remove it only with --yes', async () => {
    const [usage, count, remove] = readLines('remove', 3);
    assert.deepEqual(readUsage(await type(usage), ','), ['acme 2026-01-01 1 2']);
    assert.match(await type(count), /^tenant acme: active\n.* 1 {2}devices$/ms);
    assert.match(await site.read('admin@acme', 'devices'), /boiler\/b1/);
    assert.match(await type(remove), /^tenant acme: removing\n.*\ntenant acme: absent$/s);
    assert.equal((await site.ask('admin@acme', 'devices')).status, 401);
    const devices = await site.read('root', 'devices');
    assert.match(devices, /tenant--zeta\.boiler\/b1/);
    assert.doesNotMatch(devices, /acme/);
  });
});
