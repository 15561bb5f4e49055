/** Programs that were written against the recorded release still find their names and types. Today may have more. */
import assert from 'node:assert/strict';
import { recordedRelease, todayFolder } from './history.js';
import { PublicTypes } from './read-types.js';
import { assertNoLoss, findLosses, readFacts } from './record-file.js';

describe(`today exports what ${recordedRelease} exported @slow`, function exported() {
  this.timeout(180_000);

  it('every public name, and every member of a public type', () => {
    const recorded = readFacts('types.txt');
    assert.ok(recorded.has('scalebus type NodeOptions .seeds <0>'));
    const today = new PublicTypes(todayFolder).follow(recorded);
    // The members of a type that is gone need no lines of their own.
    const hasParent = (way: string): boolean => {
      const parent = way.slice(0, way.lastIndexOf(' '));
      return today.has(parent) || !recorded.has(parent);
    };
    assertNoLoss(findLosses(new Map([...recorded].filter(([way]) => hasParent(way))), today));
  });
});
