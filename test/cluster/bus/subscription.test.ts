import assert from 'node:assert/strict';
import { getEventListeners } from 'node:events';
import { lastValueFrom, toArray } from 'rxjs';
import { sleep } from '../../../src/base/time/waiting.ts';
import { createLocalBus } from '../../../src/cluster/bus/create-local-bus.ts';
import { Simulator } from '../../../src/testing/simulator.ts';

describe('the end of a subscription', () => {
  let sim: Simulator;
  let bus: ReturnType<typeof createLocalBus>;

  beforeEach(() => {
    sim = new Simulator({ seed: 1 });
    bus = createLocalBus({ clock: sim, random: sim.random });
  });
  afterEach(() => bus.stop());

  for (const kind of ['subscribe', 'respond'] as const) {
    const send = (): Promise<unknown> =>
      kind === 'subscribe' ? bus.publishConfirmed('/t', 1) : bus.request('/t', 1, { timeout: '1m' });

    it(`of ${kind} waits for running handlers with await using`, async () => {
      const steps: string[] = [];
      const run = async (): Promise<void> => {
        {
          await using _ = bus[kind]('/t', () => sleep(sim, 100).then(() => steps.push('handled')));
          void send();
        }
        steps.push('disposed');
      };
      await sim.settle(run(), 1000);
      assert.deepEqual(steps, ['handled', 'disposed']);
      await assert.rejects(send(), { code: 'no-responders' });
    });

    it(`of ${kind} does not wait forever`, async () => {
      const subscription = bus[kind]('/t', () => new Promise(() => undefined));
      const sent = assert.rejects(send());
      await assert.rejects(sim.settle(subscription[Symbol.asyncDispose](), 40_000), { code: 'deadline-exceeded' });
      await sim.settle(sent, 60_000);
    });

    it(`of ${kind} follows a signal, and leaves no listener on it`, async () => {
      const abort = new AbortController();
      const { signal } = abort;
      bus[kind]('/t', () => 1, { signal }).stop();
      assert.equal(getEventListeners(signal, 'abort').length, 0);
      bus[kind]('/t', () => 1, { signal });
      await sim.settle(send(), 1000);
      abort.abort();
      bus[kind]('/t', () => 1, { signal });
      await assert.rejects(send(), { code: 'no-responders' });
    });
  }

  it('completes an Observable and a tap when their signal is aborted', async () => {
    const abort = new AbortController();
    const { signal } = abort;
    const all = [bus.observe('/t', { signal }), bus.tap('/t', { signal })].map((one) =>
      lastValueFrom(one.pipe(toArray())),
    );
    bus.publish('/t', 1);
    abort.abort();
    assert.deepEqual(
      (await Promise.all(all)).map(({ length }) => length),
      [1, 1],
    );
  });
});
