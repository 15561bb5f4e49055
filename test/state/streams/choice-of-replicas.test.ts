import assert from 'node:assert/strict';
import { FollowerChoice } from '../../../src/state/streams/replication/follower-choice.ts';
import type { ReplicaStatus } from '../../../src/state/streams/replication/replication-peer.ts';
import type { HeldRow } from '../../../src/state/streams/replication/held-stream.ts';
import { OtherReplicas } from '../../../src/state/streams/replication/other-replicas.ts';
import type { Candidate } from '../../../src/state/streams/machine/term-history.ts';

const terms = [{ id: 'term', number: 1, first: 1, home: 'a', copy: 'b' }];
const row: HeldRow = {
  format: 2,
  stream: 'jobs',
  id: 'id',
  definition: { copies: 2 },
  createdMs: 0,
  holder: '',
  terms,
};

function goesFirst(own: Candidate, all: readonly Candidate[]): boolean {
  const others = all.filter((one) => one !== own);
  const answers = others.map(({ node, ...rest }) => ({
    node,
    status: { kind: 'holder', id: row.id, holder: node, isProven: false, ...rest } satisfies ReplicaStatus,
  }));
  return new OtherReplicas(row, own, answers).higherRanked.length === 0;
}

describe('three replicas with the same records', () => {
  it('choose exactly one leader, whichever of them are corrupt', () => {
    for (let mix = 0; mix < 8; mix += 1) {
      const all = ['a', 'b', 'c'].map((node, index) => ({
        node,
        terms,
        next: 5,
        isDamaged: ((mix >> index) & 1) === 1,
      }));
      assert.equal(all.filter((own) => goesFirst(own, all)).length, 1, JSON.stringify(all));
    }
  });
});

describe('the followers of a stream led by node a1 on host a', () => {
  function choose(
    nodes: readonly string[],
    active: readonly string[],
    zones: Record<string, string> = {},
  ): readonly string[] {
    const dataNodes = () => nodes.map((name) => ({ name, epoch: 1, copies: undefined, isLeaving: false }));
    const choice = new FollowerChoice(
      { row },
      { self: 'a1', dataNodes, hostOf: (name) => name[0], zoneOf: (name) => zones[name] },
    );
    const names = [...active];
    for (let node = choice.findNext(names, 2); node !== undefined; node = choice.findNext(names, 2)) {
      names.push(node.name);
    }
    return choice
      .sortByIsolation(names.map((name) => ({ name })))
      .slice(0, 2)
      .map(({ name }) => name.charAt(0))
      .toSorted();
  }

  it('are placed on separate hosts', () => {
    assert.deepEqual(choose(['a2', 'a3', 'a4', 'b1', 'b2', 'b3', 'c1'], []), ['b', 'c']);
  });

  it('share hosts if there are too few', () => {
    assert.deepEqual(choose(['a2', 'a3', 'b1'], []), ['a', 'b']);
  });

  it('are placed in separate zones, also if they are already on separate hosts', () => {
    const zones = { a1: 'x', b1: 'x', c1: 'y', d1: 'z', e1: 'x' };
    for (const active of [[], ['b1'], ['b1', 'e1'], ['e1', 'c1']]) {
      assert.deepEqual(choose(['b1', 'c1', 'd1', 'e1', 'f1'], active, zones), ['c', 'd']);
    }
  });

  it('use the second of two zones, and then another host', () => {
    assert.deepEqual(choose(['a2', 'b1', 'c1'], ['a2', 'b1'], { a1: 'x', a2: 'x', b1: 'x', c1: 'y' }), ['b', 'c']);
  });

  it('leave a shared host when another host joins', () => {
    assert.deepEqual(choose(['a2', 'b1', 'c1'], ['a2', 'b1']), ['b', 'c']);
  });
});
