import assert from 'node:assert/strict';
import { must } from '../../../src/base/assert.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { sleep } from '../../../src/base/time/waiting.ts';
import type { FileInfo, Files } from '../../../src/features/files/api.ts';
import { filesRef } from '../../../src/features/files/files-ref.ts';
import { partBytes, wires } from '../../../src/features/files/wires.ts';
import { hostOf } from '../../../src/host/host-of.ts';
import { callWire } from '../../../src/host/operations/call-nodes.ts';
import type { NodeOptions } from '../../../src/index.ts';
import { SimCluster, withReplication } from '../../../src/testing/sim-cluster.ts';
import { askPart, hashAll, hashOf, hashParts, inPieces, makeBytes, mebibyte } from './file-fixture.ts';

const three = ['a', 'b', 'c'];
const bytes = makeBytes(3 * mebibyte + 17);
const sha256 = hashOf(bytes);
const small = makeBytes(1000, 2);
const never = new Promise<never>(() => undefined);
let sim: SimCluster;

const at = (node: string): Files => sim.node(node).files;
const put = (...input: Parameters<Files['put']>): Promise<FileInfo> => sim.settle(at('a').put(...input), 200_000);
const hashAt = (node: string, name: string): Promise<string> => sim.settle(hashAll(at(node).get(name)));

async function startOne(options: NodeOptions = {}): Promise<void> {
  sim = new SimCluster(1, ['a']);
  await sim.startAll({ data: '/data', registry: true, ...options });
}

async function startThree(options: NodeOptions = withReplication(three)): Promise<void> {
  sim = new SimCluster(1, three);
  await sim.settle(Promise.all(three.map((name) => sim.start(name, options))));
  await sim.pass(3000);
}

/** The logs of contents on all disks, and the keys of files and uploads. */
async function findLeft(): Promise<readonly string[]> {
  const nodes = sim.running.map((name) => sim.node(name));
  const logs = await sim.settle(Promise.all(nodes.map((node) => must(node.parts.storage, 'a folder').logs.list())));
  const { entries } = await sim.settle(must(nodes[0], 'a node').registry.list('/scalebus-files'));
  const keys = entries.map(({ path }) => path).filter((path) => !path.endsWith('/room'));
  return [...logs.flat().filter((name) => name.includes('scalebus-file')), ...keys];
}

