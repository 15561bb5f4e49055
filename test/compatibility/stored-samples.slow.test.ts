/** Today's code opens the small samples of each release. `stored-plants.slow.test.ts` opens the large one. */
import assert from 'node:assert/strict';
import { readdirSync } from 'node:fs';
import { previousRelease } from './previous-release.ts';
import { loadToday } from './product.ts';
import { checkMarkers } from './stored/marker-data.ts';
import { checkHeldCommand, checkOutbox } from './stored/outage-data.ts';
import { checkQueue } from './stored/queue-data.ts';
import { openSample, readSamples, recordsFolder, Site } from './stored/records.ts';
import { checkRegistryJobs } from './stored/registry-job-data.ts';
import { checkPlainSecrets } from './stored/secret-data.ts';
import { checkSources } from './stored/source-data.ts';
import { checkSpellings } from './stored/spelling-data.ts';
import { checkSummaries } from './stored/summary-data.ts';

const checks: Readonly<Record<string, readonly [title: string, check: (site: Site, written: never) => Promise<void>]>> =
  {
    queue: ['has the queue of a bridge', checkQueue],
    sources: ['has the positions of a hub and an edge', checkSources],
    secrets: ['has plain secrets, which a data key encrypts', checkPlainSecrets],
    spellings: ['has resources with old field names', checkSpellings],
    summaries: ['has the summaries of a history', checkSummaries],
    'registry-jobs': ['has runs in the registry, which move to a stream', checkRegistryJobs],
    markers: ['has the markers of backups and directories', checkMarkers],
    outbox: ["has an edge's outbox, and the edges of its hub", checkOutbox],
    'held-command': ['has a command that waits for the backlog of an edge', checkHeldCommand],
  };
const commits = readdirSync(recordsFolder);

describe('the records of stored data', () => {
  it('include the previous release, and have a sample for each check', () => {
    assert.ok(commits.includes(previousRelease.commit));
    const names = commits.flatMap((commit) => Object.keys(readSamples(commit)));
    assert.deepEqual(new Set(names), new Set(['plant', ...Object.keys(checks)]));
  });
});

for (const commit of commits) {
  describe(`the stored data of ${commit}`, function samples() {
    this.timeout(180_000);

    for (const [name, [title, check]] of Object.entries(checks).filter(([one]) => one in readSamples(commit))) {
      it(title, async () => {
        const today = await loadToday();
        using sample = openSample<never>(commit, name);
        const site = new Site(today, sample.folder);
        await check(site, sample.written).finally(() => site.stop());
      });
    }
  });
}
