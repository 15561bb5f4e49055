import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { inspect } from 'node:util';
import mqtt from 'mqtt';
import { createProgram } from '../../../src/cli/commands.js';
import { operations as ownOperations } from '../../../src/console/operations.js';
import { toRoutes } from '../../../src/console/route.js';
import { createConsole, createMqttBroker, createNode } from '../../../src/index.js';
import { loadOperations } from '../../../src/node/all-operations.js';
import { KeptTerminal } from '../../cli/cli-fixture.js';
import { eventually } from '../process-fixture.js';

/** Every secret has this word, also the data key. */
const word = 'PLANTED';
const password = `${word} password`;

const documentsFor = (server: string): string => `
kind: account
name: anna
password: ${password}
key: ${word} key of the account
manage: ['*']
subscribe: [/mqtt/**]
---
kind: account
name: hall
key: !file hall.key
---
kind: rule
name: tell
from: /readings
steps:
  - http: { url: '${server}/rule/${word}', headers: { x-auth: ${word}-header } }
---
kind: bridge
name: hook
server: ${server}/in/${word}
secret: ${word}-signature
headers: { cookie: ${word}-cookie }
forwards: [{ from: /readings }]
---
kind: mqtt-broker
name: tokens
listen: mqtt://127.0.0.1:0
logins: [{ kind: jwt, secret: ${word} secret for tokens with 32 bytes }]
---
kind: listener
name: home
connect: ${server.replace('http', 'mqtt')}
user: home
password: ${word} of the listener
`;

/** Values for the inputs of routes, so that they answer about what has a secret. */
const inputs: Readonly<Record<string, readonly string[]>> = {
  name: ['tell', 'hook', 'home', 'tokens'],
  rule: ['tell'],
  bridge: ['hook'],
  device: ['boiler/b1'],
  filter: ['account'],
  path: ['/', '/resources', '/resources/commits'],
  node: ['a'],
};

/** The word as it is, and its three forms in Base64. */
function hasSecret(text: string): boolean {
  const forms = ['', 'x', 'xx'].map((before) => btoa(before + word).slice(before === '' ? 0 : before.length + 1, 9));
  return [word, ...forms].some((form) => text.includes(form));
}

function readFolder(folder: string): [string, string][] {
  const paths = readdirSync(folder, { recursive: true, encoding: 'utf8' }).map((name) => join(folder, name));
  return paths.filter((path) => statSync(path).isFile()).map((path) => [path, readFileSync(path, 'latin1')]);
}

async function readRoutes(url: string): Promise<[string, string][]> {
  const routes = toRoutes([...ownOperations, ...(await loadOperations())]).filter(({ method }) => method === 'GET');
  const headers = { authorization: `Basic ${btoa(`anna:${password}`)}` };
  const answers: [string, string][] = [];
  const ask = async (path: string): Promise<number> => {
    const response = await fetch(new URL(path, url), { headers });
    const isEndless = response.headers.get('content-type')?.includes('event-stream') === true;
    if (isEndless) await response.body?.cancel();
    else answers.push([`${response.status} ${path}`, await response.text()]);
    return response.status;
  };
  const queries = Object.entries(inputs).flatMap(([name, values]) => values.map((value) => `?${name}=${value}`));
  for (const path of ['/metrics', ...routes.map((route) => route.path)]) {
    if ((await ask(path)) === 400 || path.includes('registry')) for (const query of queries) await ask(path + query);
  }
  return answers;
}

describe('planted secrets', () => {
  const ends: (() => unknown)[] = [];
  afterEach(async () => {
    for (const end of ends.splice(0).toReversed()) await end();
  });

  it('are in no data folder, backup, log, metric or answer', async () => {
    const folder = mkdtempSync(join(tmpdir(), 'planted-'));
    ends.push(() => rmSync(folder, { recursive: true }));
    const asked = new Set<string>();
    // Like many servers, it quotes the request in its refusal.
    const refusing = createServer(({ url = '' }, response) => {
      asked.add(url);
      response.writeHead(503).end(`no handler for ${url}`);
    }).listen(0, '127.0.0.1');
    ends.push(() => refusing.close().closeAllConnections());
    await once(refusing, 'listening');

    const log: string[] = [];
    const note = (...line: unknown[]): void => void log.push(inspect(line, { depth: 8 }));
    const logger = { debug: note, info: note, warn: note, error: note };
    const [data, backup, dataKeyFile] = [join(folder, 'data'), join(folder, 'backup'), join(folder, 'data.key')];
    writeFileSync(dataKeyFile, `${word} data key, with 32 characters or more\n`);
    const node = createNode({ name: 'a', port: 0, seeds: [], registry: true, data, dataKeyFile, logger });
    ends.push(() => node.stop());
    await node.start();
    const logins = [{ kind: 'accounts' }, { kind: 'devices' }] as const;
    const broker = createMqttBroker(node, { listen: 'mqtt://127.0.0.1:0', devices: true, logins });
    const page = createConsole(node, { listen: '127.0.0.1:0', accounts: true });
    await Promise.all([broker.start(), page.start()]);

    const text = documentsFor(`http://127.0.0.1:${(refusing.address() as AddressInfo).port}`);
    const files = { 'hall.key': { base64: btoa(`${word} key in a file`) } };
    await node.resources.wait((await node.resources.apply([{ file: 'plant.yaml', text, files }])).revision);
    await node.devices.put('boiler/b1', { secrets: { password } });
    for (const username of ['anna', 'boiler/b1']) {
      const logIn = (given: string) =>
        mqtt.connectAsync(broker.urls[0] ?? '', { username, password: given, reconnectPeriod: 0 }, false);
      await assert.rejects(logIn(`${word} wrong`), /Bad user/i);
      await (await logIn(password)).endAsync();
    }
    node.bus.publish('/readings', { temperature: 71 });
    await eventually('the rule and the bridge have used their secrets', () => asked.size === 2);

    const answers = await readRoutes(page.url);
    assert.equal(await createProgram(new KeptTerminal()).run(['backup', backup, '--node', node.address]), 0);
    await node.stop();
    const places = [...answers, ...readFolder(data), ...readFolder(backup), ...log.map((line) => [line, line])];
    assert.deepEqual(
      places.filter(([, content = '']) => hasSecret(content)).map(([place]) => place),
      [],
    );
    const answered = new Set(answers.map(([place]) => place));
    for (const path of ['/metrics', '/api/resources', '/api/bridges']) assert.ok(answered.has(`200 ${path}`), path);
    assert.ok(readFolder(backup).some(([, content]) => content.includes('boiler/b1')));
    assert.deepEqual([text, files['hall.key'].base64].map(hasSecret), [true, true]);
  });
});
