import assert from 'node:assert/strict';
import { AccountAccess, noPermissions } from '../../../src/cluster/access/account-access.ts';
import type { HeapReading } from '../../../src/cluster/access/heap-guard.ts';
import { LiveAccess } from '../../../src/cluster/access/live-access.ts';
import type { Payer } from '../../../src/cluster/access/machine/quotas.ts';
import { Usage } from '../../../src/cluster/access/usage.ts';
import { LinkAccounts } from '../../../src/cluster/rpc/serving/link-accounts.ts';
import type { DeviceClient } from '../../../src/features/devices/api/device.ts';
import { SessionTable } from '../../../src/features/devices/session/session-table.ts';
import { ClientCharges } from '../../../src/features/devices/session/client-charges.ts';
import { Simulator } from '../../../src/testing/simulator.ts';

const limitBytes = 1e8;
const payer = (owner: string): Payer => ({ owner, quotas: {} });

/** A node whose counts know nothing of what fills its heap. */
class Node {
  readonly clock = new Simulator({ seed: 1 });
  readonly listeners = new Set<(reading: HeapReading) => void>();
  readonly reported: string[] = [];
  readonly usage = new Usage({
    clock: this.clock,
    readHeap: () => ({ liveBytes: 0, limitBytes }),
    watchHeap: (listener) => {
      this.listeners.add(listener);
      return () => void this.listeners.delete(listener);
    },
    onClosed: (owner) => void this.reported.push(owner),
  });
  closed: string[] = [];

  connect(owner: string, count: number, bytes = 2048, name = owner): void {
    for (let at = 0; at < count; at += 1) {
      const holding = this.usage.open(payer(owner));
      holding.add('connections', 1, bytes);
      holding.allowClosing(() => {
        this.closed.push(name);
        holding.close();
      });
    }
  }

  /** Full collections that leave these percentages of the limit. Returns how many connections of each name were closed. */
  async collect(...percents: number[]): Promise<Record<string, number>> {
    for (const percent of percents) {
      for (const listener of this.listeners) listener({ liveBytes: (percent * limitBytes) / 100, limitBytes });
      await this.clock.runAsync(500);
    }
    const counts: Record<string, number> = {};
    for (const name of this.closed.splice(0)) counts[name] = (counts[name] ?? 0) + 1;
    return counts;
  }

  refuses(owner: string): boolean {
    return this.usage.findRefusal(payer(owner), 'connections')?.limit === 'heap';
  }
}

describe('the backstop of the heap guard', () => {
  it('refuses the login with the most connections first, and then closes its connections in stages', async () => {
    const node = new Node();
    node.connect('many', 40);
    node.connect('few', 5);
    assert.deepEqual([await node.collect(50, 84), node.refuses('many')], [{}, false]);
    assert.deepEqual([await node.collect(86), node.refuses('many'), node.refuses('few')], [{}, true, false]);
    assert.deepEqual(await node.collect(89), { many: 10 });
    assert.deepEqual(await node.collect(86), { many: 15 });
    assert.deepEqual([await node.collect(60), node.refuses('many'), node.reported.length], [{}, true, 25]);
    await node.clock.runAsync(10_000);
    assert.equal(node.refuses('many'), false);
  });

  it('begins with the largest connections of the login that uses the most memory', async () => {
    const node = new Node();
    node.connect('fleet', 50);
    node.connect('large', 6);
    node.connect('large', 2, 1e6, 'heavy');
    assert.deepEqual(await node.collect(50, 91), { heavy: 2 });
  });

  it('closes a fraction of many logins that have one connection each', async () => {
    const node = new Node();
    for (let id = 0; id < 40; id += 1) node.connect(`device ${id}`, 1, 2048, 'device');
    assert.deepEqual(await node.collect(50, 91), { device: 10 });
  });

  it('moves on to the smaller logins if that has not helped', async () => {
    const node = new Node();
    node.connect('fleet', 100);
    node.connect('hidden', 10);
    assert.deepEqual(await node.collect(50, 91), { fleet: 25 });
    assert.deepEqual([await node.collect(96), node.refuses('hidden')], [{ fleet: 38, hidden: 5 }, true]);
  });

  it('closes nothing for the steady data of a program, or for stored sessions', async () => {
    const node = new Node();
    node.connect('fleet', 20);
    assert.deepEqual(await node.collect(50, 88, 87, 88, 86, 88.5), {});
    node.usage.open(payer('fleet'), 'stored').add('queued', 0, 5e6);
    assert.deepEqual(await node.collect(93), {});
  });

  it('closes few connections in one turn, because each can have a will', async () => {
    const node = new Node();
    node.connect('fleet', 800);
    await node.collect(50);
    for (const listener of node.listeners) listener({ liveBytes: 0.91 * limitBytes, limitBytes });
    assert.ok(node.closed.length > 0 && node.closed.length <= 50);
    assert.deepEqual(await node.collect(50), { fleet: 200 });
  });

  it('closes an RSocket client with its reason', async () => {
    const node = new Node();
    const access = new LiveAccess(new AccountAccess(new Map([['ann', { rights: { ...noPermissions, call: ['*'] } }]])));
    new LinkAccounts(access, node.usage).connect('ann', (why = '') => void node.closed.push(why));
    assert.match(Object.keys(await node.collect(50, 91)).join(), /near its heap limit/);
  });

  it('closes the connection of a device', async () => {
    const node = new Node();
    const client = {
      clientId: 'd',
      close: (reason: string) => void node.closed.push(reason),
    } as unknown as DeviceClient;
    new ClientCharges({
      usage: node.usage,
      sessions: new SessionTable(),
      payerOf: payer,
      countsConnectionsAndMessages: true,
    }).startCharging(client, 'p/d');
    assert.deepEqual(await node.collect(50, 91), { overloaded: 1 });
  });

  it('watches the heap only while it has connections', () => {
    const node = new Node();
    const holding = node.usage.open(payer('ann'));
    holding.allowClosing(() => undefined);
    assert.equal(node.listeners.size, 1);
    holding.close();
    assert.equal(node.listeners.size, 0);
  });
});
