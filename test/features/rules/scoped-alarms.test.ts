import assert from 'node:assert/strict';
import { createDeviceSet } from '../../../src/cluster/access/scope.ts';
import type { Alarm, AlarmPage, AlarmQuery } from '../../../src/features/rules/api/rule-state.ts';
import { listInScope } from '../../../src/features/rules/scoped-alarms.ts';
import type { PermissionHolder } from '../../../src/host/operations/operation-request.ts';

const alarms = Array.from({ length: 2500 }, (_, index): Alarm => {
  const key = String(index).padStart(4, '0');
  const times = { raisedMs: 0, atMs: 0 };
  const state = { change: 'raised', active: true, seen: index % 2 === 0 } as const;
  const severity = index % 500 === 499 ? 'critical' : 'minor';
  return { id: key, rule: 'hot', key, ...times, ...state, severity, value: { product: 'p', device: key } };
});
const caller = { principal: { scope: {} } } as PermissionHolder;

/** Like the owner of an alarm, it knows no filter. */
async function list({ after = '', limit = 100, rule: _rule, ...unknown }: AlarmQuery): Promise<AlarmPage> {
  assert.deepEqual(unknown, {});
  const rest = alarms.filter(({ key }) => `hot ${key}` > after);
  const page = rest.slice(0, limit);
  return {
    alarms: page,
    total: alarms.length,
    partial: false,
    ...(rest.length > limit && { next: `hot ${page.at(-1)?.key}` }),
  };
}

async function find(query: Parameters<typeof listInScope>[0]): Promise<unknown> {
  const page = await listInScope(query, caller, list);
  return [page.alarms.map(({ key }) => key).join(), page.total, page.next];
}

describe('a filter for active alarms', () => {
  it('counts the matches on all pages, and paginates its result', async () => {
    assert.deepEqual(await find({ severity: 'critical', limit: 3 }), ['0499,0999,1499', 5, 'hot 1499']);
    assert.deepEqual(await find({ severity: 'critical', after: 'hot 1499' }), ['1999,2499', 5, undefined]);
  });

  it('shows deliveries only to accounts with access to all devices, and errors only to viewers of rules', async () => {
    const told = { receiver: 'ops', state: 'waiting', change: 'raised', failures: 1 } as const;
    const alarm = { ...(alarms[0] ?? assert.fail()), deliveries: [{ ...told, error: 'chat.test gave no answer' }] };
    const seenBy = async (scope: object, isAllowed: boolean): Promise<unknown> => {
      const asker = { principal: { scope }, allows: (_right, _name) => isAllowed } as PermissionHolder;
      const page = await listInScope({}, asker, async () => ({ alarms: [alarm], total: 1, partial: false }));
      return page.alarms.map(({ deliveries }) => deliveries);
    };
    assert.deepEqual(
      [
        await seenBy({}, true),
        await seenBy({}, false),
        await seenBy({ devices: createDeviceSet(['p/*'], () => ({})) }, true),
      ],
      [[alarm.deliveries], [[told]], [undefined]],
    );
  });

  it('needs all of its fields to match', async () => {
    assert.deepEqual(await find({ device: 'p/2001', seen: false }), ['2001', 1, undefined]);
    assert.deepEqual(await find({ device: 'p/2001', seen: true }), ['', 0, undefined]);
  });
});
