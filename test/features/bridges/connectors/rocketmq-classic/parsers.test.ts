import assert from 'node:assert/strict';
import { deflateSync } from 'node:zlib';
import * as fc from 'fast-check';
import { readField } from '../../../../../src/base/errors.ts';
import {
  frameBytesMax,
  FrameSplitter,
  readJson,
} from '../../../../../src/features/bridges/connectors/rocketmq/classic/frames.ts';
import {
  batchToBytes,
  propertiesToBytes,
  readPulledMessages,
  unpack,
} from '../../../../../src/features/bridges/connectors/rocketmq/classic/messages.ts';
import {
  chooseBroker,
  chooseQueue,
  readRoute,
  shareOf,
} from '../../../../../src/features/bridges/connectors/rocketmq/classic/routes.ts';
import { toFrame, toStored } from './sim-rocketmq.ts';

const runs = { seed: Number(process.env['FUZZ_SEED'] ?? 1), numRuns: Number(process.env['FUZZ_RUNS'] ?? 100) };
const anyText = fc.string({ unit: 'grapheme' });
const word = anyText.filter((text) => text !== '');
const edits = fc.array(fc.tuple(fc.nat(), fc.nat(255)), { minLength: 1, maxLength: 4 });

/** Damaged input is read, or refused as a fault of the protocol. */
async function checkDamaged(good: Uint8Array, read: (bytes: Uint8Array) => unknown): Promise<void> {
  const check = (changes: [number, number][], cut: number): void => {
    const bytes = Uint8Array.from(good).subarray(0, good.length - cut);
    for (const [at, byte] of changes) bytes[at % bytes.length] = byte;
    try {
      read(bytes);
    } catch (error) {
      assert.equal(readField(error, 'code'), 'protocol', String(error));
    }
  };
  await fc.assert(fc.property(edits, fc.constantFrom(0, 0, 1, 9), check), runs);
}

describe('the frames of RocketMQ', () => {
  it('are reassembled from arbitrary chunks, even if their buffers are reused', async () => {
    const frames = fc.array(
      fc.record({
        code: fc.nat(3000),
        id: fc.nat(),
        fields: fc.dictionary(word, anyText),
        body: fc.uint8Array({ maxLength: 600 }),
      }),
    );
    await fc.assert(
      fc.property(frames, fc.integer({ min: 1, max: 900 }), (sent, pieceBytes) => {
        const bytes = Buffer.concat(
          sent.map(({ code, id, fields, body }) => toFrame({ code, opaque: id, flag: 1, extFields: fields }, body)),
        );
        const splitter = new FrameSplitter();
        const got = [];
        for (let at = 0; at < bytes.length; at += pieceBytes) {
          got.push(...splitter.add(bytes.subarray(at, at + pieceBytes)));
          bytes.fill(0, at, Math.min(bytes.length, at + pieceBytes));
        }
        assert.deepEqual(
          got,
          sent.map((one) => ({ ...one, flag: 1, remark: '', fields: new Map(Object.entries(one.fields)) })),
        );
      }),
      runs,
    );
  });

  it('are refused by their length prefix, before their bytes arrive', () => {
    for (const start of ['HTTP', '\u0015\u0003\u0003\0', '\0\0\0\u0003']) {
      assert.throws(() => new FrameSplitter().add(Buffer.from(start)), /not a name server or broker of RocketMQ/);
    }
  });

  it('fail only with a protocol error when corrupt, in either header format', async () => {
    const binary = Buffer.from(
      ['000000230100001f', '00130001990000000700000001', '000000026f6b', '000000080001610000000162'].join(''),
      'hex',
    );
    const [frame] = new FrameSplitter().add(binary);
    assert.deepEqual([frame?.code, frame?.id, frame?.remark, frame?.fields], [19, 7, 'ok', new Map([['a', 'b']])]);
    for (const good of [binary, toFrame({ code: 0, opaque: 1, flag: 1, extFields: { a: 'b' } })]) {
      await checkDamaged(good, (bytes) => new FrameSplitter().add(bytes));
    }
  });

  it('may contain JSON with unquoted numeric keys, which does not affect other JSON', async () => {
    assert.deepEqual(readJson(Buffer.from('{0:"{1:\\",2:",-1:{}}'), 'test'), { 0: '{1:",2:', '-1': {} });
    await fc.assert(
      fc.property(fc.json(), (text) => assert.deepEqual(readJson(Buffer.from(text), 'test'), JSON.parse(text))),
      runs,
    );
    for (const unit of ['"', '\\"', '"\\', '[', '{1']) {
      assert.throws(() => readJson(Buffer.from(`"${unit.repeat(500_000)}x`), 'test'), /malformed test/);
    }
  });
});

