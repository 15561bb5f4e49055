import assert from 'node:assert/strict';
import { ClientWorker } from '../../../src/clients/http/client-worker.js';
import { ConsoleRequests } from '../../../src/clients/http/console-requests.js';
import { SimCluster } from '../../../src/testing/sim-cluster.js';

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
