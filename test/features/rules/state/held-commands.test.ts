import assert from 'node:assert/strict';
import { outdatedHeader, receivedHeader } from '../../../../src/cluster/access/system-names.ts';
import { Budget } from '../../../../src/expression/budget.ts';
import type { KeyOutput } from '../../../../src/features/rules/machine/rule-effects.ts';
import { TenantQuota } from '../../../../src/features/rules/quota/tenant-quota.ts';
import { Outbox } from '../../../../src/features/rules/state/outbox.ts';
import { OwnedSlot } from '../../../../src/features/rules/state/owned-slot.ts';
import { heapToCapacity } from '../../../../src/features/rules/state/state-capacity.ts';
import { createMsgpackCodec } from '../../../../src/io/codec/msgpack-codec.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';

const reportOf = (device: string, headers: Record<string, string>): KeyOutput => ({
  id: device,
  topic: `/device/leak/${device}/message/property/report`,
  value: 'x'.repeat(1000),
  headers,
  source: 'hub',
  captures: {},
});
const outdated = { [outdatedHeader]: 'all', [receivedHeader]: '1' };

function createOutbox(clock: Simulator, quota?: TenantQuota): Outbox {
  const ignore = (): undefined => undefined;
  const callbacks = { run: ignore, finished: ignore, added: ignore, expired: ignore };
  const codec = createMsgpackCodec();
  return new Outbox({ clock, codec, quota, capacity: heapToCapacity(), concurrency: 1, ...callbacks });
}

describe('the commands that wait for the backlog of an edge', () => {
  it("leave the tenant's quota to the reports that they wait for", () => {
    const clock = new Simulator({ seed: 1 });
    const quota = TenantQuota.of(Budget.of(clock, 'acme'));
    quota.findBytesMax = () => 800_000;
    const [outbox, slot] = [createOutbox(clock, quota), new OwnedSlot(0)];
    for (let n = 0; n < 200; n += 1) {
      const report = reportOf(`k${n}`, outdated);
      outbox.backlog.beforeEvent(slot, report.id, report);
      outbox.addAndHold(slot, report.id, report);
      outbox.confirmed(slot.unconfirmed.splice(0));
      clock.run(10);
    }
    assert.deepEqual([outbox.backlog.isWaiting('k0'), outbox.isTenantFull(1)], [true, false]);
  });

  it('run after a failover as soon as their key has a current report', () => {
    const [outbox, slot] = [createOutbox(new Simulator({ seed: 1 })), new OwnedSlot(0)];
    outbox.backlog.adopt(slot, 'site', 0, { ...reportOf('caught-up', outdated), heldMs: 600_000 });
    assert.equal(outbox.size, 0);
    outbox.backlog.afterEvent('site', reportOf('last', {}), false);
    assert.equal(outbox.size, 1);
  });
});
