import assert from 'node:assert/strict';
import { must } from '../../../src/base/assert.ts';
import { hubAccessOf } from '../../../src/features/edge/api/hub-files.ts';
import type { FilesOptions, SignedFile } from '../../../src/features/files/api.ts';
import { EdgePair } from '../edge/edge-pair.ts';
import { askPart, fetchInSim, hashOf, hashParts, makeBytes, mebibyte } from './file-fixture.ts';

const bytes = makeBytes(mebibyte + 5);
const sha256 = hashOf(bytes);
const topic = '/device/boiler/b1/command/firmware';
let pair: EdgePair;
/** The bytes of files that have crossed the link. */
let crossed: number;

async function start(files: FilesOptions = { listen: 'edge:80' }): Promise<SignedFile> {
  pair = new EdgePair(1, {
    account: { answer: ['/device/**'], prefix: '/hall', follow: ['*'] },
    hubNode: { registry: true, files: { listen: 'hub:80' } },
    edgeNode: { files },
    others: ['device', 'gateway'],
  });
  await pair.start();
  crossed = 0;
  return store('fw/one.bin', bytes);
}

async function store(name: string, content: Uint8Array): Promise<SignedFile> {
  const { files } = pair.cluster.node('hub');
  await pair.settle(files.put(name, content));
  return pair.settle(files.sign(name));
}

function watchLink(onPart?: (part: Uint8Array) => void): void {
  const access = hubAccessOf(pair.cluster.node('edge'));
  const hub = must(access.files, 'a hub');
  access.files = {
    ...hub,
    async *read(wanted, signal) {
      for await (const part of hub.read(wanted, signal)) {
        crossed += part.length;
        onPart?.(part);
        yield part;
      }
    },
  };
}

/** The order as a device behind the edge gets it. */
async function order({ name, ticket, url }: SignedFile): Promise<{ url?: string; ticket: string }> {
  const responder = pair.cluster.node('edge').bus.respond(topic, ({ value }) => [value]);
  await pair.cluster.pass(1000);
  const { value } = await pair.settle(
    pair.cluster.node('hub').bus.request(`/hall${topic}`, { title: name, ticket, url }),
  );
  responder.stop();
  return (value as [{ url?: string; ticket: string }])[0];
}

const fetchParts = (ticket: string, node = 'edge'): Promise<string> =>
  pair.settle(hashParts(pair.cluster.node(node), ticket), 200_000);
const countCopies = async (): Promise<number> => (await pair.settle(pair.cluster.node('edge').streams.list())).length;

