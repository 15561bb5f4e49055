import assert from 'node:assert/strict';
import { isExpectedAtStop } from '../../../src/base/expected-at-stop.ts';
import { sleep } from '../../../src/base/time/waiting.ts';
import { MessageRoutes, type MessageRoutesDeps } from '../../../src/features/broker/cluster/message-routes.ts';
import type { JobRecord } from '../../../src/features/broker/machine/slot/records.ts';
import { codes } from '../../../src/io/mqtt/machine/reason-codes.ts';
import { Simulator } from '../../../src/testing/simulator.ts';

describe('the routes of an MQTT message', () => {
  it('keep the job of a will until its stored subscribers have it, even after the bus has timed out', async () => {
    const clock = new Simulator({ seed: 1 });
    const happened: string[] = [];
    const store = async (): Promise<object> => {
      await sleep(clock, 90_000);
      happened.push('stored');
      return { kind: 'done', code: codes.success };
    };
    const deps = {
      clock,
      log: { warn: () => undefined },
      counters: { wills: 0, messagesRefused: 0 },
      resends: { isStopped: false },
      busRoutes: { publish: () => sleep(clock, 20_000).then(() => codes.busy) },
      cluster: {
        toMessage: () => ({ topic: 'will', qos: 1, retain: false }),
        toBytes: () => new Uint8Array(),
        findSlots: () => [0],
        routes: { findGroups: () => [] },
        outbox: { request: store },
      },
    };
    const job = { serial: { source: 's', number: 1 }, job: { kind: 'publish', willId: 'w' } };
    const routes = new MessageRoutes(deps as unknown as MessageRoutesDeps);
    void routes.runJob(job as unknown as JobRecord).then(() => happened.push('job ended'));
    await clock.runUntil(() => happened.length === 2, 100_000);
    assert.deepEqual(happened, ['stored', 'job ended']);
  });

  it('mark a failed job as expected at a stop only if its slot has stored it for the next owner', async () => {
    const isMarked = async (isStopped: boolean, isStrict: boolean, code: number): Promise<boolean[]> => {
      const marks: boolean[] = [];
      const deps = {
        log: { warn: (_text: string, fields: unknown) => marks.push(isExpectedAtStop(fields)) },
        counters: { messagesRefused: 0 },
        resends: { isStopped, repeat: () => code },
        cluster: { toMessage: () => ({ topic: 'report', qos: 2 }), slots: { placedRole: { isStrict } } },
      };
      const job = { serial: { source: 's', number: 1 }, job: { kind: 'publish' } };
      await new MessageRoutes(deps as unknown as MessageRoutesDeps).runJob(job as unknown as JobRecord);
      return marks;
    };
    assert.deepEqual(await isMarked(true, true, codes.busy), [true]);
    assert.deepEqual(await isMarked(false, true, codes.busy), [false]);
    assert.deepEqual(await isMarked(true, false, codes.busy), [false]);
    assert.deepEqual(await isMarked(true, true, codes.unspecified), [false]);
  });
});
