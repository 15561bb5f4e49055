import assert from 'node:assert/strict';
import { EventEmitter, once } from 'node:events';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { filesRef } from '../../../../src/features/files/files-ref.ts';
import { hostOf } from '../../../../src/host/host-of.ts';
import { SimCluster } from '../../../../src/testing/sim-cluster.ts';
import { dialFiles, fetchInSim, hashOf, makeBytes, mebibyte } from '../file-fixture.ts';

const bytes = makeBytes(4 * mebibyte);
let sim: SimCluster;
let url: string;

const request = (more = '', method = 'GET'): string => `${method} ${new URL(url).pathname} HTTP/1.1\r\n${more}\r\n`;
const textOf = ({ chunks }: { chunks: Uint8Array[] }): string => Buffer.concat(chunks).toString('latin1');

describe('the HTTP port for files', () => {
  beforeEach(async () => {
    sim = new SimCluster(1, ['a', 'front', 'device', 'other']);
    await sim.settle(sim.start('a', { data: '/data', registry: true, seeds: [] }));
    await sim.settle(sim.start('front', { files: { listen: 'front:80' }, seeds: ['a:7700'] }));
    await sim.settle(sim.node('a').files.put('fw/one.bin', bytes));
    ({ url = '' } = await sim.settle(sim.node('a').files.sign('fw/one.bin', { expiresIn: '2m' })));
  });

  it('serves pipelined requests in order on a node without a data directory, and closes an idle connection', async () => {
    const requests =
      request('', 'HEAD') + request('Range: bytes=262143-262144\r\n') + request('Range: bytes=4194304-\r\n');
    const client = await dialFiles(sim, 'device', 'front', requests);
    await sim.pass(29_000);
    const [head = '', part = '', rest = ''] = textOf(client).split('\r\n\r\n');
    assert.match(head, /^HTTP\/1.1 200.*Accept-Ranges: bytes.*Content-Length: 4194304/s);
    assert.match(part, /^HTTP\/1.1 206.*Content-Length: 2\r\nContent-Range: bytes 262143-262144\/4194304/s);
    assert.deepEqual([...Buffer.from(rest.slice(0, 2), 'latin1')], [...bytes.subarray(262_143, 262_145)]);
    assert.match(rest, /HTTP\/1.1 416.*Content-Range: bytes \*\/4194304/s);
    assert.equal(client.isClosed, false);
    await sim.until(() => client.isClosed, 5000);
  });

  it('rejects other names, other methods, request bodies and an expired URL', async () => {
    for (const wrong of [
      url.replace('one.bin', 'one-minimal.bin'),
      'http://front/',
      `http://front/${'A'.repeat(32)}/one.bin`,
    ]) {
      assert.equal((await fetchInSim(sim, 'device', wrong)).status, 404);
    }
    for (const [text, status] of [
      [request('', 'PUT'), 405],
      [request('Content-Length: 9\r\n'), 400],
    ] as const) {
      const client = await dialFiles(sim, 'device', 'front', text);
      await sim.until(() => client.isClosed, 5000);
      assert.match(textOf(client), new RegExp(`^HTTP/1.1 ${status}`));
    }
    const malformed = await dialFiles(sim, 'device', 'front', 'no http\r\n\r\n');
    await sim.until(() => malformed.isClosed, 5000);
    await sim.pass(121_000);
    assert.equal((await fetchInSim(sim, 'device', url)).status, 403);
  });

  it('responds with 404 for a file that was replaced', async () => {
    await sim.settle(sim.node('a').files.put('fw/one.bin', makeBytes(10)));
    await sim.pass(1000);
    assert.equal((await fetchInSim(sim, 'device', url)).status, 404);
  });

  it('responds with 503 while the content is unreachable', async () => {
    sim.network.faults.partition(['a'], ['front', 'device']);
    assert.equal((await fetchInSim(sim, 'device', url)).status, 503);
  });

  it('applies backpressure, continues a download after its URL has expired, and disconnects a stalled client @slow', async () => {
    const { contents } = await hostOf(sim.node('front')).use(filesRef);
    const open = contents.open.bind(contents);
    let lastPart = 0;
    contents.open = async (...input) => {
      const content = await open(...input);
      return { ...content, readPart: (index) => content.readPart((lastPart = index)) };
    };
    const [slow, dead] = [await dialFiles(sim, 'device', 'front', ''), await dialFiles(sim, 'device', 'front', '')];
    for (const { connection } of [slow, dead]) {
      connection.pause();
      connection.write(Buffer.from(request('Connection: close\r\n')));
    }
    await sim.pass(150_000);
    assert.ok(lastPart < 8, `part ${lastPart} was read`);
    slow.connection.resume();
    await sim.until(() => slow.isClosed);
    assert.equal(hashOf(Buffer.concat(slow.chunks).subarray(-bytes.length)), hashOf(bytes));
    await sim.pass(160_000);
    dead.connection.resume();
    await sim.until(() => dead.isClosed);
    assert.ok(textOf(dead).length < bytes.length);
  });

  it('aborts a download whose file is removed, even if its chunks are cached', async () => {
    await fetchInSim(sim, 'device', url);
    const client = await dialFiles(sim, 'device', 'front', '');
    client.connection.pause();
    client.connection.write(Buffer.from(request('Connection: close\r\n')));
    await sim.pass(1000);
    await sim.settle(sim.node('a').files.remove('fw/one.bin'));
    await sim.pass(1000);
    client.connection.resume();
    await sim.until(() => client.isClosed);
    assert.ok(textOf(client).length < bytes.length);
  });

  it('keeps the chunks of a firmware cached while a larger file is downloaded @slow', async () => {
    await sim.settle(sim.node('a').files.put('large', makeBytes(17 * mebibyte, 2)));
    const large = await sim.settle(sim.node('a').files.sign('large'));
    await fetchInSim(sim, 'device', url);
    assert.equal((await fetchInSim(sim, 'device', large.url ?? '')).body.length, 17 * mebibyte);
    // Only the cache can have the firmware now.
    sim.network.faults.partition(['a'], ['front', 'device']);
    assert.equal(hashOf((await fetchInSim(sim, 'device', url)).body), hashOf(bytes));
  });

  it('enforces its download limits, and spreads downloads that wait for one chunk over many event loop turns @slow', async () => {
    const { contents } = await hostOf(sim.node('front')).use(filesRef);
    const open = contents.open.bind(contents);
    const gate = new EventEmitter();
    const arrival = once(gate, 'open');
    let pieces = 0;
    const part = Object.assign(new Uint8Array(1), { subarray: () => ((pieces += 1), new Uint8Array(1)) });
    contents.open = async (...input) => ({ ...(await open(...input)), readPart: () => arrival.then(() => part) });
    const text = request('Range: bytes=0-0\r\n');
    const ask = async (from: string, count: number): Promise<Awaited<ReturnType<typeof dialFiles>>[]> => {
      const clients = [];
      while (clients.length < count) clients.push(await dialFiles(sim, from, 'front', text));
      await sim.pass(1000);
      return clients;
    };
    const statuses = (clients: readonly { chunks: Uint8Array[] }[]): readonly string[] =>
      clients.map((client) => textOf(client).slice(9, 12)).filter((status) => status !== '');
    const waiting = await ask('device', 1000);
    assert.deepEqual(statuses(await ask('device', 1)), ['503']);
    waiting.push(...(await ask('other', 1000)));
    assert.deepEqual(statuses([...waiting, ...(await ask('a', 1))]), ['503']);
    gate.emit('open');
    // Real turns pass here, and none of the simulator.
    await nextTurn();
    assert.ok(pieces <= 32, `${pieces} downloads were served in one turn`);
    await sim.pass(5000);
    assert.equal(statuses([...waiting, ...(await ask('device', 1))]).join(''), '206'.repeat(2001));
  });

  it('serves a device while idle connections from another address exhaust the connection limit @slow', async () => {
    const { connections } = sim.network.machine('other');
    const silent = await sim.settle(
      Promise.all(
        Array.from({ length: 4100 }, () => connections.dial({ host: 'front', port: 80 }, { timeoutMs: 5000 })),
      ),
    );
    let closed = 0;
    const ignore = (): void => undefined;
    for (const one of silent) one.listen({ onBytes: ignore, onDrain: ignore, onClosed: () => void (closed += 1) });
    assert.equal(hashOf((await fetchInSim(sim, 'device', url)).body), hashOf(bytes));
    assert.equal(closed, 5);
    await sim.until(() => closed === silent.length, 35_000);
  });
});
