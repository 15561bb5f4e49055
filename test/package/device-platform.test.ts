/** The tutorial "A device platform" as a person types it, with the packed package. Only its ports are others. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { findMissingStore, startStore, type StoreServer } from '../../bench/harness/store-servers.ts';
import { readNamedBlock } from '../docs/snippets.ts';
import { eventually, type Program, rootFolder } from '../integration/process-fixture.ts';
import { OwnPorts } from '../integration/project/own-ports.ts';
import { skipBecause, skipWithout } from '../servers/needs.ts';
import { installTimeoutMs, packInto, UserFolder } from './user-folder.ts';

const tutorial = 'docs/tutorials/device-platform.md';
const waitMs = 120_000;

describe('the tutorial of the device platform', function platform() {
  this.timeout(installTimeoutMs);
  this.bail(true);
  let folder: UserFolder;
  let ports: OwnPorts;
  let dev: Program;
  let database: StoreServer | undefined;

  const block = (name: string): string => ports.inText(readNamedBlock(tutorial, name));
  const read = (path: string): string => readFileSync(join(folder.path, 'plant', path), 'utf8');
  /** `npx` would only find this file, and takes as long as most commands. */
  const toScript = (lines: string): string => {
    const server = `PGHOST=127.0.0.1 PGPORT=${database?.port ?? 0} PGUSER=shop PGPASSWORD=123456`;
    const direct = lines.replaceAll('npx scalebus', 'node_modules/.bin/scalebus');
    return `set -e; cd plant; export XDG_CONFIG_HOME='${folder.path}/config' ${server}\n${direct}`;
  };
  const type = (name: string): Promise<string> => folder.type(toScript(block(name)));
  const shows = (name: string, pattern: RegExp): Promise<void> =>
    eventually(`${String(pattern)} from ${name}`, async () => pattern.test(await type(name)), waitMs);
  const prints = (name: string): Promise<void> =>
    eventually(block(name), () => dev.out.includes(block(name)), waitMs).catch((cause: unknown) => {
      throw new Error(dev.out + dev.errors, { cause });
    });
  const ask = (path: string, user: string, body?: object): Promise<Response> =>
    fetch(ports.inText(`http://127.0.0.1:7780/api/${path}`), {
      headers: {
        authorization: `Basic ${btoa(`${user}:${read(`secrets/${user}-password`).trim()}`)}`,
        'content-type': 'application/json',
      },
      ...(body === undefined ? {} : { method: 'POST', body: JSON.stringify(body) }),
    });

  async function startDev(files: readonly string[]): Promise<void> {
    for (const file of files) ports.inFile(join(folder.path, 'plant', file));
    dev = folder.start(toScript(`exec ${block('dev')}`));
    await dev.until(/Ctrl-C stops/, 0, waitMs);
  }

  /** Presses Ctrl-C. */
  async function stopDev(): Promise<void> {
    dev.kill('SIGINT');
    assert.equal(await dev.exit(waitMs), 0, dev.errors);
    assert.doesNotMatch(dev.errors, /try again|nothing was changed| failed at /);
    for (const [, pid] of dev.out.matchAll(/runs as process (\d+)/g)) {
      assert.throws(() => process.kill(Number(pid), 0), { code: 'ESRCH' });
    }
  }

  before(async () => {
    folder = new UserFolder();
    ports = await OwnPorts.draw([7700, 7701, 7702, 7780, 7781, 7782, 1883, 1884, 1885]);
    const tarball = await packInto(folder);
    await folder.type(
      block('install')
        .replace(/"git[^"]*"/, `.${tarball}`)
        .replaceAll('\n', ' && '),
    );
  });
  after(async () => {
    await folder.stop();
    await database?.remove();
    folder.remove();
  });

  it('starts, and its service passes its test and the type check', async () => {
    await folder.type(`cd plant && ${block('init')}`);
    await startDev(['node.yaml']);
    await prints('started');
    assert.match(await type('test'), /pass 2\n. fail 0/);
    folder.write('plant/wrong.mjs', read('services/boilers.mjs').replace('return { id, limit }', 'return { id }'));
    const compiler = `node '${rootFolder}node_modules/typescript-native/bin/tsc' --noEmit --allowJs --strict --skipLibCheck`;
    const faults = await folder.type(toScript(`${compiler} --module nodenext services/boilers.mjs wrong.mjs || true`));
    assert.deepEqual(faults.match(/^\S+?(?=\()/gm), ['wrong.mjs'], faults);
  });

  it('shows an alarm and chart data, also to the operator, who cannot modify devices', async () => {
    await type('login');
    await prints('raised');
    assert.match(await type('look'), /too-hot sim-1 +major[^]*boiler\/sim-1 +temperature +\d+/);
    const chart = await ask('readings/rows?device=boiler/sim-1&property=temperature&from=5m&every=1s', 'operator');
    assert.ok(((await chart.text()).match(/"mean":\d/g) ?? []).length >= 2);
    assert.equal((await ask('devices/put', 'operator', { device: 'boiler/b9' })).status, 403);
    assert.equal((await fetch(ports.inText('http://127.0.0.1:7780/api/alarms'))).status, 401);
  });

  it('accepts a device only with its password, and sets its limit through the service', async function own() {
    skipWithout(this, ['which', 'mosquitto_pub']);
    await type('register');
    await assert.rejects(folder.type(toScript(block('report').replace('b1-password', 'admin-password'))), /refused/i);
    // The broker refuses these in different ways. The history shows below that it has got neither.
    const refused = [
      block('report').replace('b1/report', 'sim-2/report').replace('85', '149'),
      block('report').replace('85', '900'),
    ];
    for (const lines of refused) await folder.type(toScript(`${lines.split('\n')[0] ?? ''} || true`));
    await type('call');
    await shows('report', /temperature = 85/);
    await dev.until(/alarm too-hot b1 raised/, 0, waitMs);
    const readRows = async (device: string): Promise<string> =>
      (
        await ask(`readings/rows?device=boiler/${device}&property=temperature&from=1h&aggregate=max`, 'operator')
      ).text();
    await eventually('the row of b1', async () => (await readRows('b1')).includes('"max":85'), waitMs);
    assert.match(await readRows('sim-2'), /"max":(?!149\b)\d/);
    assert.equal((await ask('alarms/acknowledge', 'operator', { rule: 'too-hot', key: 'b1' })).status, 200);
  });

  it('applies the changed rule, and clears the alarm after the command', async () => {
    folder.write('plant/resources/too-hot.yaml', block('too-hot.yaml'));
    await dev.until(/revision 2\n/, 0, waitMs);
    const isCritical = async (): Promise<boolean> => (await (await ask('alarms', 'admin')).text()).includes('critical');
    await eventually('a critical alarm', isCritical, waitMs);
    assert.match(await type('command'), /^false$/m);
    await prints('cleared');
    await stopDev();
  });

  it('runs three nodes with logins and a bridge to PostgreSQL, which continue when one is killed', async function three() {
    skipWithout(this, ['which', 'mosquitto_pub', 'psql']);
    const missing = findMissingStore('postgresql');
    if (missing !== undefined) skipBecause(this, missing);
    [[database]] = await Promise.all([startStore('postgresql'), type('three')]);
    ports.set(5432, database?.port ?? 0);
    await startDev(['nodes/a.yaml', 'nodes/b.yaml', 'nodes/c.yaml']);
    assert.match(await type('again'), /^a\b[^]*^b\b[^]*^c\b/m);
    await type('database');
    folder.write('plant/resources/postgresql.yaml', block('postgresql.yaml'));
    await dev.until(/bridge\/postgresql created/, 0, waitMs);
    const hasTable = `psql -d plant -At -c "SELECT to_regclass('readings')"`;
    await eventually('the table', async () => (await folder.type(toScript(hasTable))).trim() !== '', waitMs);
    await shows('rows', /sim-5 +\| +\d+/);
    assert.match(await type('apply'), /nothing changed\na: ready/);

    const [, pid = ''] = await dev.until(/node b runs as process (\d+)/);
    await folder.type(
      toScript(
        block('after')
          .replace(':99}', ':42}')
          .replace(/-p \d+/, ports.inText('-p 1884')),
      ),
    );
    await folder.type(block('kill').replace(/\d+$/, pid));
    await dev.until(/node b has ended with SIGKILL/);
    await type('after');
    await shows('found', /(?=[^]*b1 +\| +42\n)(?=[^]*b1 +\| +99\n)[^]*\(2 rows\)[^]*too-hot b1 +critical/);
    await dev.until(/has ended with SIGKILL[^]*node b runs as process/, 0, waitMs);
    await stopDev();
  });
});
