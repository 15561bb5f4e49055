import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { createServer, type RequestListener, type Server } from 'node:http';
import { createServer as createSecureServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { inspect } from 'node:util';
import mqtt from 'mqtt';
import { parseAllDocuments } from 'yaml';
import { createProgram } from '../../../src/cli/commands.ts';
import { loadDocumentKinds } from '../../../src/cli/file-schemas.ts';
import type { FieldPath } from '../../../src/config/field.ts';
import { consoleFields } from '../../../src/console/console-options.ts';
import { operations as ownOperations } from '../../../src/console/operations.ts';
import { toRoutes } from '../../../src/console/route.ts';
import { readField } from '../../../src/base/errors.ts';
import { createConsole, createMqttBroker, createNode } from '../../../src/index.ts';
import { loadOperations } from '../../../src/node/all-operations.ts';
import { nodeFields } from '../../../src/node/options/node-fields.ts';
import { KeptTerminal } from '../../cli/cli-fixture.ts';
import { listSecrets } from '../../config/declared-secrets.ts';
import { Client } from '../console/console-fixture.ts';
import { eventually } from '../process-fixture.ts';
import { listPlantedResources, pem, tls, word } from './planted-resources.ts';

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
name: visitor
password: ${password}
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
kind: rule
name: mail
from: /readings
steps:
  - notify:
      mail: { server: '${server.replace('http', 'smtp')}', user: ann, password: ${word} of the mail, from: a@b.test, to: c@d.test }
      text: hot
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
logins:
  - { kind: jwt, secret: ${word} secret for tokens with 32 bytes }
  - { kind: http, url: '${server}/login/${word}', headers: { x-auth: ${word}-header } }
  - kind: sql
    database: ${server.replace('http://', `postgres://app:${word}-sql@`)}/iot
    query: SELECT username, password_hash FROM users WHERE username = \${username}
authorizer: { url: '${server}/acl/${word}', headers: { x-auth: ${word}-header } }
---
kind: listener
name: home
connect: ${server.replace('http', 'mqtt')}
user: home
password: ${word} of the listener
---
kind: product
name: boiler
provisioning: { secret: ${word} of the product, oldSecret: ${word} old of the product, oldSecretUntil: 2100-01-01T00:00:00Z }
---
kind: tenant
name: acme
allowedOrigins: ['${server}']
---
kind: account
name: admin
tenant: acme
key: ${password}
manage: ['*']
publish: ['/**']
`;

/** What the administrator of the tenant applies. */
const tenantDocumentsFor = (server: string): string => `
kind: account
name: fleet
password: ${word} password of the fleet
key: ${word} key of the fleet
---
kind: rule
name: tell
from: /readings
steps:
  - http: { url: '${server}/tenant/${word}', headers: { x-auth: ${word}-header } }
`;

/** Values for the inputs of routes, so that they answer about what has a secret. */
const inputs: Readonly<Record<string, readonly string[]>> = {
  name: ['tell', 'mail', 'hook', 'home', 'tokens'],
  rule: ['tell', 'mail'],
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

function hasSecretAt(value: unknown, [step, ...rest]: FieldPath): boolean {
  if (step === undefined) return typeof value === 'string' && hasSecret(value);
  const parts = step === '*' || step === 0 ? Object.values(value ?? {}) : [readField(value, String(step))];
  return parts.some((part) => hasSecretAt(part, rest));
}

/** Returns the fields that a kind declares as secrets, and in which none of the documents has one. */
async function findUnplanted(text: string): Promise<readonly string[]> {
  const documents = parseAllDocuments(text, { logLevel: 'silent' }).map((document): unknown => document.toJS());
  return [...(await loadDocumentKinds())].flatMap(([kind, { fields }]) => {
    const ofKind = documents.filter((document) => readField(document, 'kind') === kind);
    // A step has the same fields wherever it is nested.
    const toPlace = (path: FieldPath): FieldPath =>
      kind === 'rule' ? ['steps', 0, ...path.slice(path.lastIndexOf(0) + 1)] : path;
    const missing = listSecrets(fields).filter((path) => !ofKind.some((one) => hasSecretAt(one, toPlace(path))));
    // The address of a mail server takes no login and no path, and so has no room for a secret.
    return missing.map((path) => `${kind} ${path.join('.')}`).filter((place) => !place.endsWith('mail.server'));
  });
}

/** A provider that refuses the secret of its client, and quotes it. */
const refuseClient: RequestListener = ({ url, headers }, response) => {
  const issuer = `https://${headers.host}`;
  const places = { issuer, authorization_endpoint: issuer, token_endpoint: `${issuer}/token`, jwks_uri: issuer };
  const refusal = { error: 'invalid_client', error_description: `unknown: ${headers.authorization}` };
  response.writeHead(url === '/token' ? 400 : 200, { 'content-type': 'application/json' });
  response.end(JSON.stringify(url === '/token' ? refusal : places));
};

