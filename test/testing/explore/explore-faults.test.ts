import assert from 'node:assert/strict';
import { AsyncLocalStorage } from 'node:async_hooks';
import { randomBytes, randomUUID, scrypt, scryptSync } from 'node:crypto';
import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import { type AddressInfo, connect, createServer, Socket } from 'node:net';
import { mock } from 'node:test';
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { gzip, gzipSync } from 'node:zlib';
import { call, type ClusterNode, defineObject, defineService } from '../../../src/index.ts';
import { exploreFaults, type ProgramTest } from '../../../src/testing/index.ts';
import { plantedMistakes } from './planted-mistakes.ts';

const keptSleep = promisify(setTimeout);
const echo = defineService('echo', { version: '1.0.0', methods: { say: call<string, string>() } });
const idle = { a: () => undefined };
const short = { settle: '2s' } as const;
const oneStep = { replay: 'seed 1, step 1 at 0', ...short } as const;

async function failureOf(...args: Parameters<typeof exploreFaults>): Promise<string> {
  const [outcome] = await Promise.allSettled([exploreFaults(...args)]);
  assert.ok(outcome.status === 'rejected', 'the search has found nothing');
  return (outcome.reason as Error).message;
}

const inStep = (step: () => unknown) => (): ProgramTest => ({ nodes: idle, step });

/** All that a simulation replaces, and the timers that keep the process alive. */
function readProcess(): unknown[] {
  const fields: [object, string][] = [
    [globalThis, 'Date'],
    [Date, 'now'],
    [Math, 'random'],
    [performance, 'now'],
    [crypto, 'randomUUID'],
    [process, 'emit'],
    [Socket.prototype, 'connect'],
    [Socket.prototype, 'write'],
  ];
  return [randomUUID, ...fields.map(([target, name]) => Object.getOwnPropertyDescriptor(target, name))];
}

const countTimers = (): number => process.getActiveResourcesInfo().filter((type) => type === 'Timeout').length;

