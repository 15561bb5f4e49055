import assert from 'node:assert/strict';
import { must } from '../../../src/base/assert.ts';
import { documentKinds as ofBridges } from '../../../src/features/bridges/kinds.ts';
import { documentKinds as ofBroker } from '../../../src/features/broker/kinds.ts';
import { documentKinds as ofDevices } from '../../../src/features/devices/kinds.ts';
import { openDocument } from '../../../src/state/resources/api/open-document.ts';
import { documentKinds as ofResources } from '../../../src/state/resources/kinds.ts';
import { readSources } from '../../../src/state/resources/read-sources.ts';
import { documentKinds as ofStreams } from '../../../src/state/streams/kinds.ts';

const kinds = { ...ofBridges, ...ofBroker, ...ofDevices, ...ofResources, ...ofStreams };
const files = { 'own.js': { base64: btoa('throw new Error("the code has run")') } };

async function check(kind: string, fields: string): Promise<void> {
  const { drafts } = await readSources([{ file: 'f', text: `{ kind: ${kind}, name: x, ${fields} }`, files }], () => '');
  await must(kinds[kind], 'a kind').check(openDocument(must([...drafts.values()][0], 'a document').resource));
}

describe('a document without a node', () => {
  const code = 'protocol: !file own.js, authenticate: !file own.js';
  for (const [kind, right, wrong, message] of [
    ['stream', 'retention: { age: 30d }', 'strict: true, copies: 1', /copies: give 2/],
    ['account', 'key: { env: ACCOUNT_THAT_IS_NOT_SET }', 'pasword: a', /pasword: there is no such field/],
    ['role', 'publish: [/a]', 'view: [nothing]', /view: give \*/],
    ['config', 'value: 1', 'max: 1', /below the field "value"/],
    ['mqtt-broker', `listen: '0.0.0.0:1883', slots: 64, ${code}`, "listen: '0.0.0.0:1883'", /other machines/],
    ['mqtt-gateway', `listen: '0.0.0.0:1883', idle: 5m, ${code}`, 'protocol: nothing', /nothing/],
    ['listener', `listen: 'tcp://0.0.0.0:1', ${code}`, "listen: 'udp://127.0.0.1:1', every: 1s", /takes no option/],
    ['bridge', "server: 'tcp://t0', forwards: /a", "server: 'tcp://t0', forwards: /a, sasl: a", /sasl: this field/],
  ] as const) {
    it(`of the kind ${kind} is checked without its code and its variables`, async () => {
      await check(kind, right);
      await assert.rejects(check(kind, wrong), message);
    });
  }

  it('accepts the field `authenticate` in every spelling', async () => {
    await check('listener', "listen: 'http://0.0.0.0:1', Authenticate: directory");
    await assert.rejects(check('listener', "listen: 'http://127.0.0.1:1', Authenticate: nobody"), /authenticate/i);
    for (const kind of ['mqtt-broker', 'mqtt-gateway']) {
      await check(kind, "listen: '0.0.0.0:1883', Authenticate: !file own.js");
    }
  });

  it('may have null where earlier versions accepted it', async () => {
    await check('stream', 'sources: [{ stream: a, topics: null }]');
    const frame = '{ max: null, length: { bytes: 2, at: null, adds: null, littleEndian: null } }';
    await check('listener', `listen: 'tcp://127.0.0.1:1', frame: ${frame}`);
  });
});
