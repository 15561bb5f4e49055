import assert from 'node:assert/strict';
import { Readable } from 'node:stream';
import { of } from 'rxjs';
import { channel, defineService, stream } from '../../../../src/cluster/rpc/contract.ts';
import type { NodeRpc } from '../../../../src/cluster/rpc/node-rpc.ts';
import { fromCredit } from '../../../../src/cluster/rpc/sources.ts';
import { ClusterError } from '../../../../src/base/errors.ts';
import { MemoryRpc } from '../../../testing/scenarios/rpc/memory-rpc.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';

const files = defineService('files', {
  version: '1.0.0',
  methods: { get: stream<string>(), put: channel<unknown, number>() },
});

describe('sources that a program provides', () => {
  let simulator: Simulator;
  let cluster: MemoryRpc;
  let server: NodeRpc;
  let caller: NodeRpc;

  beforeEach(async () => {
    simulator = new Simulator({ seed: 5 });
    cluster = new MemoryRpc(simulator, simulator.random);
    server = (await cluster.add('server')).rpc;
    caller = (await cluster.add('caller')).rpc;
  });

  afterEach(() => cluster.stop());

  it('fail the call when they fail before the first read, on both sides', async () => {
    server.register(files, {
      get: (path) => missingFile(path),
      put: async function* (chunks) {
        await sleep(500);
        let count = 0;
        for await (const _ of chunks) count += 1;
        yield count;
      },
    });
    await simulator.runAsync(100);
    const client = caller.client(files);
    assert.match((await failureOf(client.get('/no/such/file'))).message, /ENOENT/);
    assert.match((await failureOf(client.put(missingFile('/no/such/file')))).message, /ENOENT/);
    // It fails before the call begins.
    const early = missingFile('/no/such/file');
    const uploading = client.put(early);
    await new Promise<void>((resolve) => {
      early.once('close', resolve);
    });
    assert.match((await failureOf(uploading)).message, /ENOENT/);
  });

  it('are closed when the call never starts', async () => {
    const client = caller.client(files);
    const unserved = openStream();
    assert.equal((await failureOf(client.put(unserved))).code, 'no-responders');
    assert.ok(unserved.destroyed);
    const refused = openStream();
    assert.throws(() => client.put(refused, { credit: 0 }), ClusterError);
    assert.ok(refused.destroyed);
    const cancelled = new TrackedIterator();
    const signal = AbortSignal.abort();
    assert.equal((await failureOf(client.put(cancelled, { signal }))).code, 'cancelled');
    assert.ok(cancelled.isClosed);
  });

  it('are closed when the reader leaves before its first read', async () => {
    const given: Readable[] = [];
    server.register(files, {
      get: async () => {
        await sleep(300);
        const source = openStream();
        given.push(source);
        return source;
      },
      put: () => new Promise(() => undefined),
    });
    await simulator.runAsync(100);
    const client = caller.client(files);
    assert.equal((await failureOf(client.get('x', { timeoutMs: 100 }))).code, 'deadline-exceeded');
    await simulator.runAsync(1000);
    assert.deepEqual(
      given.map(({ destroyed }) => destroyed),
      [true],
    );
    const sent = openStream();
    assert.equal((await failureOf(client.put(sent, { timeoutMs: 100 }))).code, 'deadline-exceeded');
    assert.ok(sent.destroyed);
  });

  it('never appear complete to a handler when they are not', async () => {
    const seen: string[] = [];
    server.register(files, {
      get: () => [],
      put: async function* (chunks) {
        let count = 0;
        try {
          for await (const _ of chunks) count += 1;
          seen.push(`complete after ${count}`);
        } catch (error) {
          seen.push(`${ClusterError.from(error, 'internal').code} after ${count}`);
        }
        yield count;
      },
    });
    await simulator.runAsync(100);
    const client = caller.client(files);
    const breaking = async function* (): AsyncGenerator<number> {
      yield* [1, 2];
      await sleep(50);
      throw new Error('the disk is gone');
    };
    assert.match((await failureOf(client.put(breaking()))).message, /the disk is gone/);
    const endless = async function* (): AsyncGenerator<number> {
      yield 1;
      await new Promise(() => undefined);
    };
    assert.equal((await failureOf(client.put(endless(), { timeoutMs: 100 }))).code, 'deadline-exceeded');
    await simulator.runAsync(500);
    assert.deepEqual(seen, ['cancelled after 2', 'deadline-exceeded after 1']);
  });

  it('end without an error for a handler that reads them in a detached task', async () => {
    const seen: string[] = [];
    server.register(files, {
      get: () => [],
      put: (chunks) => {
        // Nothing would catch an error here: the process would end.
        void (async () => {
          for await (const _ of chunks) seen.push('item');
          seen.push('end');
        })();
        return fromCredit(() => undefined);
      },
    });
    await simulator.runAsync(100);
    const endless = async function* (): AsyncGenerator<number> {
      yield 1;
      await new Promise(() => undefined);
    };
    const client = caller.client(files);
    assert.equal((await failureOf(client.put(endless(), { timeoutMs: 100 }))).code, 'deadline-exceeded');
    await simulator.runAsync(500);
    assert.deepEqual(seen, ['item', 'end']);
  });

  it('may throw when iteration starts', async () => {
    server.register(files, {
      get: () => ({
        [Symbol.asyncIterator]: () => {
          throw new Error('no cursor');
        },
      }),
      put: () => of(1),
    });
    await simulator.runAsync(100);
    const client = caller.client(files);
    assert.match((await failureOf(client.get('x'))).message, /no cursor/);
    const broken = {
      [Symbol.asyncIterator]: () => {
        throw new Error('no file');
      },
    };
    assert.match((await failureOf(client.put(broken))).message, /no file/);
    assert.deepEqual(caller.inFlight, { made: 0, served: 0 });
  });

  function sleep(ms: number): Promise<void> {
    return new Promise((resolve) => {
      simulator.setTimer((simulator.now() + ms) as ReturnType<Simulator['now']>, resolve);
    });
  }

  async function failureOf(items: AsyncIterable<unknown>): Promise<ClusterError> {
    const reading = (async () => {
      for await (const _ of items) continue;
    })();
    const outcome = reading.then(
      () => assert.fail('the call did not fail'),
      (error: unknown) => ClusterError.from(error, 'internal'),
    );
    return simulator.settle(outcome, 5000);
  }
});

/** Fails like `createReadStream`, without the time of a real disk. */
function missingFile(path: string): Readable {
  return new Readable({
    construct: (done) => process.nextTick(done, new Error(`ENOENT: no such file: ${path}`)),
    read: () => undefined,
  });
}

/** A stream that was opened and not read. */
function openStream(): Readable {
  return new Readable({ read: () => undefined });
}

class TrackedIterator implements AsyncIterableIterator<number> {
  isClosed = false;

  [Symbol.asyncIterator](): this {
    return this;
  }

  next(): Promise<IteratorResult<number>> {
    return Promise.resolve({ done: false, value: 1 });
  }

  return(): Promise<IteratorResult<number>> {
    this.isClosed = true;
    return Promise.resolve({ done: true, value: undefined });
  }
}
