import assert from 'node:assert/strict';
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { type ClusterNode, createConsole, type NodeConsole } from '../../src/index.ts';
import { readNamedBlock } from '../docs/snippets.ts';
import { Consoles } from '../integration/console/console-fixture.ts';
import { GuideReader, untilPrinted } from '../integration/guides/guide-reader.ts';
import { eventually } from '../integration/process-fixture.ts';
import { createToken, password } from './languages/shop-cluster.ts';
import { skipWithout } from './needs.ts';

const guide = 'docs/guide/workers.md';
const usualUrl = 'http://127.0.0.1:7780';
/** For each example, its file and a statement that returns a result of 20 MB for a negative number. */
const largeResults: Readonly<Record<string, readonly [file: string, before: RegExp, statement: string]>> = {
  python3: ['worker.py', /^ +return value\["number"]/m, '    if value["number"] < 0: return "x" * 20_000_000'],
  go: ['worker.go', /return \*input\.Number/, 'if *input.Number < 0 { return strings.Repeat("x", 2e7), nil }'],
  java: ['Worker.java', /return String\.valueOf/, 'if (number.startsWith("-")) return quote("x".repeat(20_000_000));'],
};

describe('the examples of workers.md', function examples() {
  // A new machine first compiles the standard library of Go.
  this.timeout(700_000);
  const consoles = new Consoles();
  let node: ClusterNode;
  let server: NodeConsole;
  let token: string;
  let child: ChildProcess | undefined;

  async function listen(address: string): Promise<void> {
    server = createConsole(node, { listen: address });
    await server.start();
  }
  before(async () => {
    const accounts = { billing: { password, manage: ['*'] } };
    node = await consoles.startNode({ registry: true, data: consoles.folder(), accounts });
    await listen('127.0.0.1:0');
    token = await createToken(server.url, readNamedBlock(guide, 'token'));
  });
  afterEach(() => void child?.kill('SIGKILL'));
  after(() => consoles.stop());

  const wait = (id: string) => node.jobs.wait('double', id, { wait: '10m' });
  const untilBegun = (id: string) =>
    eventually(`${id} has progress`, async () => (await node.jobs.status('double', id))?.progress === 'started');
  async function begin(id: string, seconds: number): Promise<void> {
    await node.jobs.start('double', { id, input: { number: 1, seconds } });
    await untilBegun(id);
  }

  for (const line of readNamedBlock(guide, 'run').trim().split('\n')) {
    const [name = ''] = line.split(' ');
    /** Starts the example with this request, and resolves when it exits. */
    function startExample(request: object): Promise<unknown[]> {
      const cwd = consoles.folder();
      cpSync('examples/workers', cwd, { recursive: true });
      const [file, before, statement] = largeResults[name] ?? assert.fail(name);
      writeFileSync(join(cwd, file), readFileSync(join(cwd, file), 'utf8').replace(before, `${statement}\n$&`));
      const command = line
        .replace(usualUrl, server.url)
        .replace(/\{.*}/, (source) => JSON.stringify({ ...JSON.parse(source), ...request }))
        .replace(/^(?:.*&& )?/, '$&exec ');
      const env = { ...process.env, SCALEBUS_TOKEN: token, no_proxy: '127.0.0.1' };
      child = spawn('sh', ['-c', command], { cwd, env, stdio: ['ignore', 'inherit', 'inherit'] });
      return once(child, 'exit');
    }

    it(`poll for as many runs as they work on, and repeat none for its result, with ${name}`, async function poll() {
      skipWithout(this, [name, name === 'go' ? 'version' : '--version']);
      void startExample({ concurrency: undefined, limit: 2, wait: '2s', options: { retry: { attempts: 3 } } });
      // Twice the first number is infinite, which JSON cannot express.
      for (const [resultError, number] of Object.entries({ 'invalid-value': 1e308, 'too-large': -1 })) {
        const id = await node.jobs.add('double', { input: { number } });
        await assert.rejects(wait(id), { code: resultError });
        const run = await node.jobs.status('double', id);
        assert.deepEqual([run?.state, run?.attempt, run?.resultError], ['done', 1, resultError]);
      }
      await begin(`${name}-1`, 3600);
      await begin(`${name}-2`, 3600);
      for (const id of [`${name}-3`, `${name}-4`]) {
        await node.jobs.start('double', { id, input: { number: 1, seconds: 3600 } });
      }
      await node.jobs.cancel('double', `${name}-1`);
      await untilBegun(`${name}-3`);
      assert.equal((await node.jobs.status('double', `${name}-4`))?.state, 'waiting');
      for (const number of [4, 3, 2]) await node.jobs.cancel('double', `${name}-${number}`);
    });

    it(`work, reconnect, renew and stop gracefully with ${name}`, async function example() {
      skipWithout(this, [name, name === 'go' ? 'version' : '--version']);
      const exited = startExample({ lease: '9s', options: { retry: { attempts: 3 } } });
      await node.jobs.start('double', { id: `${name}-good`, input: { number: 21 } });
      assert.equal(await Promise.race([exited, wait(`${name}-good`).then(({ result }) => result)]), 42);

      const { host } = new URL(server.url);
      await server.stop();
      await listen(host);
      await node.jobs.start('double', { id: `${name}-bad`, input: {} });
      const bad = await wait(`${name}-bad`);
      assert.deepEqual([bad.state, bad.attempt], ['failed', 1]);
      assert.match(String(bad.error), /the input needs a number$/);
      // Go's errors have no stack, and this one wraps the error that prevents a retry.
      if (name === 'go') assert.equal(bad.lastError?.cause?.message, 'unrecoverable');
      else assert.match(`${bad.lastError?.name} ${bad.lastError?.stack}`, /UnrecoverableError [^]*\bhandle\b/);

      const notBeforeMs = Date.now() + 3_600_000;
      await node.jobs.start('double', { id: `${name}-early`, input: { number: 1, notBeforeMs } });
      const readEarly = () => node.jobs.status('double', `${name}-early`);
      await eventually('the run is put off', async () => ((await readEarly())?.dueAtMs ?? 0) >= notBeforeMs - 1000);
      const early = await readEarly();
      assert.deepEqual([early?.state, early?.attempt, early?.lastError?.message], ['waiting', 0, 'it is too early']);
      assert.ok((early?.dueAtMs ?? Infinity) < notBeforeMs + 600_000);

      // The worker can exit only if this cancellation reaches its handler.
      await begin(`${name}-endless`, 3600);
      await node.jobs.cancel('double', `${name}-endless`);
      await begin(`${name}-long`, 10);
      child?.kill('SIGTERM');
      // The JVM reports the signal in its exit code.
      assert.deepEqual(await exited, [name === 'java' ? 143 : 0, null]);
      const { result, attempt } = await node.jobs.wait('double', `${name}-long`);
      assert.deepEqual([result, attempt], [2, 1]);
    });
  }

  it('start and poll a run with scalebus/client', async () => {
    const path = join(consoles.folder(), 'client.mjs');
    const text = readNamedBlock(guide, 'client.mjs')
      .replace('scalebus/client', new URL('../../src/clients/http/index.ts', import.meta.url).href)
      .replace("process.env['SCALEBUS_TOKEN']", `'${token}'`);
    writeFileSync(path, text.replace(usualUrl, server.url));
    await import(pathToFileURL(path).href);
    assert.equal((await wait('first')).result, 42);
  });
});

