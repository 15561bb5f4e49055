import { NodeFiles } from '../../../src/io/nodejs/node-files.ts';
import { checkFiles } from './files-conformance.ts';
import { checkLogs } from '../../../src/testing/conformance/log.ts';
import { checkStateStore } from '../../../src/testing/conformance/state-store.ts';
import { makeFolder, openRealFolder, realWaiter } from './real-folder.ts';

checkFiles({ describe, it }, 'a folder on the disk', async () => {
  const { path, remove } = makeFolder();
  return {
    ...realWaiter,
    files: new NodeFiles(path),
    others: new NodeFiles(path),
    stop: () => Promise.resolve(remove()),
  };
});

checkLogs({ describe, it }, 'a folder on the disk', async () => {
  const { path, remove } = makeFolder();
  let folder = await openRealFolder(path);
  return {
    ...realWaiter,
    logs: folder.logs,
    reopen: async () => {
      await folder.close();
      folder = await openRealFolder(path);
      return folder.logs;
    },
    stop: () => folder.close().finally(remove),
  };
});

checkStateStore({ describe, it }, 'a folder on the disk', async () => {
  const { path, remove } = makeFolder();
  let folder = await openRealFolder(path);
  return {
    ...realWaiter,
    store: folder.state,
    reopen: async () => {
      await folder.close();
      folder = await openRealFolder(path);
      return folder.state;
    },
    stop: () => folder.close().finally(remove),
  };
});
