import assert from 'node:assert/strict';
import { CommonRules } from '../../../src/features/edge/common-rules.ts';

/** Returns the groups of a topic that the last of these rules gets. A rule's fingerprint is its name after a `#`. */
function toGroups(names: readonly string[]) {
  const fingerprints = new Map(names.map((name, at) => [`#${name}`, { name, sinceMs: 10 * at }]));
  return { subscribing: [], responding: [], rules: names.slice(-1), fingerprints };
}

describe('the rules that both sides of an edge link have', () => {
  it('are sent only when they have changed', () => {
    const [common, { fingerprints }] = [new CommonRules(), toGroups(['leak'])];
    const updates = [fingerprints, fingerprints, new Map()].map((own) => common.takeUpdate(own, Infinity));
    assert.deepEqual(updates, [['#leak'], undefined, []]);
  });

  it('are those that ran at the time of each event', () => {
    const [common, { fingerprints }] = [new CommonRules(), toGroups(['old', 'new'])];
    const updates = [-1, 0, 9, Infinity, 7, 10, 12].map((timeMs) => common.takeUpdate(fingerprints, timeMs));
    assert.deepEqual(updates, [[], ['#old'], undefined, ['#old', '#new'], ['#old'], ['#old', '#new'], undefined]);
  });

  it('fit into a header, which keeps the rule that gets the event', () => {
    const [common, groups] = [new CommonRules(), toGroups(Array.from({ length: 1000 }, (_, at) => `rule${at}-end`))];
    common.receiveUpdate([...groups.fingerprints.keys()]);
    const header = common.toHeader(groups);
    assert.ok(header.length <= 2048 && header.startsWith('rule999-end ') && header.endsWith('-end'), header);
  });
});
