import assert from 'node:assert/strict';
import { must } from '../../../../src/base/assert.ts';
import { noHistory } from '../../../../src/state/placement/machine/history.ts';
import { endsPartial } from '../../../../src/state/placement/machine/partial-terms.ts';
import { PlacementNet } from './placement-net.ts';

describe('placement of keys', () => {
  it('assigns each slot one owner and one follower', () => {
    const net = new PlacementNet(1);
    for (const name of ['a', 'b', 'c']) net.start(name);
    assert.ok(
      net.until(() => net.isCalm),
      'calm',
    );
  });

  it('keeps a replica if its owner sends records without a term', () => {
    const net = new PlacementNet(1, 1);
    const roles = ['a', 'b'].map((name) => net.start(name).role);
    assert.ok(net.until(() => net.isCalm));
    const role = must(
      roles.find(({ context }) => context.slots[0]?.following !== undefined),
      'a follower',
    );
    const slot = must(role.context.slots[0], 'a slot');
    const { contents } = slot;
    const { owner, attempt } = must(slot.following, 'an owner');
    const piece = { slot: 0, attempt, index: 0, number: 0, records: [], unchanged: [], keep: false };
    role.receive(owner, { kind: 'records', ...piece, history: noHistory }, net.simulator.now());
    assert.equal(slot.contents, contents);
  });

  it('requests many slots in small batches that follow each other immediately', () => {
    const net = new PlacementNet(1, 300);
    const [a, b] = [net.start('a'), net.start('b')];
    const asked = new Map<number, number>();
    const receive = b.role.receive.bind(b.role);
    b.role.receive = (from, message, now) => {
      if (message.kind === 'ask') {
        asked.set(
          message.slot,
          asked.get(message.slot) ?? a.role.context.slots[message.slot]?.takeover?.askedAt.get('b') ?? now,
        );
      }
      receive(from, message, now);
    };
    assert.ok(net.until(() => net.isCalm));
    const times = [...asked.values()];
    assert.ok(times.length > 100);
    assert.ok(times.every((time) => times.filter((other) => other === time).length <= 32));
    assert.ok(Math.max(...times) - Math.min(...times) < 10);
  });

  it('also acquires its slots in batches if it is alone @slow', () => {
    const net = new PlacementNet(1, 1024);
    const { context } = net.start('a').role;
    const byTime = new Map<number, number>();
    const loaded = context.effects.loaded.bind(context.effects);
    Object.assign(context.effects, {
      loaded: (slot: number) => {
        byTime.set(context.now, (byTime.get(context.now) ?? 0) + 1);
        loaded(slot);
      },
    });
    assert.ok(net.until(() => net.isCalm));
    assert.deepEqual([byTime.size, Math.max(...byTime.values())], [16, 64]);
    assert.ok(Math.max(...byTime.keys()) - Math.min(...byTime.keys()) < 10);
  });

  it('clears the mark of a slot that restarted empty when the mark expires', () => {
    const net = new PlacementNet(1, 1);
    const all = ['a', 'b', 'c'].map((name) => net.start(name));
    assert.ok(net.until(() => net.isCalm));
    const third = all.find(({ role }) => role.context.slots[0]?.contents.isEmpty === true);
    assert.ok(third);
    for (const { name } of all) if (name !== third.name) net.kill(name);
    const { context } = third.role;
    const isMarked = (): boolean => context.slots.some(({ contents }) => endsPartial(contents.history));
    assert.ok(net.until(isMarked));
    Object.assign(context, { limits: { ...context.limits, partialMs: 30_000 } });
    assert.equal(
      net.until(() => !isMarked(), 25_000),
      false,
    );
    assert.ok(net.until(() => !isMarked() && net.isCalm, 20_000));
  });

  it('keeps confirmed changes when the owner fails', () => {
    const net = new PlacementNet(2);
    for (const name of ['a', 'b', 'c']) net.start(name);
    assert.ok(
      net.until(() => net.isCalm),
      'calm',
    );
    const [owner] = net.serving(0);
    assert.ok(owner);
    let copies: number | undefined;
    owner.add(0, 'k', 7, (count) => {
      copies = count;
    });
    assert.ok(net.until(() => copies === 2));
    net.kill(owner.name);
    assert.ok(
      net.until(() => net.isCalm),
      'calm again',
    );
    assert.deepEqual(net.serving(0)[0]?.list(0, 'k'), [7]);
  });
});
