import assert from 'node:assert/strict';
import { sleep } from '../../../src/base/time/waiting.js';
import { MessageRoutes, type MessageRoutesDeps } from '../../../src/features/broker/cluster/message-routes.js';
import type { JobRecord } from '../../../src/features/broker/machine/slot/records.js';
import { codes } from '../../../src/io/mqtt/machine/reason-codes.js';
import { Simulator } from '../../../src/testing/simulator.js';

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
      direct: { findRecipient: () => undefined },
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
});