describe('the file store', () => {
  it('returns a stored file, whole and in ranges, and lists and removes it', async () => {
    await startOne();
    assert.equal(hostOf(sim.node('a')).find(filesRef), undefined);
    const file = await put('fw/one.bin', inPieces(bytes));
    assert.deepEqual({ ...file, storedMs: 0 }, { name: 'fw/one.bin', size: bytes.length, sha256, storedMs: 0 });
    assert.equal(await hashAt('a', 'fw/one.bin'), sha256);
    for (const [offset, length] of [
      [5, 2 * mebibyte],
      [partBytes, 1],
      [bytes.length - 3, 99],
      [bytes.length, 1],
    ] as const) {
      const got = await sim.settle(hashAll(at('a').get('fw/one.bin', { offset, length, sha256 })));
      assert.equal(got, hashOf(bytes.subarray(offset, offset + length)));
    }
    for (const size of [0, partBytes]) {
      await put(`size${size}`, bytes.subarray(0, size));
      assert.equal(await hashAt('a', `size${size}`), hashOf(bytes.subarray(0, size)));
    }
    assert.deepEqual(await sim.settle(at('a').list('fw/')), [file]);
    for (const { name } of await sim.settle(at('a').list())) assert.equal(await sim.settle(at('a').remove(name)), true);
    assert.equal(await sim.settle(at('a').remove('fw/one.bin')), false);
    await assert.rejects(hashAt('a', 'fw/one.bin'), { code: 'not-found' });
    assert.deepEqual(await findLeft(), []);
  });

  it('rejects invalid names and sources, and reports what the cluster is missing', async () => {
    await startOne();
    for (const name of ['', '../a', 'a//b', '/a', 'a b', 'a/.b', 'x'.repeat(201)]) {
      await assert.rejects(put(name, small), { code: 'invalid-options' }, name);
    }
    await assert.rejects(put('a', 'text' as never), { code: 'invalid-options' });
    await assert.rejects(put('a', inPieces('text' as never)));
    await assert.rejects(put('a', small, { resume: true }), /sha256/);
    assert.deepEqual(await findLeft(), []);
    sim = new SimCluster(1, ['a']);
    await sim.startAll();
    await assert.rejects(put('a', small), { code: 'unavailable', message: /--data/ });
  });

  it('keeps the old file and nothing else after a wrong checksum or size, an abort, or a failing source', async () => {
    await startOne();
    await put('one', small);
    const before = await findLeft();
    await assert.rejects(put('one', bytes, { sha256: hashOf(small) }), {
      code: 'invalid-value',
      message: new RegExp(`file one was not stored: its SHA-256 is ${sha256}, not ${hashOf(small)}`),
    });
    await assert.rejects(put('one', inPieces(small), { size: 1001 }), /1000 bytes, not 1001/);
    await assert.rejects(put('one', inPieces(small), { size: 999 }), /more than 999 bytes/);
    const abort = new AbortController();
    const hanging = inPieces(bytes, (offset) => offset > 2 * mebibyte && (abort.abort(), never));
    await assert.rejects(put('one', hanging, { signal: abort.signal }), { code: 'cancelled' });
    const failing = inPieces(bytes, (offset) => offset > 2 * mebibyte && assert.fail('the source broke'));
    await assert.rejects(put('one', failing), /the source broke/);
    assert.deepEqual(await findLeft(), before);
    assert.equal(await hashAt('a', 'one'), hashOf(small));
  });

  for (const [kind, start] of [
    ['one node', startOne],
    ['three nodes', startThree],
  ] as const) {
    it(`reports a full disk, and frees the space again, with ${kind} @slow`, async () => {
      await start();
      await put('one', small);
      const before = await findLeft();
      for (const name of sim.running) sim.disk(name).faults.totalBytes = sim.disk(name).names.usedBytes + 4 * mebibyte;
      await assert.rejects(put('two', makeBytes(8 * mebibyte)), {
        code: 'disk-full',
        message: /file two was not stored/,
      });
      await sim.pass(100_000);
      assert.deepEqual(await findLeft(), before);
      assert.equal(await hashAt('a', 'one'), hashOf(small));
      await put('two', small);
    });
  }

  it('deletes the upload of a killed node, even on nodes that never received a request @slow', async () => {
    await startThree();
    let sent = 0;
    const source = inPieces(bytes, (offset) => offset > 2.5 * mebibyte && never);
    void Promise.allSettled([at('a').put('one', source, { onProgress: (count) => void (sent = count) })]);
    await sim.until(() => sent === 2 * mebibyte);
    sim.kill('a', 'silent');
    await sim.pass(20_000);
    assert.notDeepEqual(await findLeft(), []);
    await sim.pass(80_000);
    assert.deepEqual(await findLeft(), []);
    await sim.settle(sim.start('a', withReplication(three)));
    await sim.pass(60_000);
    assert.deepEqual(await findLeft(), []);
  });

  it('warns once on a single node that files are not replicated', async () => {
    const warned: unknown[] = [];
    await startOne({ logger: { ...silentLogger, warn: (text) => void warned.push(text) } });
    for (const name of three) await put(name, small);
    assert.equal(warned.filter((text) => String(text).includes('without its replica')).length, 1);
  });

  it('waits for a slow source', async () => {
    await startOne();
    await put(
      'one',
      inPieces(small, () => sleep(sim.simulator, 150_000)),
    );
  });

  it('resumes an upload after a restart, and deletes one that nobody resumes @slow', async () => {
    await startOne();
    const broken = (): AsyncIterable<Uint8Array> =>
      inPieces(
        bytes,
        async (offset) => offset > 2.5 * mebibyte && (await sleep(sim.simulator, 1000), assert.fail('cut')),
      );
    for (const name of ['one', 'two']) await assert.rejects(put(name, broken(), { sha256, resume: true }), /cut/);
    sim.failPower('a');
    await sim.startAll({ data: '/data', registry: true });
    await sim.pass(600_000);
    const steps: number[] = [];
    await put('one', inPieces(bytes), { sha256, resume: true, onProgress: (count) => void steps.push(count) });
    assert.deepEqual(steps, [3 * mebibyte, bytes.length]);
    assert.equal(await hashAt('a', 'one'), sha256);
    await sim.settle(at('a').remove('one'));
    await sim.pass(3_100_000);
    assert.deepEqual(await findLeft(), []);
  });

  for (const [kind, options] of [
    ['copies: 1', { ...withReplication(three), copies: 1 }],
    ['three replicas', withReplication(three)],
  ] as const) {
    for (const step of ['upload', 'download']) {
      it(`survives the loss of the node that stores the content during the ${step}, with ${kind} @slow`, async () => {
        sim = new SimCluster(2, [...three, 'client']);
        await sim.settle(Promise.all([...three.map((name) => sim.start(name, options)), sim.start('client')]));
        await sim.pass(3000);
        const killLeader = async (): Promise<void> => {
          const [stream] = await sim.node('client').streams.list();
          sim.kill(must(stream, 'a stream').home, 'silent');
        };
        const source = inPieces(bytes, (offset) => step === 'upload' && offset === 22 * 100_003 && killLeader());
        await sim.settle(at('client').put('one', source), 200_000);
        const { ticket } = await sim.settle(at('client').sign('one'));
        async function* read(): AsyncGenerator<Uint8Array> {
          for await (const chunk of at('client').get('one')) {
            if (sim.running.length === 4) await killLeader();
            yield chunk;
          }
        }
        assert.equal(await sim.settle(hashAll(read()), 200_000), sha256);
        assert.equal(await sim.settle(hashParts(sim.node('client'), ticket)), sha256);
        assert.equal(sim.running.length, 3);
      });
    }
  }

  it('has at most 2.1 MiB of a file in flight, in both directions @slow', async () => {
    await startOne();
    const large = makeBytes(12 * mebibyte);
    const disk = sim.disk('a');
    const usedBefore = disk.names.usedBytes;
    const { store } = await hostOf(sim.node('a')).use(filesRef);
    // A slow store lets a sender that does not wait get ahead.
    const write = store.write.bind(store);
    store.write = (input) => sleep(sim.simulator, 100).then(() => write(input));
    const source = inPieces(large, (offset) => {
      const ahead = offset - (disk.names.usedBytes - usedBefore);
      assert.ok(ahead <= 2.1 * mebibyte, `the source was ${ahead} bytes ahead of the disk`);
    });
    await put('one', source);
    const read = store.read.bind(store);
    let served = 0;
    store.read = async (input) => {
      const answer = await read(input);
      served += answer.length;
      return answer;
    };
    await sim.settle(at('a').get('one')[Symbol.asyncIterator]().next());
    await sim.pass(10_000);
    assert.equal(served, 2 * mebibyte);
  });

  it('never mixes two contents, and keeps signed URLs valid if the same bytes are put again', async () => {
    await startOne();
    await put('one', bytes);
    const { ticket } = await sim.settle(at('a').sign('one'));
    await put('one', bytes);
    assert.equal(await sim.settle(hashParts(sim.node('a'), ticket)), sha256);
    const reader = at('a').get('one')[Symbol.asyncIterator]();
    await sim.settle(reader.next());
    await put('one', makeBytes(bytes.length, 3));
    await assert.rejects(sim.settle(hashAll({ [Symbol.asyncIterator]: () => reader })), { code: 'conflict' });
    await assert.rejects(sim.settle(hashAll(at('a').get('one', { offset: 5, sha256 }))), { code: 'conflict' });
    await assert.rejects(sim.settle(askPart(sim.node('a'), ticket, 0, 10)), { code: 'not-found' });
    assert.equal((await findLeft()).length, 2);
  });

  it('signs URLs for an hour by default, and for at most 365 days', async () => {
    await startOne();
    await put('one', small);
    const { expiresMs } = await sim.settle(at('a').sign('one'));
    assert.equal(Math.round((expiresMs - sim.node('a').parts.clock.wallMs()) / 60_000), 60);
    await sim.settle(at('a').sign('one', { expiresIn: '365d' }));
    await assert.rejects(sim.settle(at('a').sign('one', { expiresIn: '366d' })), { code: 'invalid-options' });
  });

  it('opens a file only for an unmodified signed URL, and only until it expires', async () => {
    await startOne();
    await put('one', small);
    const { ticket, url } = await sim.settle(at('a').sign('one', { expiresIn: '10s' }));
    assert.equal(url, undefined);
    const fetch = (given: string, offset = 990): Promise<unknown> =>
      sim.settle(askPart(sim.node('a'), given, offset, 64));
    assert.deepEqual(await fetch(ticket), { bytes: small.subarray(990), offset: 990, fileBytes: 1000 });
    assert.deepEqual(await fetch(ticket, 1024), { bytes: new Uint8Array(), offset: 1024, fileBytes: 1000 });
    await assert.rejects(fetch(ticket, -1), { code: 'invalid-options' });
    for (let index = 0; index < ticket.length; index += 1) {
      const changed = ticket.slice(0, index) + (ticket[index] === 'A' ? 'B' : 'A') + ticket.slice(index + 1);
      await assert.rejects(fetch(changed), { code: 'not-found' });
    }
    await sim.pass(11_000);
    await assert.rejects(fetch(ticket), { code: 'unauthorized' });
  });

  it('enforces its quota, even if several nodes upload concurrently @slow', async () => {
    await startThree({ ...withReplication(three), files: { bytesMax: 2500, countMax: 3 } });
    const results = await sim.settle(Promise.allSettled(three.map((name) => at(name).put(name, inPieces(small)))));
    const refused = results.flatMap((one) => (one.status === 'rejected' ? String(one.reason) : []));
    assert.equal(refused.length, 1);
    assert.match(refused.join(), /too-large.*the cluster may have 2500 bytes/);
    await put('empty', new Uint8Array());
    await assert.rejects(put('fourth', new Uint8Array()), /may have 3 files/);
  });

  it('accepts a name of 200 letters, digits and punctuation marks', async () => {
    await startOne();
    const name = 'A-z/0_9+.'.padEnd(200, 'x');
    assert.equal((await put(name, small)).name, name);
  });

  it('counts a file twice while it is replaced', async () => {
    await startOne({ files: { bytesMax: 1500 } });
    await put('one', small);
    await assert.rejects(put('one', makeBytes(1000, 3)), { code: 'too-large' });
  });

  it('allows 1,000 files by default @slow', async () => {
    await startOne();
    await put('one', small);
    const { registry } = sim.node('a');
    // Copies of its key take the space, which is much faster than uploads.
    const { value } = must(await sim.settle(registry.get('/scalebus-files/stored/one')), 'the key of the file');
    await sim.settle(
      Promise.all(Array.from({ length: 998 }, (_, id) => registry.put(`/scalebus-files/stored/f${id}`, value))),
    );
    await put('last', small);
    await assert.rejects(put('more', small), { code: 'too-large', message: /1000 files/ });
  });

  it('limits a tenant to 256 MiB and 100 files @slow', async () => {
    await startOne();
    await sim.settle(sim.node('a').resources.apply([{ file: 'a.yaml', text: '{ kind: tenant, name: acme }' }]));
    await sim.pass(1000);
    await assert.rejects(put('tenant--acme.large', inPieces(small), { size: 256 * mebibyte + 1 }), {
      code: 'too-large',
      message: new RegExp(`${256 * mebibyte} bytes`),
    });
    for (let count = 0; count < 100; count += 1) await put(`tenant--acme.f${count}`, new Uint8Array());
    await assert.rejects(put('tenant--acme.last', new Uint8Array()), { code: 'too-large', message: /100 files/ });
  });

  it('applies a duplicate call once, and rejects a gap and the upload id of another file', async () => {
    await startOne();
    const { rpc } = sim.node('a');
    const { upload } = await sim.settle(callWire(rpc, wires.begin, { name: 'one' }, {}));
    const write = (offset: number, name = 'one'): Promise<unknown> =>
      sim.settle(
        callWire(rpc, wires.write, { name, upload, offset, bytes: bytes.subarray(offset, offset + partBytes) }, {}),
      );
    await assert.rejects(write(partBytes), { code: 'conflict' });
    await assert.rejects(write(0, 'two'), { code: 'not-found' });
    for (const offset of [0, 0, partBytes, 0]) await write(offset);
    const end = { name: 'one', upload, size: 2 * partBytes };
    const finish = (): Promise<FileInfo> => callWire(rpc, wires.finish, end, {});
    const [first, second] = await sim.settle(Promise.all([finish(), finish()]));
    assert.deepEqual([second, await sim.settle(finish())], [first, first]);
    await sim.settle(callWire(rpc, wires.abort, { name: 'one', upload }, {}));
    assert.equal(await hashAt('a', 'one'), hashOf(bytes.subarray(0, end.size)));
  });

  it('deletes a stream that its catalog does not list, but none of another registry', async () => {
    await startOne();
    for (const name of ['one', 'two']) await put(name, small);
    const { registry, streams } = sim.node('a');
    await sim.settle(registry.delete('/scalebus-files/stored/one'));
    await sim.pass(20_000);
    assert.equal((await sim.settle(streams.list())).length, 1);
    for (const key of ['stored/two', 'room']) await sim.settle(registry.delete(`/scalebus-files/${key}`));
    await put('three', small);
    await sim.pass(20_000);
    assert.equal((await sim.settle(streams.list())).length, 2);
  });
});

describe('files without a majority of the registry', () => {
  it('fail within 30 s, counted from the call', async () => {
    await startThree();
    await put('first', small);
    sim.kill('b', 'silent');
    sim.kill('c', 'silent');
    const { clock } = sim.node('a').parts;
    for (const work of [() => at('a').put('second', small), () => at('a').info('first'), () => at('a').list()]) {
      const startMs = clock.now();
      await assert.rejects(sim.settle<unknown>(work(), 200_000), { code: /^(?:quorum-lost|unavailable)$/ });
      const tookMs = clock.now() - startMs;
      assert.ok(tookMs > 25_000 && tookMs < 31_000, `${tookMs} ms`);
    }
  });
});
