/** Programs that were written against a release still find their names and types. Today may have more, except in the frozen types. */
import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { recordedReleases, todayFolder } from './history.ts';
import { listReachableMembers } from './reachable-members.ts';
import { PublicTypes } from './read-types.ts';
import { assertNoLoss, findLosses, readFacts } from './record-file.ts';

describe('the current version keeps the exports of earlier releases @slow', function exported() {
  this.timeout(180_000);

  let types: PublicTypes;

  before(() => void (types = new PublicTypes(todayFolder)));

  for (const release of recordedReleases) {
    it(`every public name of ${release}, and every member of a public type`, () => {
      const recorded = readFacts(release, 'types.txt');
      assert.ok(recorded.has('scalebus type NodeOptions .seeds <0>'));
      // Up to 0.3.0, the type of `packageVersion` was the version itself, which each release changed.
      for (const entry of ['scalebus', 'scalebus/core']) recorded.set(`${entry} value packageVersion`, ['string']);
      // Programs supply this type, and those of 23bcc59 lack the members that 98126cf8 required.
      for (const member of ['isStrict', 'missingNodes']) {
        recorded.delete(`scalebus/testing type PlacementFixture .placements <0> .join () .${member}`);
      }
      const today = types.follow(recorded);
      // The members of a type that is gone need no lines of their own.
      const hasParent = (way: string): boolean => {
        const parent = way.slice(0, way.lastIndexOf(' '));
        return today.has(parent) || !recorded.has(parent);
      };
      assertNoLoss(findLosses(new Map([...recorded].filter(([way]) => hasParent(way))), today));
    });
  }

  it('and no further member in the types behind node.parts and SessionOwner', () => {
    const lines = readFileSync(join(import.meta.dirname, 'frozen-members.txt'), 'utf8').split('\n');
    const frozen = lines.filter((line) => /^\w/.test(line));
    const today = listReachableMembers(types, ['NodeParts', 'SessionOwner']);
    const changes = [
      ...today.filter((line) => !frozen.includes(line)).map((line) => `${line} is new`),
      ...frozen.filter((line) => !today.includes(line)).map((line) => `${line} is gone`),
    ];
    assert.ok(
      changes.length === 0,
      `these types are frozen; see "Public types" in docs/style.md:\n${changes.join('\n')}`,
    );
  });
});

describe('the list of reachable members', () => {
  it('follows base types, parameters, results and generics, and omits what programs cannot see', () => {
    const folder = mkdtempSync(join(tmpdir(), 'scalebus-members-'));
    try {
      mkdirSync(join(folder, 'src'));
      writeFileSync(
        join(folder, 'src/index.ts'),
        `interface Base { inherited: 1 }
        class Item { #secret = 1; size = 1 }
        interface Box<T> { map<U>(change: (value: T) => U): Box<U> }
        interface Inner extends Root { own: 1 }
        export interface Root extends Base {
          open(options?: { a: 1 } | { b: 1 }): Promise<Box<Item>[]>;
          /** @internal */
          inner: Inner;
        }`,
      );
      const expected = ['Box.map', 'Item.size', 'Root.inherited', 'Root.open', 'Root.open(0).a', 'Root.open(0).b'];
      assert.deepEqual(listReachableMembers(new PublicTypes(folder), ['Root']), expected);
    } finally {
      rmSync(folder, { recursive: true });
    }
  });
});
