import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { crc32 } from 'node:zlib';
import type { Clock } from '../../../src/base/clock.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import type { Metrics } from '../../../src/io/metrics/api.ts';
import { noMetrics } from '../../../src/io/metrics/no-metrics.ts';
import { type DataDirectory, openDataDirectory } from '../../../src/io/storage/data-directory.ts';
import { SimDisk } from '../../../src/testing/sim-disk.ts';
import { SimFile } from '../../../src/testing/sim-file.ts';
import { SimFiles } from '../../../src/testing/sim-files.ts';
import { Simulator } from '../../../src/testing/simulator.ts';

/** A simulated disk with a copy of a real folder: opening it takes no real time and changes no real file. */
export class SimFolder {
  readonly simulator: Simulator;
  readonly disk: SimDisk;

  constructor(seed = 1) {
    this.simulator = new Simulator({ seed });
    this.disk = new SimDisk(this.simulator, this.simulator.random);
  }

  copy(folder: string): void {
    for (const entry of readdirSync(folder, { recursive: true, withFileTypes: true })) {
      const path = join(entry.parentPath, entry.name).slice(folder.length + 1);
      if (entry.isDirectory()) {
        this.disk.names.set(path, undefined);
        continue;
      }
      const file = new SimFile();
      file.write(readFileSync(join(folder, path)), 0);
      this.disk.names.set(path, file);
    }
  }

  open(clock: Clock = this.simulator, metrics: Metrics = noMetrics): Promise<DataDirectory> {
    return openDataDirectory({
      files: new SimFiles(this.disk),
      clock,
      logger: silentLogger,
      metrics,
      // Each process makes other ids.
      secrets: { randomBytes: (length) => new Uint8Array(length).fill(this.disk.life) },
      checksum: crc32,
    });
  }
}
