import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { crc32 } from 'node:zlib';
import { type Logger, silentLogger } from '../../../src/base/logger.ts';
import { NodeClock } from '../../../src/io/nodejs/node-clock.ts';
import { NodeFiles } from '../../../src/io/nodejs/node-files.ts';
import { NodeSecrets } from '../../../src/io/nodejs/node-secrets.ts';
import { noMetrics } from '../../../src/io/metrics/no-metrics.ts';
import { type DataDirectory, openDataDirectory } from '../../../src/io/storage/data-directory.ts';
import type { Waiter } from '../../../src/testing/conformance/suite.ts';

/** A new folder on the disk; the caller removes it. */
export function makeFolder(): { readonly path: string; readonly remove: () => void } {
  const path = mkdtempSync(join(tmpdir(), 'scalebus-log-'));
  return { path, remove: () => rmSync(path, { recursive: true, force: true }) };
}

/** Opens a folder on the disk as a node does. */
export function openRealFolder(
  path: string,
  logger: Logger = silentLogger,
  clock = new NodeClock(),
): Promise<DataDirectory> {
  return openDataDirectory({
    files: new NodeFiles(path),
    clock,
    logger,
    metrics: noMetrics,
    secrets: new NodeSecrets(),
    checksum: crc32,
  });
}

/** Waits for real things. */
export const realWaiter: Waiter = {
  until: async (condition) => {
    const patience = AbortSignal.timeout(40_000);
    while (!condition()) {
      patience.throwIfAborted();
      await new Promise((resolve) => setTimeout(resolve, 1));
    }
  },
  settle: (promise) => promise,
  rest: () => new Promise((resolve) => setTimeout(resolve, 20)),
};
