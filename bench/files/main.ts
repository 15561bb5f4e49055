/** `npm run bench -- files [MEBIBYTES]`: one file goes into three real nodes, its leader is killed, and it comes out again by `get` and by HTTP. */
import assert from 'node:assert/strict';
import { type ChildProcess, fork } from 'node:child_process';
import { createCipheriv, createHash } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { get } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { filesContract } from '../../src/features/files/wires.ts';
import { type ClusterNode, createNode } from '../../src/index.ts';
import { freePort } from '../harness/ports.ts';

/** What a node is told. */
type Order = { readonly put: number } | 'get' | 'sign' | 'memory';

const mebibyte = 1024 * 1024;
const moreMegabytesMax = 100;
const [first = '', ...rest] = process.argv.slice(2).filter((word) => !word.startsWith('--'));
if (first === 'node') await runNode(rest);
else await measure(Number(first) || (process.argv.includes('--smoke') ? 8 : 1024));

async function measure(mebibytes: number): Promise<void> {
  const folder = mkdtempSync(join(tmpdir(), 'scalebus-files-'));
  const ports = [await freePort(), await freePort(), await freePort()].map(String);
  const nodes = ports.map((port) => fork(fileURLToPath(import.meta.url), ['node', join(folder, port), port, ...ports]));
  const [leader, second, third] = nodes;
  assert.ok(leader && second && third);
  try {
    await Promise.all(nodes.map((node) => once(node, 'message')));
    const [sha256, putS] = await timed(() => tell(leader, { put: mebibytes }));
    const leaderMoreMB = Number(await tell(leader, 'memory'));
    leader.kill('SIGKILL');
    const [got, getS] = await timed(() => tell(second, 'get'));
    const url = await tell(second, 'sign');
    const [fetched, httpS] = await timed(async () => hashAll((await once(get(url), 'response'))[0]));
    assert.deepEqual([got, fetched], [sha256, sha256]);
    const [readerMoreMB, thirdMoreMB] = [Number(await tell(second, 'memory')), Number(await tell(third, 'memory'))];
    const name = `${mebibytes} MiB`;
    const value = Math.max(leaderMoreMB, readerMoreMB, thirdMoreMB);
    const goals = [{ name, metric: 'moreMB', value, atMost: moreMegabytesMax }];
    const rows = [{ name, putS, getS, httpS, leaderMoreMB, readerMoreMB, thirdMoreMB, moreMB: value }];
    const text =
      `${name}: put ${putS} s, get after the loss of its leader ${getS} s, HTTP ${httpS} s; the peak of the resident memory grew by ` +
      `${leaderMoreMB} MB (uploader and leader), ${readerMoreMB} MB (reader) and ${thirdMoreMB} MB; the goal is ${moreMegabytesMax} MB`;
    console.log(process.argv.includes('--json') ? JSON.stringify({ rows, goals }) : text);
  } finally {
    const living = nodes.filter((node) => node.exitCode === null && node.signalCode === null);
    await Promise.all(living.map((node) => (node.kill('SIGKILL'), once(node, 'exit'))));
    rmSync(folder, { recursive: true });
  }
}

async function tell(node: ChildProcess, order: Order): Promise<string> {
  node.send(order);
  const [answer] = await once(node, 'message', { signal: AbortSignal.timeout(600_000) });
  assert.equal(typeof answer, 'string', JSON.stringify(answer));
  return String(answer);
}

async function timed(work: () => Promise<string>): Promise<[string, number]> {
  const startMs = performance.now();
  return [await work(), Math.round((performance.now() - startMs) / 100) / 10];
}

async function runNode([data = '', port = '', ...ports]: readonly string[]): Promise<void> {
  const voters = ports.map((one) => `127.0.0.1:${one}`);
  const files = { listen: '127.0.0.1:0' };
  const node = createNode({
    name: `n${port}`,
    port: Number(port),
    seeds: voters,
    data,
    registry: { voters },
    files,
    logger: false,
  });
  await node.start();
  await node.rpc.whenAvailable(filesContract, { instancesMin: ports.length, timeoutMs: 30_000 });
  await node.files.list();
  const idleBytes = process.memoryUsage.rss();
  process.on('disconnect', () => process.exit());
  process.on('message', (order: Order) => {
    obey(node, order, idleBytes).then(
      (answer) => process.send?.(answer),
      (error: unknown) => process.send?.({ error: String(error) }),
    );
  });
  process.send?.('ready');
}

async function obey({ files }: ClusterNode, order: Order, idleBytes: number): Promise<string> {
  if (order === 'memory') return ((1024 * process.resourceUsage().maxRSS - idleBytes) / 1e6).toFixed(0);
  if (order === 'sign') return (await files.sign('large')).url ?? '';
  if (order === 'get') return hashAll(files.get('large'));
  return (await files.put('large', generate(order.put))).sha256;
}

/** New chunks of 64 KiB, as a stream of a file gives them. */
async function* generate(mebibytes: number): AsyncGenerator<Uint8Array> {
  const cipher = createCipheriv('aes-128-ctr', new Uint8Array(16), new Uint8Array(16));
  const zeros = new Uint8Array(65_536);
  for (let bytes = 0; bytes < mebibytes * mebibyte; bytes += zeros.length) {
    yield await Promise.resolve(cipher.update(zeros));
  }
}

async function hashAll(chunks: AsyncIterable<Uint8Array>): Promise<string> {
  const hash = createHash('sha256');
  for await (const chunk of chunks) hash.update(chunk);
  return hash.digest('hex');
}
