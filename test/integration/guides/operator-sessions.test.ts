import assert from 'node:assert/strict';
import { once } from 'node:events';
import { copyFileSync, cpSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { connectAsync, type MqttClient } from 'mqtt';
import { WebSocket } from 'ws';
import { readField } from '../../../src/base/errors.ts';
import { packageVersion } from '../../../src/base/version.ts';
import { joinTimeoutMs } from '../../patient-join.ts';
import { buildTimeoutMs, builtCommand, builtEntryUrl } from '../built-package.ts';
import { eventually, rootFolder } from '../process-fixture.ts';
import { GuideReader, type Job, untilPrinted } from './guide-reader.ts';

const key = 'the key of this cluster';

/** Lets the shell run a line that begins with `npx scalebus`. */
const inShell = (line: string): string => `npx() { shift; '${process.execPath}' '${builtCommand()}' "$@"; }; ${line}`;

/** The machines 10.0.0.1 to 10.0.0.3 become ports of this one. */
function onOneMachine(text: string): string {
  const ports: Record<string, readonly number[]> = {
    7700: [7700, 7701, 7702],
    1883: [1883, 1884, 1885],
    7780: [7780, 7800, 8083],
  };
  return text.replaceAll(
    /10\.0\.0\.(\d):(\d+)/g,
    (_all, machine: string, port: string) => `127.0.0.1:${ports[port]?.[Number(machine) - 1]}`,
  );
}

/** Connects the boiler b1, which answers each command unless it is slow. */
async function connectBoiler(reader: GuideReader, isSlow = false): Promise<MqttClient> {
  const boiler = await connectAsync(await reader.local('mqtt://127.0.0.1:1883'), { reconnectPeriod: 0 });
  reader.onEnd(() => boiler.endAsync(true));
  boiler.on('message', (_topic, payload) => {
    const reply = { id: readField(JSON.parse(payload.toString()), 'id'), output: 'the fan runs' };
    if (!isSlow) boiler.publish('boiler/b1/reply', JSON.stringify(reply));
  });
  await boiler.subscribeAsync('boiler/b1/command/+', { qos: 1 });
  return boiler;
}

describe('the commands of the guide to the command line', function guide() {
  this.timeout(buildTimeoutMs);
  const reader = new GuideReader('cli');

  it('start three nodes that find each other, with a broker and two rules', async () => {
    const [gateway, rules, far = ''] = reader.lines('nodes', 3);
    reader.env['SCALEBUS_KEY'] = key;
    for (const name of ['cool', 'alarms']) await reader.save(`${name}.yaml`, `{ name: ${name}, from: /in, to: /out }`);
    await reader.node(gateway);
    assert.match((await reader.node(rules)).text(), /^rules cool, alarms$/m);
    await reader.node(onOneMachine(far).replace('...', `'${key}'`));
    await reader.repeat('scalebus members', /^far .* alive.*\ngateway .* alive.*\nrules .* alive/m);
  });

  it('load a module, and call its service', async () => {
    const [node, call] = reader.lines('load', 2);
    await reader.save('greeting.mjs', reader.block('greeting.mjs').replace("'scalebus'", `'${builtEntryUrl()}'`));
    await reader.node(node, 'process');
    await reader.repeat(call, /^"hello world, this is gateway"$/);
  });

  it('show the node, send and print events, and command a device', async () => {
    const [members, top, pub, piped = '', request, call] = reader.lines('guest', 6);
    await reader.node(reader.lines('nodes', 3)[0]);
    assert.match(await reader.type(members), /^gateway .* alive/m);
    assert.equal(await (await reader.open(top, /members of gateway/)).end(), 0);
    const greeting = await reader.listen('scalebus sub /greeting');
    await reader.type(pub);
    await untilPrinted(greeting, /^\/greeting "hello"/m);

    const [sub, path = ''] = piped.split(' | jq .');
    const reports = await reader.listen(sub);
    const boiler = await connectBoiler(reader);
    await boiler.publishAsync('boiler/b1/report', '{"temperature":21}');
    await untilPrinted(reports, /temperature/);
    const report: unknown = JSON.parse(/^.*temperature.*$/m.exec(reports.text())?.[0] ?? '');
    assert.equal(path.split('.').reduce(readField, report), 21);
    assert.match(await reader.type(request), /the fan runs/);
    assert.match(await reader.type(call), /"name":"gateway"/);
  });

  it('let a script distinguish an offline device from a slow one', async () => {
    await reader.node(reader.lines('nodes', 3)[0]);
    const script = inShell(reader.block('exit'));
    assert.match(await reader.type(script), /^the boiler is not there$/m);
    await connectBoiler(reader, true);
    assert.match(
      await reader.type(script.replace(' ||', ' --timeout 300ms ||')),
      /^the boiler did not answer in time$/m,
    );
  });

  it('trust the certificate of a console only with NODE_EXTRA_CA_CERTS', async () => {
    const fixture = (name: string): string => join(rootFolder, 'test/fixtures/tls', `${name}.pem`);
    copyFileSync(fixture('node-a'), 'cert.pem');
    copyFileSync(fixture('node-a-key'), 'key.pem');
    await reader.node(
      'scalebus node --registry --data data --http 127.0.0.1:7780 --http-cert cert.pem --http-key key.pem',
    );
    reader.secrets.push(key);
    await reader.type('scalebus account add anna --view cluster');
    const login = inShell(`echo '${key}' | npx scalebus login https://127.0.0.1:7780 --user anna`);
    assert.match(await reader.type(login, 5), /certificate/);
    reader.env['NODE_EXTRA_CA_CERTS'] = fixture('cluster-ca');
    await reader.type(login);
  });
});

describe('the settings of the guide to the console', function guide() {
  this.timeout(buildTimeoutMs);
  const reader = new GuideReader('console');
  const ask = async (path: string, headers: Record<string, string> = {}): Promise<Response> =>
    fetch(await reader.local(`http://127.0.0.1:7780/${path}`), { headers });
  const as = (login: string): Record<string, string> => ({ authorization: `Basic ${btoa(login)}` });

  it('open only the WebSocket to the site of --http-origin, and no frame to any site', async () => {
    const origin = 'https://app.test';
    await reader.node(`scalebus node --http 127.0.0.1:7780 --http-origin ${origin}`);
    const url = await reader.local('ws://127.0.0.1:7780/api/socket');
    await assert.rejects(once(new WebSocket(url, { origin: 'https://other.test' }), 'open'), /403/);
    const socket = new WebSocket(url, { origin });
    await once(socket, 'open');
    socket.close();
    const refused = await ask('api/members', { origin });
    assert.deepEqual([refused.status, refused.headers.get('access-control-allow-origin')], [403, null]);
    assert.equal((await ask('')).headers.get('x-frame-options'), 'DENY');
  });

  it('open the API to the site of --http-cors-origin', async () => {
    const origin = 'https://app.test';
    const token = await reader.nodeWithToken(`scalebus node --http 127.0.0.1:7780 --http-cors-origin ${origin}`);
    const answer = await ask('api/members', { origin, authorization: `Bearer ${token}` });
    assert.deepEqual([answer.status, answer.headers.get('access-control-allow-origin')], [200, origin]);
  });

  it('give a user from the variable every permission, and show the version of the node', async () => {
    await reader.node('SCALEBUS_HTTP_USERS=anna=sailing scalebus node --http 127.0.0.1:7780');
    assert.equal((await ask('api/stats')).status, 401);
    const stats: unknown = await (await ask('api/stats', as('anna:sailing'))).json();
    assert.equal(['totals', 'version'].reduce(readField, stats), packageVersion);
    const headers = { ...as('anna:sailing'), 'content-type': 'application/json' };
    const url = await reader.local('http://127.0.0.1:7780/api/publish');
    assert.equal((await fetch(url, { method: 'POST', headers, body: '{"topic":"/a"}' })).status, 200);
  });

  it('let the cluster key reset a forgotten password', async () => {
    reader.env['SCALEBUS_KEY'] = key;
    await reader.node('scalebus node --registry --data data --http 127.0.0.1:7780 --http-accounts');
    await reader.save('people.yaml', reader.block('people.yaml'));
    await reader.type('scalebus apply -f people.yaml --wait');
    const printed = await reader.type('scalebus get account/anna');
    assert.doesNotMatch(printed, /another password/);
    await reader.save('anna.yaml', printed.replace(/^password\w*:.*/m, 'password: a new long password'));
    await reader.type('scalebus apply -f anna.yaml --wait');
    assert.equal((await ask('api/members', as('anna:choose another password'))).status, 401);
    assert.equal((await ask('api/members', as('anna:a new long password'))).status, 200);
  });
});

describe('the nodes of the guide to production', function guide() {
  this.timeout(buildTimeoutMs);
  const reader = new GuideReader('production');
  const voters = '127.0.0.1:7700,127.0.0.1:7701,127.0.0.1:7702';
  const start = (name: string, port: number, flags = ''): Promise<Job> =>
    reader.node(`scalebus node --name ${name} --listen 127.0.0.1:${port} --data ${name} ${flags}`);

  it('are ready only when all three run, and pass the doctor', async () => {
    Object.assign(reader.env, { SCALEBUS_KEY: key, SCALEBUS_DATA_KEY: key + key });
    await reader.save('mqtt-passwords', '');
    const startMachine = async (name: string, machine: number): Promise<Job> => {
      const file = reader.block('node.yaml').replaceAll(': 10.0.0.1', `: 10.0.0.${machine}`);
      await reader.save(`${name}.yaml`, `${onOneMachine(file)}\njoinTimeoutMs: ${machine === 1 ? 1 : joinTimeoutMs}`);
      const line = reader.block('start').replace('/etc/scalebus/node', name).replace('/var/lib/scalebus', name);
      return reader.open(line.replace('--name a', `--name ${name}`), /^http /m);
    };
    const readiness = async (): Promise<string> => {
      const answer = await fetch(await reader.local('http://127.0.0.1:7780/readyz'));
      return `${answer.status} ${await answer.text()}`;
    };
    await startMachine('a', 1);
    await startMachine('b', 2);
    assert.match(await readiness(), /^503 resources: starting/);
    const doctor = onOneMachine(reader.block('doctor')).replace('/var/lib/scalebus', 'c');
    const found = await reader.type(doctor);
    for (const check of ['event loop', 'open files', 'data folder', 'UDP port', 'TCP to', 'UDP to', 'clock of a']) {
      assert.match(found, new RegExp(`^(?:ok|warning) +${check}`, 'm'));
    }
    await startMachine('c', 3);
    await eventually('the first node is ready', async () => (await readiness()).startsWith('200'), 90_000);
  });

  it('run as several processes, each with its own name and directory', async () => {
    // One process for each core would be too many on a large machine.
    const line = `SCALEBUS_SEEDS= ${reader.block('cores').replace('auto', '2')} --listen 127.0.0.1:0`;
    const plant = await reader.node(line, 'process');
    await untilPrinted(plant, /^mqtt [^]*^mqtt /m);
    reader.use(plant);
    await reader.repeat('scalebus members', /^plant .* alive.*\nplant\.2 .* alive/m);
    assert.deepEqual(readdirSync('data'), ['1', '2']);
  });

  it('move to another address with a copy of the data directory', async () => {
    const first = await start('a', 7700, '--registry');
    await reader.type('scalebus registry put /a kept');
    await first.end();
    cpSync('a', 'moved', { recursive: true });
    delete reader.env['SCALEBUS_NODE'];
    const moved = await reader.node('scalebus node --listen 127.0.0.1:7701 --data moved --registry');
    assert.match(await reader.type('scalebus registry get /a'), /kept/);
    assert.match(moved.text(), /^node a /m);
  });

  it('do not start with a data directory that is not writable', async () => {
    await reader.save('file', '');
    const line = 'scalebus node --listen 127.0.0.1:0 --seed 127.0.0.1:7700 --data file/data';
    assert.match(await reader.type(line, 1), /disk-failed.*ENOTDIR/);
  });

  it('grow from one to three without a loss', async () => {
    const names = ['a', 'b', 'c'];
    const nodes = [await start('a', 7700, '--registry'), await start('b', 7701), await start('c', 7702)];
    await reader.type('scalebus stream define orders');
    await reader.type('scalebus stream append orders early');
    for (const port of [7701, 7702]) await reader.type(`scalebus registry voters add 127.0.0.1:${port}`);
    for (const [at, name] of names.entries()) {
      await nodes[at]?.end();
      reader.env['SCALEBUS_NODE'] = await reader.local(`127.0.0.1:${at === 0 ? 7701 : 7700}`);
      await start(name, 7700 + at, `--registry ${voters} --copies 3`);
      await reader.repeat('scalebus registry voters status', /^(?![^]*down)[^]*leader/);
    }
    await reader.repeat('scalebus status', /^(?![^]*stream orders)[^]*^c: ready/m);
    await reader.repeat('scalebus stream read orders --from start --until-now', /early/);
    const two = 'scalebus node --listen 127.0.0.1:7704 --data e --registry 127.0.0.1:7701,127.0.0.1:7704';
    assert.match(await reader.type(two, 2), /1, 3 or 5/);
  });
});

describe('the commands of the guide to failures', function guide() {
  this.timeout(buildTimeoutMs);
  const reader = new GuideReader('docs/guarantees.md');

  it('list what waits for a node, and declare it lost only with --yes', async () => {
    const [ask, confirm] = reader.lines('lose', 2);
    await reader.node('scalebus node --name b --registry --data b');
    const gone = await reader.node('scalebus node --name a --data a');
    await gone.end();
    await reader.repeat(ask, /^To declare a lost/);
    assert.doesNotMatch(await reader.type('scalebus registry ls /'), /lost/);
    assert.match(await reader.type(confirm), /^a is declared lost/);
    assert.match(await reader.type('scalebus registry ls /'), /lost/);
  });
});

describe('the trace of the guide to monitoring', function guide() {
  this.timeout(buildTimeoutMs);
  const reader = new GuideReader('monitoring');

  it('has the spans that the guide shows, each below its parent', async () => {
    const from = '/device/boiler/{device}/message/property/report';
    await reader.save('cool.yaml', `name: cool\nfrom: ${from}\ncommand: { product: boiler, device: b1, name: fan }`);
    await reader.node('scalebus node --name gateway --mqtt 127.0.0.1:1883');
    // The connection of the boiler has a trace too.
    const trace = await reader.listen(`${reader.block('trace').replace('/**', '/message/property/**')} --json`);
    await reader.node('scalebus node --name rules --rule cool.yaml');
    await reader.repeat(`scalebus explain ${from.replace('{device}', 'b1')}`, /rules/);
    await (await connectBoiler(reader)).publishAsync('boiler/b1/report', '{"temperature":95}');
    await untilPrinted(trace, /(?:"durationMs"[^]*){5}/);
    const spans = Array.from(trace.text().matchAll(/^\{.*/gm), ([line]) => readField(JSON.parse(line), 'value'));
    const childOf = (id: unknown): unknown => spans.find((span) => readField(span, 'parentId') === id);
    const chain: string[] = [];
    for (let span = childOf(null); span !== undefined; span = childOf(readField(span, 'spanId'))) {
      chain.push([readField(span, 'node'), readField(span, 'name')].join(' '));
    }
    const shown = reader.lines('spans', 5).map((line) => line.split(/ {2,}/, 2).join(' '));
    assert.deepEqual(chain, shown);
  });
});
