/** The programs in the documents of each release run on the package of today. */
import assert from 'node:assert/strict';
import { type Example, findExamples, runExample } from '../docs/run-snippets.ts';
import { rootFolder } from '../integration/process-fixture.ts';
import { installedFolder, installTimeoutMs } from '../package/user-folder.ts';
import { releases, selectBuilds } from './history.ts';
import { buildRelease, needRelease } from './old-release.ts';

describe('the current package', function programs() {
  this.timeout(installTimeoutMs);
  const toText = ({ snippets, outputs }: Example): string =>
    JSON.stringify(snippets.map(({ code, group }) => [code, outputs.get(group)]));
  /** The tests of the documents run the examples of today, and an example that several releases have runs once. */
  const covered = new Set<string>();
  before(() => {
    for (const example of findExamples(rootFolder)) covered.add(toText(example));
  });
  afterEach(async () => (await installedFolder()).stop());

  for (const release of selectBuilds(releases)) {
    it(`runs the examples in the docs of ${release}`, async function examples() {
      needRelease(this, release);
      const all = findExamples(buildRelease(release));
      assert.ok(all.length > 25);
      for (const example of all.filter((one) => !covered.has(toText(one)))) {
        covered.add(toText(example));
        await runExample(example, await installedFolder()).catch((error: unknown) => {
          throw new Error(`${example.name} of ${release}`, { cause: error });
        });
      }
    });
  }
});