/** Logs in at the provider, which fails, and with the password. Gives the answers, and the secrets that the console has made. */
async function useLogins(url: string): Promise<{ answers: [string, string][]; made: string[] }> {
  const answers: [string, string][] = [];
  const send = (path: string, headers: object, body?: object): Promise<Response> =>
    fetch(new URL(`api/${path}`, url), {
      redirect: 'manual',
      headers: { 'content-type': 'application/json', ...headers },
      ...(body && { method: 'POST', body: JSON.stringify(body) }),
    });
  const keep = async (status: number, ...request: Parameters<typeof send>): Promise<string> => {
    const response = await send(...request);
    answers.push([request[0], inspect([...response.headers]) + (await response.text())]);
    assert.equal(response.status, status, request[0]);
    return response.headers.get('set-cookie')?.split(';')[0] ?? '';
  };
  const pending = await keep(303, 'oidc-login', {});
  await keep(403, `oidc-callback?code=a&state=${/=([\w-]+)/.exec(pending)?.[1]}`, { cookie: pending });
  const cookie = (await send('login', {}, { name: 'anna', password })).headers.get('set-cookie')?.split(';')[0] ?? '';
  const created = await send('tokens/create', { cookie }, { label: 'a script', password });
  const token = String(readField(await created.json(), 'token'));
  await keep(200, 'tokens', { authorization: `Bearer ${token}` });
  await keep(200, 'session', { cookie });
  for (const wrong of [`${token}0`, `${word}.wrong.token`]) {
    await keep(401, 'tokens', { authorization: `Bearer ${wrong}` });
  }
  return { answers, made: [cookie, token].map((one) => /[\da-f]{64}/.exec(one)?.[0] ?? assert.fail(one)) };
}

/** Compares stored documents with ones that have other secrets, and exports the registry. */
async function readChanges(url: string, server: string): Promise<[string, string][]> {
  const diff = async (user: string, documents: string): Promise<[string, string]> => {
    const text = documents.replace('!file hall.key', password).replaceAll(word, `${word}2`);
    const answer = await new Client(url).as(user, password).text('resources/diff', { text });
    assert.match(answer, /rule\/tell/);
    return [`diff of ${user}`, answer];
  };
  const exported = await new Client(url).as('anna', password).text('registry/export', {});
  assert.match(exported, /\/resources\/commits.*\/scalebus\/tokens/s);
  return [
    await diff('anna', documentsFor(server)),
    await diff('admin@acme', tenantDocumentsFor(server)),
    ['export', exported],
  ];
}

function readFolder(folder: string): [string, string][] {
  const paths = readdirSync(folder, { recursive: true, encoding: 'utf8' }).map((name) => join(folder, name));
  return paths.filter((path) => statSync(path).isFile()).map((path) => [path, readFileSync(path, 'latin1')]);
}

