/** Files that were written for the recorded release are still accepted, and mistakes in them are still shown at the same place. */
import assert from 'node:assert/strict';
import { recordedRelease, todayFolder } from './history.js';
import { loadSources } from './product.js';
import { listYamlResults, readYamlFiles } from './read-yaml.js';
import { assertNoLoss, findLosses, readFacts } from './record-file.js';
import { correctPlaces } from './corrected-places.js';

describe(`today reads the YAML files of ${recordedRelease}`, function yamlFiles() {
  this.timeout(180_000);

  for (const reader of ['config', 'registry', 'resource', 'rule', 'product', 'profile']) {
    it(`${reader} files, whole and damaged @slow`, async () => {
      const recorded = new Map([...readFacts('yaml-results.txt')].filter(([name]) => name.startsWith(`${reader} `)));
      assert.ok(recorded.size > 10);
      const files = readYamlFiles().filter((file) => file.reader === reader);
      const today = await listYamlResults(await loadSources(todayFolder), files);
      assertNoLoss(findLosses(correctPlaces(recorded, today, files), today));
    });
  }
});