describe('the stored messages of RocketMQ', () => {
  it('keep offset, body and properties, with IPv4 and IPv6 and with zlib @slow', async () => {
    const one = fc.record({
      offset: fc.maxSafeNat(),
      body: fc.uint8Array(),
      properties: fc.dictionary(word, word),
      systemFlag: fc.constantFrom(0, 0x10, 0x20, 0x30, 1, 0x301),
    });
    await fc.assert(
      fc.property(fc.array(one), (sent) => {
        const stored = sent.map(({ offset, body, properties, systemFlag }) => {
          const text = Buffer.from(propertiesToBytes(Object.entries(properties))).toString();
          return toStored({ body: systemFlag & 1 ? deflateSync(body) : body, properties: text, systemFlag }, offset);
        });
        assert.deepEqual(
          readPulledMessages(Buffer.concat(stored))
            .flatMap(unpack)
            .map((got) => ({ ...got, body: Uint8Array.from(got.body) })),
          sent.map((given) => ({ ...given, properties: new Map(Object.entries(given.properties)) })),
        );
      }),
      runs,
    );
  });

  it('may be a whole batch, and fail only with a protocol error when corrupt', async () => {
    const body = batchToBytes(
      ['a', 'b'].map((text) => ({ body: Buffer.from(text), properties: propertiesToBytes([['KEYS', text]]) })),
    );
    const good = toStored({ body, properties: '', systemFlag: 0xc0 }, 5);
    assert.deepEqual(
      readPulledMessages(good)
        .flatMap(unpack)
        .map(({ offset, properties }) => [offset, properties.get('KEYS')]),
      [
        [5, 'a'],
        [6, 'b'],
      ],
    );
    await checkDamaged(good, (bytes) => readPulledMessages(bytes).flatMap(unpack));
  });

  it('are not decompressed beyond the limit', () => {
    const body = deflateSync(Buffer.alloc(frameBytesMax + 1), { level: 1 });
    const [message] = unpack({ offset: 0, systemFlag: 1, body, properties: new Map() });
    assert.match(message?.unreadable ?? '', /cannot be unpacked.*larger than 16777216/);
  });
});

describe('the routes of RocketMQ', () => {
  const text =
    '{"brokerDatas":[{"brokerAddrs":{0:"fd00:0:0:0:0:0:0:1:10911",1:"s:10911"},"brokerName":"b"},{"brokerAddrs":{1:"s:10921"},"brokerName":"a"}],' +
    '"orderTopicConf":"a:4;b:8;c:4","queueDatas":[{"brokerName":"b","perm":6,"readQueueNums":8,"writeQueueNums":4},' +
    '{"brokerName":"a","perm":4,"readQueueNums":4,"writeQueueNums":4}]}';

  it('list masters and permissions, and fail only with a protocol error when corrupt', async () => {
    assert.deepEqual(readRoute(Buffer.from(text)), {
      brokers: [
        { name: 'a', master: undefined, readQueues: 4, writeQueues: 0 },
        { name: 'b', master: { host: 'fd00:0:0:0:0:0:0:1', port: 10_911 }, readQueues: 8, writeQueues: 4 },
      ],
      orderBrokers: ['a', 'b', 'c'],
    });
    assert.throws(() => readRoute(Buffer.from(text.replace(':8,', ':2000000000,'))), /malformed route/);
    await checkDamaged(Buffer.from(text), readRoute);
  });

  it('map a key to the same broker and queue in every release', () => {
    const brokers = ['broker-a', 'broker-b', 'broker-c'].map((name) => ({ name }));
    const places = ['b1', 'b2', 'b3', '锅炉'].map(
      (key) => `${chooseBroker(key, brokers)?.name}/${chooseQueue(key, 8)}`,
    );
    assert.deepEqual(places, ['broker-b/7', 'broker-a/0', 'broker-a/0', 'broker-b/0']);
  });

  it('move a key only to a newly added broker', async () => {
    await fc.assert(
      fc.property(anyText, fc.uniqueArray(word, { minLength: 2 }), (key, names) => {
        const brokers = names.map((name) => ({ name }));
        const chosen = chooseBroker(key, brokers.toReversed());
        assert.ok(chosen === brokers[0] || chosen === chooseBroker(key, brokers.slice(1)));
      }),
      runs,
    );
  });

  it('assign each queue to one member, in ranges of non-increasing length', async () => {
    const route = readRoute(Buffer.from(text));
    await fc.assert(
      fc.property(fc.uniqueArray(word, { minLength: 1, maxLength: 15 }), (members) => {
        const shares = members.toSorted().map((member) => shareOf('t', route, members, member));
        assert.deepEqual(shares.flat(), shareOf('t', route, ['twice', 'twice'], 'twice'));
        const lengths = shares.map(({ length }) => length);
        assert.deepEqual(
          lengths,
          members.map((_, place) => Math.max(0, Math.ceil((12 - place) / members.length))),
        );
      }),
      runs,
    );
  });
});
