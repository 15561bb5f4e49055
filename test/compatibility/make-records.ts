/** `npx tsx test/compatibility/make-records.ts`: writes the files in `records` from the recorded release in the history. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { recordedRelease, unpackRelease } from './history.js';
import { listCommands } from './read-commands.js';
import { listRoutes, listServices } from './read-node.js';
import { PublicTypes } from './read-types.js';
import { writeFacts } from './record-file.js';

const folder = mkdtempSync(join(tmpdir(), 'scalebus-release-'));
try {
  unpackRelease(recordedRelease, folder);
  writeFacts('commands.txt', await listCommands(folder));
  writeFacts('routes.txt', await listRoutes(folder));
  writeFacts('services.txt', await listServices(folder));
  writeFacts('types.txt', new PublicTypes(folder).list());
} finally {
  rmSync(folder, { recursive: true });
}