describe('the first worker of workers.md', function first() {
  this.timeout(300_000);
  before(function needs() {
    skipWithout(this, ['python3', '--version']);
  });
  const reader = new GuideReader(guide);

  async function runWorker(token: string): Promise<void> {
    const [start, info] = reader.lines('start', 2);
    await reader.save('double.py', reader.block('double.py'));
    const worker = await reader.open(`SCALEBUS_TOKEN=${token} python3 -u double.py`);
    await reader.type(start);
    await untilPrinted(worker, /^\{'result': 42\} ok$/m);
    await reader.repeat(info, /done[^]*\b42\b/);
  }

  it('runs a job with the token of the console', async () => {
    await reader.nodeWithToken(reader.block('node'));
    await runWorker('$(cat data/console-token)');
  });

  it('runs a job with the token of a new account', async () => {
    const [add, login] = reader.lines('account', 2);
    const headers = { authorization: `Bearer ${await reader.nodeWithToken(reader.block('node'))}` };
    reader.secrets.push(password, password);
    await reader.type(add);
    const url = await reader.local(`${usualUrl}/api/jobs`);
    await eventually('the token of the console has ended', async () => (await fetch(url, { headers })).status === 401);
    delete reader.env['SCALEBUS_NODE'];
    reader.secrets.push(password);
    await reader.type(login);
    reader.secrets.push(password);
    const [token = ''] = (await reader.type(reader.block('token'))).split('\n');
    await runWorker(token);
  });
});
