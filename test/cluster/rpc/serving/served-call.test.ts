import assert from 'node:assert/strict';
import { Observable } from 'rxjs';
import { CallScope } from '../../../../src/cluster/rpc/call-scope.ts';
import { call, defineService } from '../../../../src/cluster/rpc/contract.ts';
import { ServerErrorLog } from '../../../../src/cluster/rpc/server-errors.ts';
import { silentLogger } from '../../../../src/base/logger.ts';
import { LiveList } from '../../../../src/base/collections/live-list.ts';
import type { ServedMethod } from '../../../../src/cluster/rpc/serving/registration.ts';
import type { ResponsePort } from '../../../../src/cluster/rpc/serving/response-port.ts';
import { ServedCall } from '../../../../src/cluster/rpc/serving/served-call.ts';
import type { CallOptions } from '../../../../src/cluster/rpc/service-types.ts';
import { TurnClock } from '../../../../src/base/time/turn-clock.ts';
import { TimerWheel } from '../../../../src/base/time/timer-wheel.ts';
import { MemoryRpc } from '../../../testing/scenarios/rpc/memory-rpc.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';

const service = defineService('s', { version: '1.0.0', methods: { get: call<null, number>({}) } });

describe('a served call', () => {
  describe('whose handler returns an Observable', () => {
    it('responds with the last of several items, and fails if there is none', async () => {
      const pair = await servePair((index) =>
        index === 0
          ? new Observable<number>((subscriber) => {
              for (const value of [1, 2, 3]) subscriber.next(value);
              subscriber.complete();
            })
          : new Observable<number>((subscriber) => subscriber.complete()),
      );
      assert.equal(await pair.ask({}), 3);
      await assert.rejects(pair.ask({}), { code: 'handler-failed' });
      await pair.stop();
    });

    it('unsubscribes at the deadline, when the caller cancels and when the link is lost', async () => {
      let open = 0;
      const pair = await servePair(
        () =>
          new Observable<number>((subscriber) => {
            open += 1;
            subscriber.next(1);
            return () => (open -= 1);
          }),
      );
      await assert.rejects(pair.ask({ timeoutMs: 100 }), { code: 'deadline-exceeded' });
      await pair.run(1000);
      assert.equal(open, 0, 'the deadline');
      const abort = new AbortController();
      const cancelled = assert.rejects(pair.begin({ signal: abort.signal }), { code: 'cancelled' });
      await pair.run(100);
      assert.equal(open, 1);
      abort.abort();
      await pair.run(100);
      await cancelled;
      assert.equal(open, 0, 'the cancel');
      const lost = assert.rejects(pair.begin({}), { code: 'link-lost' });
      await pair.run(100);
      assert.equal(open, 1);
      pair.drop();
      await pair.run(100);
      await lost;
      assert.equal(open, 0, 'the link');
      await pair.stop();
    });
  });

  describe('of a channel', () => {
    for (const inputWindow of [1, 4]) {
      it(`accepts a first item and all items for which it then gave credit, in a window of ${inputWindow}`, () => {
        let credit = 0;
        const port: ResponsePort = {
          caller: 'x',
          credit: 0,
          item: () => undefined,
          answer: () => undefined,
          complete: () => undefined,
          fail: () => undefined,
          request: (count) => {
            credit += count;
          },
        };
        const method = channelMethod();
        const head = { remainingMs: 0, depth: 1, headers: undefined };
        const callWith = new ServedCall(newHouse(inputWindow), method, head, port);
        callWith.start('first');
        assert.equal(credit, inputWindow - 1);
        const taken = Array.from({ length: credit }, (_, index) => callWith.stream?.receive(index));
        assert.ok(taken.every(Boolean));
        assert.equal(callWith.stream?.receive('one more'), false);
        credit = 0;
        new ServedCall(newHouse(inputWindow), method, head, port).start(undefined);
        assert.equal(credit, inputWindow);
      });
    }
  });
});

interface ServedPair {
  /** Asks, and runs until the answer is there. */
  ask(options: CallOptions): Promise<number>;
  begin(options: CallOptions): Promise<number>;
  run(durationMs: number): Promise<number>;
  drop(): void;
  stop(): Promise<void>;
}

/** A node that answers with Observables, and one that asks it. */
async function servePair(answer: (index: number) => Observable<number>): Promise<ServedPair> {
  const simulator = new Simulator({ seed: 1 });
  const cluster = new MemoryRpc(simulator, simulator.random);
  const a = await cluster.add('a');
  const b = await cluster.add('b');
  let index = 0;
  b.rpc.register(service, { get: () => answer(index++) as never });
  const client = a.rpc.client(service);
  await simulator.settle(a.rpc.whenAvailable(service), 2000);
  return {
    ask: (options) => simulator.settle(client.get(null, options), 5000),
    run: (durationMs) => simulator.runAsync(durationMs),
    begin: (options) => client.get(null, options),
    drop: () => cluster.hub.drop('a', 'b'),
    stop: () => cluster.stop(),
  };
}

function newHouse(inputWindow: number): ConstructorParameters<typeof ServedCall>[0] {
  const clock = new Simulator({ seed: 1 });
  const turn = new TurnClock(clock);
  return {
    clock,
    cachedClock: turn,
    scope: new CallScope({ tracing: false, inheritance: false }, turn),
    interceptors: [],
    deadlines: new TimerWheel(clock),
    activeCalls: new LiveList<ServedCall>(),
    inputWindow,
    onItemsDropped: () => undefined,
    onCallEnded: () => undefined,
    oneWayFailed: () => undefined,
    onHandlerError: () => undefined,
    serverErrors: new ServerErrorLog(clock, silentLogger),
    countLate: () => undefined,
  };
}

function channelMethod(): ServedMethod {
  const counter = { add: (): undefined => undefined };
  return {
    service: 's',
    name: 'm',
    instanceId: '',
    kind: 'channel',
    raw: false,
    idempotent: false,
    keepAnswersMs: 1000,
    isOpenEnded: true,
    handler: () => new Promise(() => undefined),
    input: undefined,
    output: undefined,
    served: counter,
    failed: counter,
  };
}
