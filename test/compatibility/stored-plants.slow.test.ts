/** Today's code opens the cluster that each release has filled with data of every kind, and finds everything. */
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { Plant } from './plant.ts';
import { previousRelease } from './previous-release.ts';
import { loadToday } from './product.ts';
import { startChatServer } from './stored/chat-server.ts';
import { itHasAllData, type OpenedPlant, setPlaceholder, type WrittenPlant } from './stored/plant-data.ts';
import { openSample, recordsFolder } from './stored/records.ts';

// A backup shows running nodes, as their directories do after a crash. Only the long run opens those of all releases.
const kinds = { stopped: 'after a stop', backup: 'from a backup' };
const isLong = process.env['SCALEBUS_LONG'] === '1';

for (const commit of readdirSync(recordsFolder)) {
  for (const [kind, title] of Object.entries(kinds)) {
    if (kind === 'backup' && commit !== previousRelease.commit && !isLong) continue;
    describe(`a cluster of ${commit}, ${title},`, function cluster() {
      this.timeout(300_000);
      const stack = new AsyncDisposableStack();
      let opened: OpenedPlant;

      before(async () => {
        const today = await loadToday();
        const { folder, written } = stack.use(openSample<WrittenPlant>(commit, 'plant'));
        stack.use(setPlaceholder());
        const chat = stack.use(await startChatServer());
        const plant = new Plant(today, today, join(folder, kind), written.voterPort);
        stack.defer(() => plant.stop());
        await plant.start();
        await plant.a.resources.wait(written.revision, 60_000);
        opened = { plant, today, chat };
      });
      after(() => stack.disposeAsync());

      itHasAllData(commit, kind === 'backup', () => opened);
    });
  }
}
