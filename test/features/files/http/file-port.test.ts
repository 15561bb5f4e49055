import assert from 'node:assert/strict';
import { filesRef } from '../../../../src/features/files/files-ref.js';
import { hostOf } from '../../../../src/host/host-of.js';
import { SimCluster } from '../../../../src/testing/sim-cluster.js';
import { dialFiles, fetchInSim, hashOf, makeBytes, mebibyte } from '../file-fixture.js';

const bytes = makeBytes(4 * mebibyte);
let sim: SimCluster;
let url: string;

const request = (more = '', method = 'GET'): string => `${method} ${new URL(url).pathname} HTTP/1.1\r\n${more}\r\n`;
const textOf = ({ chunks }: { chunks: Uint8Array[] }): string => Buffer.concat(chunks).toString('latin1');

describe('the port for files', function suite() {
  this.timeout(60_000);
  beforeEach(async () => {
    sim = new SimCluster(1, ['a', 'front', 'device', 'other']);
    await sim.settle(sim.start('a', { data: '/data', registry: true, seeds: [] }));
    await sim.settle(sim.start('front', { files: { listen: 'front:80' }, seeds: ['a:7700'] }));
    await sim.settle(sim.node('a').files.put('fw/one.bin', bytes));
    ({ url = '' } = await sim.settle(sim.node('a').files.sign('fw/one.bin', { expiresIn: '2m' })));
  });

  it('answers the requests of one connection in order, on a node without a folder, and closes it when it is idle', async () => {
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

  it('refuses other names, methods, bodies and an expired address', async () => {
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

  it('reads no faster than its client, goes on after the address has expired, and closes a client that takes nothing @slow', async () => {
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

  it('serves a device while silent connections of another address fill it @slow', async () => {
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