async function readRoutes(url: string, user: string): Promise<[string, string][]> {
  const routes = toRoutes([...ownOperations, ...(await loadOperations())]).filter(({ method }) => method === 'GET');
  const headers = { authorization: `Basic ${btoa(`${user}:${password}`)}` };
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

  async function listen(server: Server): Promise<string> {
    ends.push(() => server.close().closeAllConnections());
    await once(server.listen(0, '127.0.0.1'), 'listening');
    return `127.0.0.1:${(server.address() as AddressInfo).port}`;
  }

  it('appear in no data directory, backup, log, metric or response', async () => {
    const folder = mkdtempSync(join(tmpdir(), 'planted-'));
    ends.push(() => rmSync(folder, { recursive: true }));
    const asked = new Set<string>();
    // Like many servers, it quotes the request in its refusal.
    const refusing = createServer(({ url = '' }, response) => {
      asked.add(url);
      response.writeHead(503).end(`no handler for ${url}`);
    });
    const server = `http://${await listen(refusing)}`;
    const issuer = `https://${await listen(createSecureServer(tls, refuseClient))}`;

    const log: string[] = [];
    const note = (...line: unknown[]): void => void log.push(inspect(line, { depth: 8 }));
    const logger = { debug: note, info: note, warn: note, error: note };
    const [data, backup, dataKeyFile] = [join(folder, 'data'), join(folder, 'backup'), join(folder, 'data.key')];
    const long = (name: string): string => `${word} ${name}, with 32 characters or more`;
    writeFileSync(dataKeyFile, `${long('data key')}\n`);
    const ofNode = {
      key: long('cluster key'),
      acceptedKeys: [long('earlier cluster key')],
      accounts: { site: long('key'), ben: { key: long('key'), password } },
      resources: { codeKey: long('code key') },
      files: { listen: '127.0.0.1:0', tls },
    };
    const node = createNode({ name: 'a', port: 0, seeds: [], registry: true, data, dataKeyFile, logger, ...ofNode });
    ends.push(() => node.stop());
    await node.start();
    const logins = [{ kind: 'accounts' }, { kind: 'devices' }] as const;
    const broker = createMqttBroker(node, { listen: 'mqtt://127.0.0.1:0', devices: true, logins });
    const trusting = { ...tls, ca: pem('cluster-ca') };
    const oidc = { issuer, tls: trusting, clientId: 'a', clientSecret: long('secret'), url: server, roles: {} };
    const ofConsole = { users: { carl: password, dora: { password } }, oidc };
    const page = createConsole(node, { listen: '127.0.0.1:0', accounts: true, ...ofConsole });
    await Promise.all([broker.start(), page.start(), createConsole(node, { listen: '127.0.0.1:0', tls }).start()]);

    // Its hub is no node, so it only tries.
    const ofEdge = {
      edge: { hub: [new URL(issuer).host], key: long('key') },
      tls: trusting,
      dataKey: long('data key'),
      earlierDataKeys: [long('earlier data key')],
    };
    const edgeData = join(folder, 'edge');
    const edge = createNode({ name: 'node-a', port: 0, seeds: [], data: edgeData, logger, ...ofEdge });
    ends.push(() => edge.stop());
    await edge.start();

    // A registry in another store needs its server.
    const missing = [
      ...listSecrets(nodeFields).filter(
        (path) => path[0] !== 'registry' && !hasSecretAt({ ...ofNode, ...ofEdge }, path),
      ),
      ...listSecrets(consoleFields).filter((path) => !hasSecretAt({ ...ofConsole, tls }, path)),
    ];
    assert.deepEqual(missing, [], 'options that are declared as secrets, and have none here');

    const more = listPlantedResources(new URL(issuer).host).map((document) => JSON.stringify(document));
    const text = [documentsFor(server), ...more].join('\n---\n');
    assert.deepEqual(await findUnplanted(text), [], 'fields that are declared as secrets, and have none here');
    const files = { 'hall.key': { base64: btoa(`${word} key in a file`) } };
    await node.resources.wait((await node.resources.apply([{ file: 'plant.yaml', text, files }])).revision);
    const tenant = new Client(page.url).as('admin@acme', password);
    await tenant.text('resources/apply', { text: tenantDocumentsFor(server) });
    const secrets = { password, accessToken: `${word}-token`, secureKey: `${word} secure key` };
    await node.devices.put('boiler/b1', { secrets });
    await tenant.text('devices/put', { device: 'boiler/b1', entry: { secrets } });
    for (const username of ['anna', 'boiler/b1', 'admin@acme', 'tenant--acme.boiler/b1']) {
      const logIn = (given: string) =>
        mqtt.connectAsync(broker.urls[0] ?? '', { username, password: given, reconnectPeriod: 0 }, false);
      await assert.rejects(logIn(`${word} wrong`), /Bad user/i);
      await (await logIn(password)).endAsync();
    }
    node.bus.publish('/readings', { temperature: 71 });
    await eventually('the rules and the bridge have used their secrets', async () => {
      await tenant.text('publish', { topic: '/readings', value: 71 });
      return asked.size === 3;
    });

    const { answers, made } = await useLogins(page.url);
    for (const user of ['anna', 'admin@acme', 'visitor']) answers.push(...(await readRoutes(page.url, user)));
    answers.push(...(await readChanges(page.url, server)));
    const terminal = new KeptTerminal();
    terminal.env['SCALEBUS_KEY'] = ofNode.key;
    assert.equal(await createProgram(terminal).run(['backup', backup, '--node', node.address]), 0);
    await Promise.all([node.stop(), edge.stop()]);
    const lines = [...log, ...terminal.lines, ...terminal.notes].map((line) => [line, line]);
    const places = [...answers, ...[data, edgeData, backup].flatMap(readFolder), ...lines];
    const isShown = (content: string): boolean => hasSecret(content) || made.some((one) => content.includes(one));
    assert.deepEqual(
      places.filter(([, content = '']) => isShown(content)).map(([place]) => place),
      [],
    );
    const answered = new Set(answers.map(([place]) => place));
    for (const path of ['/metrics', '/api/resources', '/api/bridges']) assert.ok(answered.has(`200 ${path}`), path);
    assert.ok(log.some((line) => line.includes('a login at the OIDC provider has failed')));
    assert.ok(readFolder(backup).some(([, content]) => content.includes('boiler/b1')));
    assert.deepEqual([text, files['hall.key'].base64].map(hasSecret), [true, true]);
  });
});
