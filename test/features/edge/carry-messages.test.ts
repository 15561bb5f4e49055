import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { setImmediate as settle } from 'node:timers/promises';
import { ClientScheduler } from '../../../src/cluster/link/client-scheduler.ts';
import { FrameIntake } from '../../../src/cluster/link/frame-intake.ts';
import { CreditedQueue } from '../../../src/cluster/rpc/credited-queue.ts';
import { receiveMessages } from '../../../src/features/edge/carry-messages.ts';
import { SpentClock } from '../../spent-clock.ts';
import { EdgePair } from './edge-pair.ts';

function openQueue(window: number) {
  const sender = { credit: 0, isCancelled: false };
  const queue = new CreditedQueue<number>(window, {
    request: (count) => void (sender.credit += count),
    cancel: () => void (sender.isCancelled = true),
  });
  return { sender, queue };
}

describe('the messages of an edge at its hub', () => {
  afterEach(() => mock.restoreAll());

  it('are read only as fast as they are handled', async () => {
    const [clock, frameBytes, { queue }] = [new SpentClock(), 8192, openQueue(256)];
    let [read, handled] = [0, 0];
    void receiveMessages(queue, () => {
      handled += 1;
      clock.spend(3);
    });
    const intake = new FrameIntake(new ClientScheduler(clock), {
      connection: { pause: () => undefined, resume: () => undefined },
      receive: ({ length }) => {
        for (let at = 0; at < length; at += frameBytes) queue.push((read += 1));
      },
    });
    intake.throttle('edge');
    const frame = Buffer.alloc(frameBytes);
    frame.writeUIntBE(frameBytes - 3, 0, 3);
    intake.add(Buffer.concat(Array(40).fill(frame)));
    for (let before = 0; before < 40; before = handled, clock.endTurn()) {
      await settle();
      assert.deepEqual([handled - before, read], [4, handled]);
    }
  });

  it('are delivered to subscriptions within the time slice of their link', async () => {
    const pair = new EdgePair(1, { account: { publish: ['/data'] } });
    await pair.start();
    let isCounted = false;
    const step: FrameIntake['step'] = Reflect.get(FrameIntake.prototype, 'step');
    mock.method(FrameIntake.prototype, 'step', function watch(this: FrameIntake) {
      isCounted = true;
      const cost = step.call(this);
      isCounted = false;
      return cost;
    });
    const got: unknown[] = [];
    pair.cluster.node('hub').bus.subscribe('/data', ({ value }) => void got.push(isCounted && value));
    const sent = Array.from({ length: 600 }, (_, at) => at);
    for (const value of sent) pair.cluster.node('edge').bus.publish('/data', value);
    await pair.cluster.pass(1000);
    assert.deepEqual(got, sent);
  });

  it('stay in order behind queued ones, and return their credit', async () => {
    const { sender, queue } = openQueue(4);
    const got: number[] = [];
    queue.push(1);
    queue.push(2);
    const receiving = receiveMessages(queue, (message) => got.push(message));
    queue.push(3);
    await settle();
    queue.push(4);
    assert.deepEqual([got, sender.credit], [[1, 2, 3, 4], 4]);
    queue.end();
    await receiving;
  });

  it('stop with the error of their handler', async () => {
    const { sender, queue } = openQueue(4);
    const receive = mock.fn(() => assert.fail('it is broken'));
    const receiving = receiveMessages(queue, receive);
    queue.push(1);
    queue.push(2);
    await assert.rejects(receiving, /it is broken/);
    assert.deepEqual([receive.mock.callCount(), sender.isCancelled], [1, true]);
  });
});
