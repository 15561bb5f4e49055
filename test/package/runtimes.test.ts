/** A smoke test of the packed package. */
import assert from 'node:assert/strict';
import { drawLabel } from '../integration/process-fixture.ts';
import { installedFolder, installTimeoutMs } from './user-folder.ts';

/** Two nodes with a key, a call, a data folder, a rule, and a login by a package that is only an ES module. */
const program = (label: string): string => `
import { createHmac } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync } from 'node:fs';
import { createRequire } from 'node:module';
import mqtt from 'mqtt';
import { call, ClusterError, createMqttBroker, createNode, defineService, startRules } from 'scalebus';
import { checkRuleNode } from 'scalebus/testing';

const required = createRequire(import.meta.url)('scalebus');
console.log(required.ClusterError === ClusterError, typeof checkRuleNode);

const key = 'the key of the smoke test, which is long';
const one = createNode({ name: 'one', label: '${label}', key, port: 0, seeds: [], data: mkdtempSync('data-') });
await one.start();
const two = required.createNode({ name: 'two', label: '${label}', key, port: 0, seeds: [one.address] });
await two.start();
const echo = defineService('echo', { version: '1.0.0', methods: { say: call() } });
one.rpc.register(echo, { say: (text) => text });
await two.rpc.whenAvailable(echo);
console.log(await two.rpc.client(echo).say('called'));

const rules = await startRules(one, ['smoke.yaml']);
const broker = createMqttBroker(one, { listen: '127.0.0.1:0', logins: [{ kind: 'jwt', secret: key }] });
await broker.start();
const claims = [{ alg: 'HS256' }, { sub: 'b1', exp: 4e9 }].map((part) => Buffer.from(JSON.stringify(part)).toString('base64url')).join('.');
const password = claims + '.' + createHmac('sha256', key).update(claims).digest('base64url');
const client = await mqtt.connectAsync(broker.urls[0], { username: 'b1', password }, false);
await client.subscribeAsync('out');
one.bus.publish('/in', { celsius: 20.5 });
console.log(String((await once(client, 'message'))[1]));

await client.endAsync();
await broker.stop();
await rules.stop();
await two.stop();
await one.stop();
`;
const rule = 'name: double\nfrom: /in\nselect:\n  twice: value.celsius * 2.0\nto: /mqtt/out\n';

describe('the package on a supported Node.js', function runtimes() {
  this.timeout(installTimeoutMs);

  it('runs a cluster and the command line without a warning', async () => {
    const folder = await installedFolder();
    folder.write('smoke.mjs', program(drawLabel()));
    folder.write('smoke.yaml', rule);
    const type = (words: string): Promise<string> => folder.type(`node --throw-deprecation ${words} 2>&1`);

    const printed = await type('smoke.mjs');
    assert.match(printed, /^true function$[^]*^called$[^]*^\{"twice":41\}$/m);
    assert.doesNotMatch(printed, /\(node:\d+\)/);
    assert.match(await type('node_modules/.bin/scalebus check smoke.yaml'), /smoke\.yaml/);
    assert.match(await type('node_modules/.bin/scalebus schema rule'), /^\{[^]*"select"/);
  });
});
