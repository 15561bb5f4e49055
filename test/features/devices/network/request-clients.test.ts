import { deepEqual, equal, ok } from 'node:assert/strict';
import { silentLogger } from '../../../../src/base/logger.ts';
import { ComponentContext } from '../../../../src/features/devices/network/clients/component-context.ts';
import { RequestClient } from '../../../../src/features/devices/network/clients/request-client.ts';
import { RequestClients } from '../../../../src/features/devices/network/clients/request-clients.ts';
import { defaultLimits } from '../../../../src/features/devices/listeners/listener-plan.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';

describe('the clients of an HTTP or CoAP listener', () => {
  it('must retry while 32 MiB of their messages are queued in total, and are accepted again afterwards', async () => {
    const clock = new Simulator({ seed: 1 });
    const context = new ComponentContext(
      { clock, random: clock.random, logger: silentLogger },
      { ...defaultLimits, paused: false, hasTopics: true, authenticate: undefined, decode: () => [] },
    );
    const clients = new RequestClients(context, (client) =>
      client.listen({
        onMessage: () => 'taken',
        onSubscribe: () => 'granted',
        onUnsubscribe: () => undefined,
        onClosed: () => undefined,
      }),
    );
    const payload = new Uint8Array(2 ** 20);
    const send = async (user: string) => {
      const client = clients.find({ remote: 'a:1', user, password: undefined, certificate: undefined });
      ok(client instanceof RequestClient);
      return client.onMessage({ topic: 'meter/a/report', payload, qos: 1, headers: {} });
    };
    const outcomes = Promise.all(Array.from({ length: 35 }, (_, at) => send(`device${at}`)));
    await clock.runAsync(1);
    // The first one does not wait.
    deepEqual(await outcomes, [...Array.from({ length: 33 }, () => 'taken'), 'retry', 'retry']);
    equal(context.counters.dropped, 2);
    equal(await send('device34'), 'taken');
  });
});
