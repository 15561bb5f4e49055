import assert from 'node:assert/strict';
import { call, defineService, stream } from '../../../src/cluster/rpc/contract.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';
import { mediumValues } from '../medium-values.ts';

const service = defineService('echo', {
  version: '1.0.0',
  methods: { echo: call<unknown, unknown>(), items: stream<string>() },
});
const checked = defineService('checked', {
  version: '1.0.0',
  methods: { echo: call<unknown, unknown>(), pass: call<unknown, unknown>() },
});

describe('calls with values of a few KiB', () => {
  let cluster: SimCluster;
  let echo: (value: unknown) => Promise<unknown>;

  beforeEach(async () => {
    cluster = new SimCluster(3, ['a', 'b']);
    await cluster.startAll({});
    cluster.node('b').rpc.register(service, { echo: (input) => input, items: valuesOf });
    await cluster.pass(2000);
    const client = cluster.node('a').rpc.client(service);
    echo = (value) => client.echo(value);
  });

  afterEach(async () => {
    for (const name of cluster.running) await cluster.settle(cluster.stop(name));
  });

  for (const kind of Object.keys(mediumValues)) {
    it(`keep their values intact between shorter and longer ones: ${kind}`, async () => {
      const values = valuesOf(kind);
      const answers: unknown[] = [];
      for (let from = 0; from < values.length; from += 25) {
        answers.push(...(await cluster.settle(Promise.all(values.slice(from, from + 25).map(echo)))));
      }
      assert.deepEqual(answers, values);
    });

    it(`keep stream items intact, including those queued behind a long one: ${kind}`, async () => {
      const items: unknown[] = [];
      const read = async (): Promise<void> => {
        for await (const item of cluster.node('a').rpc.client(service).items(kind)) items.push(item);
      };
      await cluster.settle(read());
      assert.deepEqual(items, valuesOf(kind));
    });
  }

  it('give each byte array a buffer of its own, whatever came before it', async () => {
    const spares: number[] = [];
    const check = (value: unknown): unknown => {
      assert.ok(value instanceof Uint8Array);
      spares.push(value.buffer.byteLength - value.length);
      return value;
    };
    cluster.node('a').rpc.register(checked, { echo: check, pass: (input) => input });
    await cluster.pass(2000);
    const client = cluster.node('b').rpc.client(checked);
    for (const length of [8, 2048, 2048, 8, 2048]) check(await cluster.settle(client.echo(new Uint8Array(length))));
    // While the peer has not confirmed a new record, values take another form.
    const unconfirmed = Array.from({ length: 20 }, (_, index) => client.pass([{ index }]));
    const short = [8, 8].map(async (length) => check(await client.echo(Buffer.alloc(length))));
    await cluster.settle(Promise.all([...unconfirmed, ...short]));
    assert.deepEqual(new Set(spares), new Set([0]));
  });

  it('reuse their encoding buffers, on both sides', async () => {
    const targets = new Set<ArrayBufferLike>();
    const original: unknown = Reflect.get(TextEncoder.prototype, 'encodeInto');
    assert.ok(typeof original === 'function');
    Reflect.set(TextEncoder.prototype, 'encodeInto', function note(this: unknown, text: string, target: Uint8Array) {
      if (text.length === 8192) targets.add(target.buffer);
      return Reflect.apply(original, this, [text, target]) as unknown;
    });
    try {
      // Records are written by our own code only after the first one is known.
      for (let index = 0; index < 5; index += 1) await cluster.settle(echo([{ index }]));
      for (let index = 0; index < 100; index += 1) await cluster.settle(echo('a'.repeat(8192)));
    } finally {
      Reflect.set(TextEncoder.prototype, 'encodeInto', original);
    }
    assert.ok(targets.size > 0 && targets.size <= 6, `${targets.size} buffers`);
  });
});

function valuesOf(kind: string): unknown[] {
  const lengths = [4096, 9, 16_384, 1010, 16_880, 9000, 16_900, 100, 70_000, 1030];
  return Array.from({ length: 100 }, (_, index) => mediumValues[kind]?.(lengths[index % lengths.length] ?? 0, index));
}