describe('the files of a hub at its edge', () => {
  it('cross the link once for all devices, signed URLs and nodes, and are served while the hub is down', async () => {
    const signed = await start();
    await pair.settle(pair.cluster.start('gateway', { label: 'edge', seeds: ['edge:7700'] }));
    watchLink();
    const { url = '' } = await order(signed);
    assert.equal(url, `http://edge:80/${signed.ticket}/one.bin`);
    const later = await pair.settle(pair.cluster.node('hub').files.sign('fw/one.bin', { expiresIn: '2h' }));
    const fetching = ['edge', 'edge', 'gateway'].map((name) => hashParts(pair.cluster.node(name), signed.ticket));
    assert.equal(hashOf((await fetchInSim(pair.cluster, 'device', url)).body), sha256);
    assert.deepEqual(await pair.settle(Promise.all(fetching)), [sha256, sha256, sha256]);
    assert.equal(crossed, bytes.length);
    for (const name of ['hub', 'gateway', 'edge']) pair.cluster.kill(name, 'reset');
    await pair.startEdge();
    assert.equal(await fetchParts(later.ticket), sha256);
    await assert.rejects(fetchParts(later.ticket.slice(0, 24) + signed.ticket.slice(24)), { code: 'not-found' });
    await assert.rejects(fetchParts('A'.repeat(32)), { code: 'unavailable' });
  });

  it('have no URL in an order if the edge has no file port, and require a valid signature', async () => {
    const signed = await start({});
    const foreign = { ...signed, url: 'http://other/one.bin' };
    assert.equal((await order(foreign)).url, foreign.url);
    await assert.rejects(fetchParts(`${signed.ticket.slice(0, 24)}AAAAAAAA`), { code: 'not-found' });
    assert.equal(await countCopies(), 0);
    assert.deepEqual(await order(signed), { title: 'fw/one.bin', ticket: signed.ticket });
    assert.equal(await fetchParts(signed.ticket), sha256);
  });

  it('have the URL of the edge in the commands of all protocols, which the hub does not see', async () => {
    const { url = '', ticket } = await start({ listen: 'edge:80', hubBytesMax: 2 * mebibyte });
    const own = url.replace('//hub', '//edge');
    const got: unknown[] = [];
    pair.cluster.node('edge').bus.respond('/device/*/*/command/*', ({ value }) => (got.push(value), { OtaUrl: value }));
    await pair.cluster.pass(1000);
    const send = async (name: string, input: unknown): Promise<unknown> =>
      (await pair.settle(pair.cluster.node('hub').bus.request(`/hall/device/plug/p1/command/${name}`, input))).value;
    assert.deepEqual(await send('OtaUrl', url), { OtaUrl: url });
    const foreign = `https://other/${'a'.repeat(32)}/one.bin`;
    for (const address of [url, foreign]) await send('Shelly.Update', { url: address });
    await send('firmware', { title: 'Any title', ticket });
    assert.deepEqual(got, [own, { url: own }, { url: foreign }, { title: 'Any title', ticket, url: own }]);
    await assert.rejects(send('OtaUrl', (await store('large', makeBytes(2 * mebibyte + 1))).url), /files\.hubMax/);
  });

  it('leave a reserve on the disk of the edge, also if it fills during the transfer', async () => {
    const first = await start();
    const second = await store('two', bytes);
    const { faults, names } = pair.cluster.disk('edge');
    const refusal = { code: 'disk-full', message: /the disk of node edge .* reserve/ };
    const leave = (freeBytes: number): void => void (faults.totalBytes = names.usedBytes + freeBytes);
    leave(bytes.length + 50_000);
    await assert.rejects(order(first), /the disk of node edge/);
    await assert.rejects(fetchParts(first.ticket), refusal);
    leave(100 * mebibyte);
    watchLink(() => leave(100_000));
    await assert.rejects(fetchParts(second.ticket), refusal);
    await pair.cluster.pass(1000);
    assert.equal(await countCopies(), 0);
  });

  it('are never transferred as a collected stream, in either direction', async () => {
    await fetchParts((await start()).ticket);
    for (const [from, edge, to] of [
      ['hub', 'hub', 'edge'],
      ['edge', 'edge1', 'hub'],
    ] as const) {
      const names = (await pair.settle(pair.cluster.node(from).streams.list())).map(({ name }) => name);
      const stream = must(
        names.find((name) => name.startsWith('scalebus-file')),
        'the stream of a file',
      );
      await pair.define(to, `at-${to}`, { sources: [{ edge, stream }] });
      await pair.cluster.pass(10_000);
      assert.equal((await pair.info(to, `at-${to}`)).next, 1, to);
    }
  });

  it('resume where the link was lost @slow', async () => {
    const { ticket } = await start();
    watchLink(() => (crossed === mebibyte / 4 ? pair.cluster.kill('hub', 'reset') : undefined));
    const fetching = hashParts(pair.cluster.node('edge'), ticket);
    await pair.cluster.pass(10_000);
    assert.ok(crossed > 0 && crossed < bytes.length);
    await pair.startHub();
    assert.equal(await pair.settle(fetching, 60_000), sha256);
    assert.equal(crossed, bytes.length);
  });

  it('are never served completely if they were corrupted in transit, and are fetched again later @slow', async () => {
    const { ticket } = await start();
    watchLink((part) => (crossed === mebibyte ? void part.fill(0) : undefined));
    await assert.rejects(pair.settle(askPart(pair.cluster.node('edge'), ticket, mebibyte, 5)), { code: 'damaged' });
    await pair.cluster.pass(61_000);
    assert.equal(await countCopies(), 0);
    assert.equal(await fetchParts(ticket), sha256);
  });

  it('stay within their size limit, and are deleted with the file at the hub @slow', async () => {
    const first = await start({ hubBytesMax: 2 * mebibyte });
    const [second, large] = [await store('two', bytes), await store('three', makeBytes(2 * mebibyte + 1))];
    await fetchParts(first.ticket);
    await assert.rejects(fetchParts(large.ticket), { code: 'too-large', message: /files\.hubMax/ });
    await assert.rejects(fetchParts(second.ticket), { code: 'overloaded' });
    await pair.cluster.pass(61_000);
    await fetchParts(second.ticket);
    assert.equal(await countCopies(), 1);
    await pair.settle(pair.cluster.node('hub').files.remove('two'));
    await pair.cluster.pass(61_000);
    await assert.rejects(fetchParts(second.ticket), { code: 'not-found' });
    assert.equal(await countCopies(), 0);
  });
});
