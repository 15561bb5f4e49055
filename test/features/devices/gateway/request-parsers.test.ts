import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { textToBytes } from '../../../../src/base/text.ts';
import type { Decoded, DeviceClient, DirectoryQuestion } from '../../../../src/features/devices/api/device.ts';
import { JsonProtocol } from '../../../../src/features/devices/gateway/json-protocol.ts';
import { ThingsBoardProtocol } from '../../../../src/features/devices/protocols/thingsboard/thingsboard-protocol.ts';
import { FakeClient } from '../fake-client.ts';

const client: DeviceClient = Object.assign(new FakeClient('c'), { user: 'p/d' });
const counts = fc.oneof(fc.nat(), fc.constantFrom(0, -1, 0.5, 999_999_999, 2 ** 53, 1e300, '1', null));
const texts = fc.oneof({ weight: 4, arbitrary: fc.string({ unit: 'binary' }) }, fc.jsonValue({ maxDepth: 1 }));

function payloadsOf(fields: Readonly<Record<string, fc.Arbitrary<unknown>>>): fc.Arbitrary<Uint8Array> {
  const values = fc.oneof({ weight: 8, arbitrary: fc.record(fields) }, fc.jsonValue(), counts);
  const json = values.map((value) => textToBytes(JSON.stringify(value)));
  return fc.oneof({ weight: 8, arbitrary: json }, fc.uint8Array());
}

/** The question, if it is one. Its numbers are whole and safe, and it can be answered with an error. */
function findQuestion(decoded: Decoded): DirectoryQuestion | undefined {
  if (!('kind' in decoded) || decoded.kind !== 'more') return undefined;
  for (const value of Object.values(decoded.needs?.asks ?? {})) {
    if (typeof value === 'number') assert.ok(Number.isSafeInteger(value) && value >= 0, `${value} is no count`);
  }
  const answer = decoded.read({ error: { code: 'overloaded', message: 'later' } });
  assert.ok('kind' in answer && answer.kind === 'send' && answer.message.isAnswer === true);
  return decoded.needs;
}

async function check(
  protocol: JsonProtocol | ThingsBoardProtocol,
  topics: fc.Arbitrary<string>,
  payloads: fc.Arbitrary<Uint8Array>,
  checkQuestion: (question: DirectoryQuestion) => void,
): Promise<void> {
  let questions = 0;
  const property = fc.property(topics, payloads, (topic, payload) => {
    const question = findQuestion(protocol.decode({ topic, payload, qos: 0, headers: {}, response: {} }, client));
    if (question === undefined) return;
    questions += 1;
    checkQuestion(question);
  });
  await fc.assert(property, { seed: 84, numRuns: 1000 });
  assert.ok(questions > 50, `only ${questions} were questions`);
}

const isOwn = ({ device }: DirectoryQuestion): void => assert.deepEqual(device, { product: 'p', id: 'd' });

describe('the parsers of device requests, for any payload', () => {
  it('create requests only for the device of the topic in the JSON protocol', async () => {
    const topics = fc
      .constantFrom('wanted', 'file', 'firmware', 'provision', 'file/1', '')
      .map((name) => `p/d/ask/${name}`);
    const fields = { id: texts, ticket: texts, offset: counts, length: counts, token: fc.boolean(), device: texts };
    await check(new JsonProtocol(), topics, payloadsOf(fields), isOwn);
  });

  it("create requests only for chunks of the device's own firmware in the ThingsBoard protocol", async () => {
    const protocol = new ThingsBoardProtocol({ wallMs: () => 0 });
    const chunks = fc.tuple(fc.nat(2), counts).map(([id, chunk]) => `v2/fw/request/${id}/chunk/${chunk}`);
    const sizes = counts.map((size) => textToBytes(String(size)));
    await check(protocol, chunks, fc.oneof(sizes, fc.uint8Array()), isOwn);
    const fields = { title: texts, version: texts, offset: counts, length: counts };
    await check(protocol, fc.constant('v2/fw/request/download'), payloadsOf(fields), isOwn);
  });

  it('accept only strings as key, secret and name for provisioning', async () => {
    const fields = { provisionDeviceKey: texts, provisionDeviceSecret: texts, deviceName: texts };
    await check(
      new ThingsBoardProtocol({ wallMs: () => 0 }),
      fc.constant('/provision/request'),
      payloadsOf(fields),
      ({ asks }) => {
        assert.ok(asks?.kind === 'provision-by-key' && asks.id !== '');
        assert.deepEqual([typeof asks.key, typeof asks.secret, typeof (asks.id ?? '')], ['string', 'string', 'string']);
      },
    );
  });
});
