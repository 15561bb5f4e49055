import assert from 'node:assert/strict';
import { readField } from '../../../../src/base/errors.ts';
import { sleep } from '../../../../src/base/time/waiting.ts';
import { requestLimits, RequestLimiter } from '../../../../src/features/devices/session/request-limiter.ts';
import { SimCluster } from '../../../../src/testing/sim-cluster.ts';

/** Asks all questions at once. Each takes `workMs`. */
async function ask(askers: readonly string[], bytes: number, workMs = 10): Promise<{ most: number; ends: unknown[] }> {
  const cluster = new SimCluster(1, []);
  const clock = cluster.simulator;
  const capacity = new RequestLimiter(clock);
  let [running, most] = [0, 0];
  const work = async (): Promise<string> => {
    running += 1;
    most = Math.max(most, running);
    await sleep(clock, workMs);
    running -= 1;
    return 'answered';
  };
  const all = askers.map((asker) =>
    capacity.run(asker, bytes, work).catch((error: unknown) => readField(error, 'code')),
  );
  const ends = await cluster.settle(Promise.all(all));
  return { most, ends };
}

const many = (length: number): string[] => Array.from({ length }, (_, index) => `p/${index}`);

describe('RequestLimiter', () => {
  it('queues requests above its count and byte limits', async () => {
    const small = await ask(many(600), 1);
    assert.deepEqual([small.most, new Set(small.ends)], [requestLimits.runningMax, new Set(['answered'])]);
    const large = await ask(many(20), requestLimits.bytesMax / 4);
    assert.deepEqual([large.most, new Set(large.ends)], [4, new Set(['answered'])]);
  });

  it('refuses too many requests from one device, and serves the next device', async () => {
    const { ends } = await ask([...Array.from({ length: requestLimits.perDeviceMax + 1 }, () => 'p/1'), 'p/2'], 1);
    assert.deepEqual(ends.slice(-3), ['answered', 'overloaded', 'answered']);
  });

  it('refuses a request that has waited too long', async () => {
    const { ends } = await ask(many(3), requestLimits.bytesMax, 6000);
    assert.deepEqual(ends, ['answered', 'answered', 'overloaded']);
  });
});
