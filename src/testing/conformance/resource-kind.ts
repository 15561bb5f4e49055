import assert from 'node:assert/strict';
import { must } from '../../base/assert.ts';
import { openDocument } from '../../state/resources/api/open-document.ts';
import { readSources, combineErrors } from '../../state/resources/read-sources.ts';
import type { ResourceDocument, ResourceKind } from '../../host/resource-kind.ts';
import { describeCases, type TestRunner } from './suite.ts';

/**
 * A resource kind, with the YAML of three documents that have the same name: two valid ones, and an invalid one
 * (`wrong`).
 */
export interface ResourceKindFixture {
  readonly kind: ResourceKind;
  readonly first: string;
  readonly second: string;
  readonly wrong: string;
  /** Determines which document is running, by observing its effects. */
  running(): Promise<'first' | 'second' | undefined>;
  close(): Promise<void>;
}

/** Tests that a resource kind must pass if removing a document stops its resource. */
export function checkResourceKind(runner: TestRunner, name: string, make: () => Promise<ResourceKindFixture>): void {
  describeCases(runner, `${name} as a kind of resources`, cases, async (check) => {
    const fixture = await make();
    try {
      await check(fixture);
    } finally {
      await fixture.close();
    }
  });
}

const cases: Readonly<Record<string, (fixture: ResourceKindFixture) => Promise<void>>> = {
  'checks documents without running them': async (fixture) => {
    await fixture.kind.check(await toDocument(fixture.first));
    const wrong = await toDocument(fixture.wrong);
    await assert.rejects(async () => fixture.kind.check(wrong));
    assert.equal(await fixture.running(), undefined);
  },

  'starts, changes, stops, and starts again': async (fixture) => {
    const { kind } = fixture;
    const [first, second] = [await toDocument(fixture.first), await toDocument(fixture.second)];
    for (let round = 0; round < 2; round += 1) {
      await kind.check(first);
      let running = await kind.start(first);
      await kind.check(second);
      assert.equal(await fixture.running(), 'first');
      if (running.update === undefined) {
        await running.stop('replaced');
        running = await kind.start(second);
      } else await running.update(second);
      assert.equal(await fixture.running(), 'second');
      await running.stop('removed');
      assert.equal(await fixture.running(), undefined);
    }
  },
};

async function toDocument(yaml: string): Promise<ResourceDocument> {
  const { drafts, faults } = await readSources([{ file: 'fixture', text: yaml }], () => '');
  if (faults.length > 0) throw combineErrors(faults);
  return openDocument(must([...drafts.values()][0], 'a document').resource);
}
