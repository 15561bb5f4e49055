/** Files that were written for a release are still accepted, and mistakes in them are still shown at the same place. */
import assert from 'node:assert/strict';
import { earlyRelease, recordedReleases, todayFolder } from './history.ts';
import { loadSources } from './product.ts';
import { listYamlResults, readYamlFiles } from './read-yaml.ts';
import { assertNoLoss, findLosses, readFacts } from './record-file.ts';
import { correctPlaces } from './corrected-places.ts';

for (const release of recordedReleases) {
  describe(`the current version reads the YAML files of ${release}`, function yamlFiles() {
    this.timeout(180_000);
    const all = readYamlFiles(release);

    for (const reader of new Set(all.map((file) => file.reader))) {
      it(`${reader} files${release === earlyRelease ? ', whole and damaged' : ''} @slow`, async () => {
        const files = all.filter((file) => file.reader === reader);
        const results = readFacts(release, 'yaml-results.txt');
        const recorded = new Map([...results].filter(([name]) => name.startsWith(`${reader} `)));
        assert.ok(recorded.size >= files.length);
        const today = await listYamlResults(await loadSources(todayFolder), release, files);
        assertNoLoss(findLosses(release === earlyRelease ? correctPlaces(recorded, today, files) : recorded, today));
      });
    }
  });
}
