/**
 * The conformance suite of `Placement`, which assigns each key to one owner node. A _role_ is a namespace of keys that
 * nodes join with a handler. Its keys are hashed into _slots_, and each slot is owned by one node, which stores its
 * records and handles the calls for its keys.
 */

import assert from 'node:assert/strict';
import { bytesToText, textToBytes } from '../../../src/base/text.ts';
import { ClusterError } from '../../../src/base/errors.ts';
import type { PlacedRole, Placement, PlacementRole, RoleInfo } from '../../../src/state/placement/api.ts';
import { describeCases, type TestRunner, type Waiter } from '../../../src/testing/conformance/suite.ts';

/** `T` with the members `K` made optional. */
type WithOptional<T, K extends keyof T> = Omit<T, K> & Partial<Pick<T, K>>;

type CheckedRole = WithOptional<PlacedRole, 'isStrict' | 'missingNodes'>;

/**
 * A placement that an application supplies. Members that the suite does not use, and that earlier releases did not
 * have, are optional.
 */
interface CheckedPlacement extends Omit<Placement, 'join' | 'info'> {
  join(role: PlacementRole): CheckedRole;
  info(): readonly WithOptional<RoleInfo, 'kept' | 'waiting'>[];
}

/** The placements of a new cluster of one node or more. */
export interface PlacementFixture extends Waiter {
  readonly placements: readonly CheckedPlacement[];
}

/** A role that all nodes have joined. `call` appends its string to the record of the key `k`. */
interface JoinedRole {
  readonly fixture: PlacementFixture;
  readonly roles: readonly CheckedRole[];
  /** The role on the node that owns the key `k`. */
  readonly owner: CheckedRole;
  /** For each node, the slots that are loaded and not released. */
  readonly loaded: readonly ReadonlySet<number>[];
  readonly call: (text: string, node?: number) => Promise<string>;
}

const slots = 8;

const checks: Readonly<Record<string, (joined: JoinedRole) => Promise<void>>> = {
  'runs the calls of all nodes on the one owner': async ({ fixture, roles, owner, call }) => {
    for (const node of roles.keys()) assert.equal(await call('x', node), 'x'.repeat(node + 1));
    assert.equal(new Set(fixture.placements.map((one) => one.explain('texts', 'k').owner)).size, 1);
    for (const role of roles) if (role !== owner) assert.throws(() => role.read('k'), { code: 'unavailable' });
    assert.ok(owner.tokenOf(owner.slotOf('k')) > 0);
  },
  'shows a write at once, copies its value, and confirms it': async ({ fixture, roles, owner, call }) => {
    const value = textToBytes('a');
    const receipt = owner.write('k', value);
    value.fill(0);
    assert.deepEqual(owner.read('k'), textToBytes('a'));
    assert.deepEqual(await fixture.settle(receipt), { copies: Math.min(2, roles.length) });
    assert.equal(await call('b'), 'ab');
    await fixture.settle(owner.write('k', undefined));
    assert.equal(owner.read('k'), undefined);
  },
  'writes several records of a slot under any keys': async ({ fixture, owner }) => {
    const slot = owner.slotOf('k');
    const changes = ['one', 'two', 'zwölf'].map((key) => ({ key, value: textToBytes(key) }));
    await fixture.settle(owner.writeSlot(slot, changes));
    assert.deepEqual(new Map(owner.records(slot)), new Map(changes.map(({ key, value }) => [key, value])));
    const selected = owner.records(
      slot,
      (_key, { block, start, length }) => length === 3 && block[start] === 't'.charCodeAt(0),
    );
    assert.deepEqual([...selected], [['two', textToBytes('two')]]);
  },
  'keeps the order of confirmed and unconfirmed writes': async ({ fixture, owner, call }) => {
    owner.writeUnconfirmed('k', textToBytes('a'));
    assert.equal(await call('b'), 'ab');
    assert.deepEqual([...owner.records(owner.slotOf('k'))], [['k', textToBytes('ab')]]);
    owner.writeUnconfirmed('k', textToBytes('c'));
    await fixture.settle(owner.write('k', textToBytes('d')));
    assert.equal(await call(''), 'd');
  },
  'gives each failure of a call its code': async ({ fixture, call }) => {
    await assert.rejects(call('throw'), { code: 'invalid-value' });
    await assert.rejects(call('hang'), { code: 'deadline-exceeded' });
    for (const placement of fixture.placements) {
      const misroutedCall = placement.call({ role: 'other', key: 'k', body: textToBytes('') });
      await assert.rejects(fixture.settle(misroutedCall), { code: 'not-found' });
      assert.throws(() => placement.join({ name: 'texts', handle: ({ body }) => ({ answer: body }) }), {
        code: 'in-use',
      });
    }
  },
  'releases the slots of a node that leaves, and keeps their records': async ({
    fixture,
    roles,
    owner,
    loaded,
    call,
  }) => {
    owner.writeUnconfirmed('k', textToBytes('a'));
    await fixture.settle(owner.leave());
    await assert.rejects(owner.write('k', undefined), { code: 'unavailable' });
    if (roles.length > 1) assert.equal(await call('b'), 'ab');
    assert.deepEqual(
      loaded,
      roles.map((role) => new Set(role.owned())),
    );
  },
};

/** The conformance suite of `Placement`. `options` are added to the role of each test. */
export function checkPlacement(
  runner: TestRunner,
  name: string,
  create: () => Promise<PlacementFixture>,
  options: Partial<PlacementRole> = {},
): void {
  describeCases(runner, `${name} as a placement`, checks, async (check) => check(await join(await create(), options)));
}

async function join(fixture: PlacementFixture, options: Partial<PlacementRole>): Promise<JoinedRole> {
  const { placements } = fixture;
  const loaded = placements.map(() => new Set<number>());
  const roles = placements.map((placement, node) => {
    const role: CheckedRole = placement.join({
      name: 'texts',
      slots,
      loaded: (slot) => void loaded[node]?.add(slot),
      released: (slot) => void loaded[node]?.delete(slot),
      handle: ({ key, body }) => {
        if (bytesToText(body) === 'throw') throw new ClusterError('invalid-value', 'the test asks for it');
        if (bytesToText(body) === 'hang') return new Promise(() => undefined);
        const value = Uint8Array.from([...(role.read(key) ?? []), ...body]);
        return { answer: value, change: { value } };
      },
      ...options,
    });
    return role;
  });
  const isPlaced = (): boolean => placements.every((one) => one.explain('texts', 'k').state === 'placed');
  await fixture.until(() => isPlaced() && loaded.reduce((sum, { size }) => sum + size, 0) === slots);
  const owner = roles.find((role) => role.owns('k'));
  assert.ok(owner);
  const call = async (text: string, node = 0): Promise<string> => {
    const response = placements[node]?.call({ role: 'texts', key: 'k', body: textToBytes(text), timeoutMs: 2000 });
    assert.ok(response);
    return bytesToText(await fixture.settle(response));
  };
  return { fixture, roles, owner, loaded, call };
}
