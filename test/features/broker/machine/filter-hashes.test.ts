import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import type { SlotRoute } from '../../../../src/features/broker/machine/slot/commands.ts';
import { cover } from '../../../../src/features/broker/machine/slot/covering-filters.ts';
import {
  filterHashesMax,
  FilterHashList,
  filterShapesMax,
  hashesToFilter,
} from '../../../../src/features/broker/machine/slot/filter-hashes.ts';
import { decode, encode } from '../../../../src/features/broker/machine/slot/layout.ts';
import { requestLayout } from '../../../../src/features/broker/machine/slot/peer-wire.ts';
import { SlotRoutes } from '../../../../src/features/broker/machine/slot/slot-routes.ts';
import { matchesFilter } from '../../../../src/io/mqtt/machine/topic-filter.ts';
import { apply, createSlot, sampleCommands } from './slot-fixture.ts';

function toRoute(slot: number, filters: readonly string[]): SlotRoute {
  const list = new FilterHashList();
  for (const filter of filters) list.add(filter);
  return { slot, stamp: 1, filters: filters.reduce<readonly string[]>(cover, []), hashes: list.value, members: [] };
}

const deviceFilters = (count: number): string[] => Array.from({ length: count }, (_, id) => `cmd/${id}/#`);

describe('the hashes in the routes of slots', () => {
  it('select exactly the slots with a matching filter, while routes grow, shrink and lose their hashes', async () => {
    const levels = fc.array(fc.constantFrom('', 'a', 'x', '+'), { maxLength: 2 });
    const filters = fc.tuple(levels, fc.constantFrom('#', '+', 'a')).map(([first, last]) => [...first, last].join('/'));
    const topics = fc.array(fc.constantFrom('', 'a', 'x'), { minLength: 1, maxLength: 4 }).map((all) => all.join('/'));
    const changes = fc.record({
      slot: fc.nat(2),
      added: fc.array(filters, { maxLength: 3 }),
      isRebuilt: fc.boolean(),
      hasHashes: fc.boolean(),
      topic: topics,
    });
    const property = fc.property(fc.array(changes, { minLength: 5, maxLength: 5 }), (all) => {
      const routes = new SlotRoutes();
      const filtersBySlot: string[][] = [[], [], []];
      for (const { slot, added, isRebuilt, hasHashes, topic } of all) {
        filtersBySlot[slot] = [...(isRebuilt ? [] : (filtersBySlot[slot] ?? [])), ...added];
        const route = toRoute(slot, filtersBySlot[slot]);
        routes.set(hasHashes ? route : { ...route, hashes: undefined });
        const expected = [0, 1, 2].filter((at) => filtersBySlot[at]?.some((filter) => matchesFilter(filter, topic)));
        assert.deepEqual(
          routes.findSlots(topic).toSorted((left, right) => left - right),
          expected,
        );
      }
    });
    await fc.assert(property, { seed: 1, numRuns: 300 });
  });

  it('give way to the covering filters if a slot has too many filters or shapes', () => {
    const routes = new SlotRoutes();
    routes.set(toRoute(0, deviceFilters(filterHashesMax)));
    routes.set(toRoute(1, deviceFilters(filterHashesMax + 2)));
    assert.deepEqual([routes.findSlots('cmd/7/set'), routes.findSlots('cmd/nobody/set')], [[0, 1], [1]]);
    const shapes = Array.from({ length: filterShapesMax + 1 }, (_, at) =>
      at.toString(2).replaceAll('0', '+/').replaceAll('1', 'a/').concat('#'),
    );
    assert.notEqual(toRoute(0, shapes.slice(1)).hashes, undefined);
    assert.equal(toRoute(0, shapes).hashes, undefined);
  });

  it('stay the same for a repeated subscription, and are left out while the slot needs every message', () => {
    const [open, subscribe] = sampleCommands;
    assert.ok(open !== undefined && subscribe !== undefined);
    const slot = createSlot();
    const { subscriptions } = slot.clients;
    apply(slot, 'a', [open, subscribe]);
    const { route } = subscriptions;
    assert.deepEqual(route.hashes, toRoute(0, ['t/#']).hashes);
    apply(slot, 'b', [subscribe, subscribe, subscribe]);
    assert.equal(subscriptions.route, route);
    subscriptions.setMatchAll(true);
    assert.deepEqual([subscriptions.route.filters, subscriptions.route.hashes], [['#'], undefined]);
  });

  it('are sent as one more filter, whose bytes other releases rely on', () => {
    const route = toRoute(3, ['cmd/7/#', '+/7/alert']);
    const toRequest = (sent: SlotRoute) =>
      ({ kind: 'notices', source: 'a', number: 1, notices: [{ kind: 'route', route: sent }] }) as const;
    const filter = '#;xx#,+xx;4xheh7yssdfl';
    assert.equal(route.hashes && hashesToFilter(route.hashes), filter);
    const bytes = encode(
      requestLayout,
      toRequest({ ...route, filters: [...route.filters, filter], hashes: undefined }),
    );
    assert.deepEqual(encode(requestLayout, toRequest(route)), bytes);
    assert.deepEqual(decode(requestLayout, bytes), toRequest(route));
  });
});