describe('exploreFaults', () => {
  describe('a failure', () => {
    const charging = plantedMistakes['a repeated call charges twice'] ?? assert.fail();

    it('is shrunk and reported with the source lines of the program, and its last line replays it', async () => {
      const message = await failureOf((world) => charging(world, false), { faults: ['lose'], steps: 3, ...short });
      assert.match(message, /^With 1 step and 1 fault, the check "always" fails: something was done twice/);
      assert.match(message, /^! +\d+\.\d{3} s {2}[ab] +.+ answer is (lost|held up)/m);
      assert.match(
        message,
        /^ +\d+\.\d{3} s {2}[ab] +bank\.add\('order \d', undefined\) is done {2}\(test.+planted-mistakes\.ts:\d+\)$/m,
      );
      const [, replay = ''] = /replay: '(.+)'$/.exec(message) ?? [];
      assert.equal(await failureOf((world) => charging(world, false), { replay, ...short }), message);
      assert.equal((await exploreFaults((world) => charging(world, true), { replay, ...short })).runs, 1);
    });

    const raise = (): never => assert.fail('planted');
    const cases: Record<string, [Partial<ProgramTest>, RegExp]> = {
      'a check that returns false': [{ atEnd: () => false }, /"atEnd" fails: it returned false/],
      'a check that waits too early': [{ always: () => Promise.resolve() }, /only atEnd can wait/],
      'a check that never ends': [{ atEnd: () => new Promise(() => undefined) }, /"atEnd" fails: it has not ended/],
      'a step that throws': [{ step: raise }, /a step fails: planted/],
      'a step that never ends': [{ step: () => new Promise(() => undefined) }, /step 1 has not ended/],
      'a setup that throws': [{ nodes: { a: raise } }, /a setup fails: planted/],
      'a timer that throws': [{ step: () => void setTimeout(raise) }, /nothing handles an error.*: planted/],
      'a rejection that nobody handles': [
        { step: () => void sleep(1).then(raise) },
        /nothing handles an error.*: planted/,
      ],
      'a rejection that is handled too late': [
        {
          step: async () => {
            const early = sleep(1).then(raise);
            await sleep(2);
            await Promise.allSettled([early]);
          },
        },
        /nothing handles an error.*: planted/,
      ],
      'a tick that throws': [{ step: () => process.nextTick(raise) }, /nothing handles an error.*: planted/],
      'a microtask that throws': [{ step: () => queueMicrotask(raise) }, /nothing handles an error.*: planted/],
      'an assertion in a handler': [
        {
          nodes: { a: (node) => node.rpc.register(echo, { say: raise }) },
          step: (client) => client.rpc.client(echo).say(''),
        },
        /an assertion fails: planted/,
      ],
    };
    for (const [name, [test, expected]] of Object.entries(cases)) {
      it(`is ${name}`, async () => assert.match(await failureOf(() => ({ nodes: idle, ...test }), oneStep), expected));
    }

    it('is a workload that never works', async () => {
      const step = (client: ClusterNode): unknown => client.rpc.client(echo).say('');
      assert.match(
        await failureOf(() => ({ nodes: idle, step }), { steps: 1, settle: '20s' }),
        /^Every step fails.*no node serves echo/,
      );
    });

    it('is flagged if it does not reproduce', async () => {
      let runs = 0;
      const message = await failureOf(() => ({ nodes: idle, atEnd: () => (runs += 1) > 1 }), short);
      assert.match(message, /does not fail again.*state that outlives a run/);
    });
  });

  it('rejects invalid options and tests', async () => {
    const refuses = async (test: object, options: object, expected: RegExp): Promise<void> =>
      assert.match(await failureOf(() => test as ProgramTest, options), expected);
    await refuses({ nodes: idle }, { faults: ['kil'] }, /faults/);
    await refuses({ nodes: idle }, { replay: 'seed 1, kill a' }, /not 'kill a'/);
    await refuses({ nodes: idle }, { replay: 'seed 1, kill z at 0' }, /names z/);
    await refuses({ nodes: idle, allways: () => true }, {}, /allways/);
    await refuses({ nodes: { client: () => undefined } }, {}, /not client/);
  });

  describe('the code of a program', () => {
    it('waits in simulated time with every kind of timer, and keeps its context', async () => {
      const storage = new AsyncLocalStorage<string>();
      const seen: unknown[] = [];
      const waits = async (): Promise<void> => {
        const [startMs, startDate] = [performance.now(), new Date()];
        const note = (name: string): void => void seen.push(`${name} ${Math.round(performance.now() - startMs)}`);
        clearTimeout(setTimeout(note, 1, 'cleared'));
        clearImmediate(setImmediate(note, 'cleared'));
        const interval = setInterval(note, 40, 'interval');
        const refreshed = setTimeout(() => note(storage.getStore() ?? ''), 60);
        await nextTurn();
        await keptSleep(50);
        refreshed.refresh();
        await sleep(50);
        clearInterval(interval);
        await assert.rejects(sleep(500, undefined, { signal: AbortSignal.timeout(100) }), { name: 'AbortError' });
        seen.push(Date.now() - startDate.getTime(), startDate.getUTCFullYear(), startDate instanceof Date);
      };
      await exploreFaults(
        inStep(() => storage.run('context', waits)),
        oneStep,
      );
      storage.disable();
      assert.deepEqual(seen, ['interval 40', 'interval 80', 'context 110', 200, 2026, true]);
    });

    it('gets the same random numbers from the same seed, even in concurrent searches', async () => {
      const draw = async (seed: number): Promise<unknown[]> => {
        const drawn: unknown[] = [];
        const step = (): unknown => drawn.push(Math.random(), randomUUID(), crypto.randomUUID());
        const { fingerprint } = await exploreFaults(inStep(step), {
          replay: `seed ${seed}, step 1 at 0, kill a at 5`,
          ...short,
        });
        return [fingerprint, ...drawn];
      };
      const [first, same, other] = await Promise.all([draw(1), draw(1), draw(2)]);
      assert.deepEqual(first, same);
      assert.ok(first.every((value, index) => value !== other[index]));
      assert.match(String(first[2]), /^[\da-f]{8}-[\da-f]{4}-4[\da-f]{3}-[89ab][\da-f]{3}-[\da-f]{12}$/);
    });

    it('is suspended during a pause, and does not resume after a kill', async () => {
      const run = async (fault: string): Promise<string[]> => {
        const seen: string[] = [];
        await exploreFaults(
          (world) => {
            const database = world.external('database', {
              write: async () => void seen.push(await sleep(300, 'written')),
            });
            const say = async (node: ClusterNode): Promise<string> => {
              const startMs = Date.now();
              const waits = {
                timer: sleep(200),
                database: database.write(),
                call: node.rpc.client(echo).say('', { node: 'b' }),
              };
              for (const [name, wait] of Object.entries(waits)) {
                void Promise.allSettled([wait]).then(() =>
                  seen.push(`${name} ${Date.now() - startMs > 1000 ? 'late' : 'in time'}`),
                );
              }
              return '';
            };
            return {
              nodes: {
                a: (node) => node.rpc.register(echo, { say: () => say(node) }),
                b: (node) => node.rpc.register(echo, { say: () => sleep(400, '') }),
              },
              step: (client) => client.rpc.client(echo).say('', { node: 'a' }),
            };
          },
          { replay: `seed 1, step 1 at 0, ${fault}`, ...short },
        );
        return seen.toSorted();
      };
      assert.deepEqual(await run('pause a at 100 for 1500'), ['call late', 'database late', 'timer late', 'written']);
      assert.deepEqual(await run('kill a at 100 for 50'), ['written']);
      assert.deepEqual(await run('power * at 100 for 50'), ['written']);
    });

    it('does not receive the response to a lost call', async () => {
      const message = await failureOf(
        () => ({
          nodes: { a: (node) => node.rpc.register(echo, { say: (text) => text }) },
          step: (client) => client.rpc.client(echo, { timeoutMs: 500 }).say('hello'),
          atEnd: () => false,
        }),
        { replay: 'seed 1, step 1 at 5, lose a at 0 for 1000', ...short },
      );
      assert.match(
        message,
        /a +handles echo\.say\('hello'\)\n!.+the answer is held up.+\n.+step 1 gives up: \[deadline-exceeded]/,
      );
    });

    it('is reported for real I/O, and no connection is opened or used', async () => {
      const server = createServer((socket) => socket.on('data', () => assert.fail('data has arrived'))).listen(
        0,
        '127.0.0.1',
      );
      await once(server, 'listening');
      const { port } = server.address() as AddressInfo;
      const pooled = connect(port, '127.0.0.1');
      await once(pooled, 'connect');
      const names = async (step: () => unknown, what: string): Promise<void> =>
        assert.match(
          await failureOf(inStep(step), oneStep),
          new RegExp(`^client uses ${what} at test.+explore-faults.test.ts:\\d+`),
        );
      try {
        await names(() => readFile(import.meta.filename), 'a file');
        await names(() => connect(port, '127.0.0.1'), `a connection to 127.0.0.1:${port}`);
        await names(() => pooled.write('query'), `a connection to 127.0.0.1:${port}`);
        await names(() => scrypt('a', 'b', 8, { N: 2 }, () => undefined), 'work of node:crypto on another thread');
        await names(() => randomBytes(8, () => undefined), 'work of node:crypto on another thread');
        await names(() => crypto.subtle.digest('SHA-256', new Uint8Array(1)), 'work of node:crypto on another thread');
        await names(() => gzip('a', () => undefined), 'work of node:zlib on another thread');
        await exploreFaults(
          inStep(() => [scryptSync('a', 'b', 8, { N: 2 }), randomBytes(8), gzipSync('a')]),
          oneStep,
        );
      } finally {
        pooled.destroy();
        server.close();
      }
    });

    it('has its timers, reminders and schedules fire on time in a week whose idle time is skipped @slow', async () => {
      const seen: string[] = [];
      const note = (name: string): void => void seen.push(`${name} ${new Date().toISOString().slice(5, 16)}`);
      const order = defineObject('order', {
        state: {},
        slots: 2,
        methods: {
          place(object) {
            object.setReminder('remind', { after: '2d' });
            object.setTimer('ring', { after: '3m' });
          },
          remind: () => note('reminder'),
          ring: () => note('timer of an object'),
        },
      });
      const setUp = async (node: ClusterNode): Promise<void> => {
        const lock = await node.registry.lock('week');
        lock.lost.addEventListener('abort', () => note('lost'));
        await node.objects.define(order);
        await node.jobs.define('report', { at: '30 2 * * MON' }, () => note('job'));
        node.bus.subscribe('/later', () => note('event'));
        await node.streams.publishAt(new Date(Date.now() + 3 * 86_400_000), '/later', 0);
        setTimeout(note, 86_400_000, 'timer');
      };
      await exploreFaults(() => ({ nodes: { a: setUp }, step: (client) => client.objects.get(order, '1').place() }), {
        ...oneStep,
        settle: '7d',
      });
      assert.deepEqual(seen, [
        'timer of an object 01-01T00:03',
        'timer 01-02T00:00',
        'reminder 01-03T00:00',
        'event 01-04T00:00',
        'job 01-05T02:30',
      ]);
    });
  });

  describe('an external system', () => {
    it('shares no data with the program, also in a nested object', async () => {
      const rows = new Map<string, { balance: number }>();
      await exploreFaults((world) => {
        const { accounts } = world.external('database', { accounts: rows });
        const step = async (): Promise<void> => {
          const written = { balance: 10 };
          const writing = accounts.set('a', written);
          written.balance = 1;
          assert.equal(rows.size, 0);
          await writing;
          Object.assign((await accounts.get('a')) ?? assert.fail(), { balance: 2 });
        };
        return { nodes: idle, step };
      }, oneStep);
      assert.deepEqual([...rows], [['a', { balance: 10 }]]);
    });

    it('runs a callback in the process of its caller, and detects when the caller is killed', async () => {
      const run = async (fault: string): Promise<string[]> => {
        const seen: string[] = [];
        await exploreFaults(
          (world) => {
            const database = world.external('database', {
              count: (isWanted: (row: number) => boolean) => [1, 2].filter((row) => isWanted(row)).length,
              transaction: (work: () => Promise<unknown>) =>
                work().then(
                  () => seen.push('commit'),
                  () => seen.push('rollback'),
                ),
            });
            const say = async (): Promise<string> => {
              assert.equal(await database.count((row) => row > 1), 1);
              return String(await database.transaction(async () => seen.push(await sleep(300, 'work'))));
            };
            return {
              nodes: { a: (node) => node.rpc.register(echo, { say }) },
              step: (client) => client.rpc.client(echo).say(''),
            };
          },
          { replay: `seed 1, step 1 at 0${fault}`, ...short },
        );
        return seen;
      };
      assert.deepEqual(await run(''), ['work', 'commit']);
      assert.deepEqual(await run(', kill a at 100 for 50'), ['rollback']);
    });

    it('allows the full settle time after a call that it refuses late', () =>
      exploreFaults(
        (world) => {
          const mails = new Set<string>();
          const mail = world.external('mail', mails);
          const send = (): unknown => mail.add('late').catch(() => setTimeout(send, 1500));
          return {
            nodes: { a: (node) => node.bus.subscribe('/send', () => void setTimeout(send, 1500)) },
            step: (client) => client.bus.publish('/send', 0),
            atEnd: () => mails.has('late'),
          };
        },
        { replay: 'seed 1, step 1 at 0, refuse a at 0', ...short },
      ));
  });

  describe('skipped idle time', () => {
    it('ends when a shared entry expires @slow', async () => {
      const seen: string[] = [];
      const step = async (client: ClusterNode): Promise<void> => {
        const carts = client.shared.map('carts');
        carts.changes$.subscribe(() => seen.push(new Date().toISOString().slice(11, 16)));
        await carts.set('a', 1, { ttl: '1h' });
      };
      await exploreFaults(() => ({ nodes: idle, step }), { ...oneStep, settle: '2h' });
      assert.equal(seen.at(-1), '01:00');
    });

    it('ends a minute before the last check @slow', async () => {
      const times: number[] = [];
      await exploreFaults(() => ({ nodes: idle, always: () => times.push(Date.now()) }), { ...oneStep, settle: '2h' });
      const endMs = times.at(-1) ?? 0;
      assert.ok(times.some((atMs) => atMs > endMs - 60_000 && atMs < endMs - 59_000));
    });
  });

  describe('the process', () => {
    const busy = (more: Partial<ProgramTest>) => (): ProgramTest => ({
      nodes: { a: () => setInterval(() => Math.random(), 500) },
      ...more,
    });

    it('is restored between batches, after a success, after a failure and after an abort', async () => {
      await nextTurn();
      const [before, timers] = [readProcess(), countTimers()];
      await exploreFaults(busy({}), oneStep);
      await failureOf(busy({ always: () => false }), oneStep);
      const abort = new AbortController();
      const seen = { isRunning: false };
      const aborted = failureOf(busy({ always: () => (seen.isRunning = true) }), {
        settle: '1d',
        signal: abort.signal,
      });
      while (!seen.isRunning) await nextTurn();
      assert.deepEqual(readProcess(), before);
      abort.abort(new Error('the test has timed out'));
      assert.equal(await aborted, 'the test has timed out');
      assert.deepEqual(readProcess(), before);
      assert.ok(countTimers() <= timers);
    });

    it('is rejected if a test runner has installed fake timers', async () => {
      const fake = mock.method(globalThis, 'setTimeout', () => 0);
      const refused = failureOf(busy({}));
      fake.mock.restore();
      assert.match(await refused, /end the fake timers/);
    });
  });
});
