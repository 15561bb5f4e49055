/** Programs that were written against a release still find their names and types. Today may have more. */
import assert from 'node:assert/strict';
import { recordedReleases, todayFolder } from './history.js';
import { PublicTypes } from './read-types.js';
import { assertNoLoss, findLosses, readFacts } from './record-file.js';

describe('today exports what the releases exported @slow', function exported() {
  this.timeout(180_000);

  let types: PublicTypes;

  before(() => void (types = new PublicTypes(todayFolder)));

  for (const release of recordedReleases) {
    it(`every public name of ${release}, and every member of a public type`, () => {
      const recorded = readFacts(release, 'types.txt');
      assert.ok(recorded.has('scalebus type NodeOptions .seeds <0>'));
      // The type of `packageVersion` is its text, which each release changes.
      for (const entry of ['scalebus', 'scalebus/core']) recorded.set(`${entry} value packageVersion`, []);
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
});
