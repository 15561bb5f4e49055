import assert from 'node:assert/strict';
import { crc32 } from 'node:zlib';
import { must } from '../../../src/base/assert.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { bytesToText, textToBytes } from '../../../src/base/text.ts';
import { noMetrics } from '../../../src/io/metrics/no-metrics.ts';
import { type DataDirectory, openDataDirectory } from '../../../src/io/storage/data-directory.ts';
import type { SimFile } from '../../../src/testing/sim-file.ts';
import { SimFiles } from '../../../src/testing/sim-files.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';

describe('a state log that is corrupted while its node runs', () => {
  let cluster: SimCluster;
  let folder: DataDirectory;

  async function open(): Promise<void> {
    cluster.network.revive('a');
    const { clock, disk } = cluster.network.machine('a');
    const secrets = { randomBytes: (length: number) => new Uint8Array(length) };
    const parts = { clock, secrets, logger: silentLogger, metrics: noMetrics, checksum: crc32 };
    folder = await cluster.settle(openDataDirectory({ ...parts, files: new SimFiles(disk) }));
  }

  async function write(key: string, value: Uint8Array | undefined): Promise<void> {
    folder.state.write([value === undefined ? { table: 't', key } : { table: 't', key, value }]);
    await cluster.settle(folder.state.stored());
  }

  function firstFile(): SimFile | undefined {
    const { names } = cluster.disk('a');
    const path = names.filePaths.find((one) => one.includes('/0000000000000001-'));
    return path === undefined ? undefined : names.file(path);
  }

  /** Writes a change, and flips a bit in it. */
  async function spoil(key: string, value: Uint8Array | undefined): Promise<void> {
    const file = must(firstFile(), 'the first file');
    const start = file.size;
    await write(key, value);
    file.flipBit(4 * (start + file.size));
  }

  async function assertWholeAfterPowerFailure(): Promise<void> {
    await write('last', textToBytes('3'));
    cluster.network.failPower('a');
    await open();
    const table = folder.state.table('t');
    const values = ['kept', 'deleted', 'last'].map((key) => table.get(key)).map((value) => value && bytesToText(value));
    assert.deepEqual([folder.loss, ...values], [undefined, '2', undefined, '3']);
  }

  beforeEach(async () => {
    cluster = new SimCluster(1, ['a']);
    await open();
    await write('deleted', textToBytes('1'));
  });

  it('keeps its files while it is intact', async () => {
    await cluster.pass(3_700_000);
    assert.ok(firstFile());
  });

  it('is repaired within an hour, also in its newest file', async () => {
    await spoil('kept', textToBytes('2'));
    await spoil('deleted', undefined);
    await cluster.pass(3_700_000);
    await assertWholeAfterPowerFailure();
  });

  it('is repaired if the disk cannot read a block', async () => {
    await write('kept', textToBytes('2'));
    await write('deleted', undefined);
    firstFile()?.breakBlock(0);
    await cluster.pass(3_700_000);
    await assertWholeAfterPowerFailure();
  });

  it('loses no value when compaction deletes the corrupt file @slow', async () => {
    await spoil('kept', textToBytes('2'));
    await write('deleted', undefined);
    while (firstFile() !== undefined) await write('large', new Uint8Array(0x10_0000));
    await assertWholeAfterPowerFailure();
  });
});
