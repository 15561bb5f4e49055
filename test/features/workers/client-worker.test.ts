import assert from 'node:assert/strict';
import { once } from 'node:events';
import { ClusterError } from '../../../src/base/errors.ts';
import { sleep } from '../../../src/base/time/waiting.ts';
import { ClientWorker } from '../../../src/clients/http/client-worker.ts';
import { ConsoleRequests } from '../../../src/clients/http/console-requests.ts';
import { RetryLaterError } from '../../../src/features/jobs/api/job-errors.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';

describe('a client worker that only receives retry', () => {
  it('stops long before its lease expires, and does not treat its task as lost', async () => {
    const sim = new SimCluster(1, ['a']);
    const requests = new ConsoleRequests('http://127.0.0.1', {}, sim.simulator);
    requests.request = async () => JSON.parse('{"tasks": [{"status": "retry"}]}');
    requests.follow = async (_path, _body, _abort, receive) => {
      receive('ready', '{"id": "worker", "leaseMs": 43200000}');
      receive('task', '{"id": "task"}');
    };
    const stop = new AbortController();
    const errors: string[] = [];
    let isAborted: boolean | undefined;
    const ended = new ClientWorker(
      requests,
      { job: 'work', limit: 1 },
      ({ progress, signal }) => progress(1).then(() => (isAborted = signal.aborted)),
      { signal: stop.signal, onError: ({ message }) => void errors.push(message) },
    ).run();
    await sim.pass(60_000);
    assert.equal(errors.length, 0);
    stop.abort();
    await sim.settle(ended, 75_000);
    assert.equal(isAborted, false);
    assert.deepEqual(
      errors.map((text) => text.includes('not confirmed')),
      [true, true],
    );
  });
});

describe('a client worker whose responses are cut', () => {
  /** Runs a worker against a node that gives these responses, and returns what the worker has sent and reported. */
  async function run(responses: readonly (readonly string[])[]) {
    const sim = new SimCluster(1, ['a']);
    const requests = new ConsoleRequests('http://127.0.0.1', {}, sim.simulator);
    const [takes, entries, errors]: [unknown[], unknown[], string[]] = [[], [], []];
    const stop = new AbortController();
    requests.request = async (_path, body = '') => {
      entries.push(...JSON.parse(body).tasks);
      return JSON.parse('{"tasks": [{"status": "ok"}]}');
    };
    requests.follow = async (_path, body, _abort, receive) => {
      const response = responses[takes.length];
      if (response === undefined) return sleep(sim.simulator, 6000).then(() => stop.abort());
      const { resume, busy } = JSON.parse(body);
      takes.push([resume, busy]);
      for (const [index, id] of response.entries()) {
        receive(index === 0 ? 'ready' : 'task', JSON.stringify({ id, leaseMs: 30_000 }));
      }
      throw new ClusterError('link-lost', 'terminated');
    };
    const options = { signal: stop.signal, onError: ({ code }: ClusterError) => void errors.push(code) };
    const handler = () => sleep(sim.simulator, 5000);
    await sim.settle(new ClientWorker(requests, { job: 'work', concurrency: 2 }, handler, options).run());
    return { takes, entries, errors };
  }

  it('resumes after its last task, and frees the places of an earlier session', async () => {
    assert.deepEqual(await run([['one', 'x'], ['one'], ['two'], ['two']]), {
      takes: [
        ['', 0],
        ['x', 1],
        ['x', 1],
        ['two', 1],
      ],
      entries: [{ id: 'x' }, { id: 'two', busy: 0 }],
      errors: [],
    });
  });
});

describe('a client worker whose report of free places fails', () => {
  for (const failure of ['lost', 'rejected']) {
    it(`reconnects, and repeats the report when its next task ends: ${failure}`, async () => {
      const sim = new SimCluster(1, ['a']);
      const requests = new ConsoleRequests('http://127.0.0.1', {}, sim.simulator);
      const [takes, reports]: [number[], number[]] = [[], []];
      const stop = new AbortController();
      requests.request = async (_path, body = '') => {
        const [{ busy }] = JSON.parse(body).tasks;
        if (busy === undefined || reports.push(busy) > 1) return JSON.parse('{"tasks": [{"status": "ok"}]}');
        if (failure === 'rejected') throw new ClusterError('invalid-value', 'the body has the field busy');
        return JSON.parse('{"tasks": [{"status": "lost"}]}');
      };
      requests.follow = async (_path, body, { signal }, receive) => {
        const count = takes.push(JSON.parse(body).busy);
        receive('ready', JSON.stringify({ id: count === 1 ? 'one' : 'two', leaseMs: 30_000 }));
        if (count <= 2) receive('task', JSON.stringify({ id: String(count) }));
        if (count > 1) await Promise.race([once(signal, 'abort'), once(stop.signal, 'abort')]);
      };
      const handler = ({ id }: { id: string }) => sleep(sim.simulator, Number(id) * 3000);
      const options = { signal: stop.signal, onError: () => undefined };
      const ended = new ClientWorker(requests, { job: 'work', concurrency: 2 }, handler, options).run();
      await sim.pass(8000);
      stop.abort();
      await sim.settle(ended);
      assert.deepEqual({ takes, reports }, { takes: [0, 1, 1], reports: [0, 0] });
    });
  }
});

describe('a client worker whose handler throws', () => {
  it('reports the cause and the requested retry', async () => {
    const sim = new SimCluster(1, ['a']);
    const requests = new ConsoleRequests('http://127.0.0.1', {}, sim.simulator);
    const bodies: string[] = [];
    requests.request = async (_path, body) => {
      bodies.push(String(body));
      return JSON.parse('{"tasks": [{"status": "ok"}]}');
    };
    requests.follow = async (_path, _body, _abort, receive) => {
      receive('ready', '{"id": "worker", "leaseMs": 30000}');
      receive('task', '{"id": "task"}');
    };
    const fail = (): Promise<never> =>
      Promise.reject(new RetryLaterError('busy', { delay: '2s', cause: 'status 429' }));
    await sim.settle(new ClientWorker(requests, { job: 'work', limit: 1 }, fail, { onError: () => undefined }).run());
    assert.match(
      bodies[0] ?? '',
      /"name":"RetryLaterError","stack":" +at .*"message":"status 429".*"retryDelayMs":2000/,
    );
    assert.equal(bodies.length, 1);
  });
});

describe('a client worker whose result cannot be sent', () => {
  it('reports why, and completes the task', async () => {
    const sim = new SimCluster(1, ['a']);
    const requests = new ConsoleRequests('http://127.0.0.1', {}, sim.simulator);
    const entries: unknown[] = [];
    requests.request = async (_path, body = '') => {
      if (entries.push(...JSON.parse(body).tasks) === 1) throw new ClusterError('too-large', 'HTTP 413');
      return JSON.parse('{"tasks": [{"status": "ok"}]}');
    };
    requests.follow = async (_path, _body, _abort, receive) => {
      receive('ready', '{"id": "worker", "leaseMs": 30000}');
      receive('task', '{"id": "task"}');
    };
    const options = { onError: () => undefined };
    await sim.settle(new ClientWorker(requests, { job: 'work', limit: 1 }, () => 'large', options).run());
    assert.deepEqual(entries, [
      { id: 'task', result: 'large' },
      { id: 'task', resultError: 'too-large' },
    ]);
  });
});
