import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { remoteToSource } from '../../../src/base/ip-range.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import {
  type UnauthenticatedConnection,
  UnauthenticatedLimit,
  type UnauthenticatedLimitOptions,
} from '../../../src/io/transport/unauthenticated-limit.ts';
import { Simulator } from '../../../src/testing/simulator.ts';
import { CountedMetrics } from '../../testing/counted-metrics.ts';

function create(options: Omit<UnauthenticatedLimitOptions, 'port'>) {
  const [clock, metrics] = [new Simulator({ seed: 1 }), new CountedMetrics()];
  const dropped: string[] = [];
  const warned: unknown[] = [];
  const logger = { ...silentLogger, warn: (_text: string, fields?: object) => void warned.push(fields) };
  const limit = new UnauthenticatedLimit({ clock, logger, metrics }, { port: 'mqtt', ...options });
  const enter = (remote: string, countBytes?: () => number): UnauthenticatedConnection | undefined =>
    limit.enter({ remote, countBytes, drop: (why) => void dropped.push(`${remote} ${why}`) });
  return { clock, metrics, limit, dropped, warned, enter };
}

describe('the limit for unauthenticated connections', () => {
  it('closes the oldest silent connection of the address that has the most, counts it and warns once', () => {
    const { enter, dropped, warned, metrics } = create({ connectionsMax: 4 });
    enter('10.0.0.1:1');
    enter('10.0.0.2:1')?.addReceivedBytes(10);
    for (const remote of ['10.0.0.2:2', '10.0.0.2:3', '10.0.0.2:4', '10.0.0.3:1']) assert.ok(enter(remote));
    assert.deepEqual(dropped, ['10.0.0.2:2 full', '10.0.0.2:3 full']);
    assert.deepEqual(warned, [{ port: 'mqtt', address: '10.0.0.2' }]);
    assert.equal(metrics.sum('scalebus_strangers_dropped_total'), 2);
  });

  it('lets the pending logins of one address finish, but evicts one for another address', () => {
    const { enter, dropped } = create({ connectionsMax: 2 });
    enter('10.0.0.1:1', () => 5);
    enter('10.0.0.1:2')?.addReceivedBytes(5);
    assert.equal(enter('10.0.0.1:3'), undefined);
    assert.ok(enter('10.0.0.2:1'));
    assert.deepEqual(dropped, ['10.0.0.1:1 full']);
  });

  it('treats an IPv6 /64 as one address, and likewise both notations of an IPv4 address', () => {
    const remotes = ['[2001:db8::1]:1', '2001:db8::ffff:1:2:3', '[2001:db8:0:1::1]:1', '::ffff:10.0.0.1', '10.0.0.1:5'];
    assert.deepEqual(
      [...new Set(remotes.map((remote) => remoteToSource(remote)))],
      ['2001:0db8:0000:0000::/64', '2001:0db8:0000:0001::/64', '10.0.0.1'],
    );
  });

  it('closes the oldest large senders when the total is too large, but never a login of normal size', async () => {
    const { enter, dropped, clock } = create({});
    const [small, admitted] = [enter('10.0.0.1:1'), enter('10.0.0.1:2')];
    small?.addReceivedBytes(4000);
    admitted?.addReceivedBytes(9e6);
    admitted?.leave();
    enter('10.0.0.2:1')?.addReceivedBytes(9e6);
    enter('10.0.0.3:1', () => 9e6);
    await clock.runAsync(150);
    assert.deepEqual(dropped, ['10.0.0.2:1 bytes']);
  });

  it('closes a connection at its deadline, unless it has logged in', async () => {
    const { enter, dropped, warned, clock } = create({ timeoutMs: 1000 });
    enter('10.0.0.1:1')?.leave();
    enter('10.0.0.1:2');
    await clock.runAsync(999);
    assert.deepEqual(dropped, []);
    await clock.runAsync(10);
    assert.deepEqual([dropped, warned], [['10.0.0.1:2 late'], []]);
  });

  it('is never exceeded, and always admits an address that has no connection yet @slow', async () => {
    const steps = fc.array(fc.tuple(fc.constantFrom('enter', 'enter', 'hear', 'leave'), fc.nat(4)), { size: 'large' });
    const property = fc.property(steps, (given) => {
      const { limit } = create({ connectionsMax: 3 });
      const open = new Map<object, { readonly host: number; readonly stranger: UnauthenticatedConnection }>();
      for (const [step, host] of given) {
        const [key = {}, own] = [...open].find(([, one]) => one.host === host) ?? [];
        if (step === 'hear') own?.stranger.addReceivedBytes(1);
        else if (step === 'leave' && open.delete(key)) own?.stranger.leave();
        else if (step === 'enter') {
          const [next, before] = [{}, open.size];
          const stranger = limit.enter({ remote: `10.0.0.${host}:1`, drop: () => void open.delete(next) });
          if (stranger === undefined) assert.ok(own);
          else open.set(next, { host, stranger });
          assert.equal(open.size, Math.min(3, before + 1));
        }
      }
    });
    await fc.assert(property, { seed: 1, numRuns: 200 });
  });
});
