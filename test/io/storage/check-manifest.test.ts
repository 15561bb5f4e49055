import assert from 'node:assert/strict';
import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { silentLogger } from '../../../src/base/logger.ts';
import { bytesToText, textToBytes } from '../../../src/base/text.ts';
import { readStoredNodeName } from '../../../src/io/nodejs/stored-node-name.ts';
import { NodeFiles } from '../../../src/io/nodejs/node-files.ts';
import { checkManifest } from '../../../src/io/storage/check-manifest.ts';
import {
  manifestFileNames,
  encodeManifest,
  parseManifest,
} from '../../../src/io/storage/machine/directory-manifest.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';
import { makeFolder, openRealFolder } from './real-folder.ts';

describe('the marker file of a data directory', () => {
  let folder: ReturnType<typeof makeFolder>;
  let errors: string[];
  const logger = { ...silentLogger, error: (text: string) => void errors.push(text) };
  const textOf = (name: string): string => readFileSync(join(folder.path, name), 'utf8');

  beforeEach(() => void ([folder, errors] = [makeFolder(), []]));
  afterEach(() => folder.remove());

  it('is never misread after a bit flip or truncation', () => {
    const sign = { format: 1, writtenBy: '0.1.0', node: 'plant-7' };
    const whole = textToBytes(encodeManifest(sign));
    const flip = (bit: number): Uint8Array =>
      whole.map((byte, at) => (at === bit >> 3 ? byte ^ (1 << (bit & 7)) : byte));
    const damaged = Array.from({ length: whole.length * 8 }, (_, bit) => flip(bit));
    for (const bytes of [...damaged, ...Array.from(whole.keys(), (end) => whole.subarray(0, end))]) {
      let read = sign as object;
      try {
        read = parseManifest(bytesToText(bytes));
      } catch (error) {
        assert.ok(error instanceof Error);
      }
      assert.deepEqual(read, sign);
    }
  });

  it('does not prevent a node from starting when it is truncated', async () => {
    const cluster = new SimCluster(1, ['a']);
    await cluster.settle((await cluster.settle(cluster.start('a', { data: 'data' }))).streams.define('s'));
    await cluster.settle(cluster.stop('a'));
    const files = [...cluster.disk('a').backUp()];
    assert.ok(files.some(([path]) => path.endsWith('scalebus.json')));
    cluster
      .disk('a')
      .restore(
        new Map(files.map(([path, bytes]) => [path, path.endsWith('scalebus.json') ? bytes?.slice(0, 9) : bytes])),
      );
    const { streams } = await cluster.settle(cluster.start('a', { data: 'data' }));
    assert.equal((await cluster.settle(streams.list())).length, 1);
  });

  for (const name of manifestFileNames) {
    it(`preserves the node name when ${name} is corrupt, and is repaired`, async () => {
      const files = new NodeFiles(folder.path);
      await checkManifest(files, { logger, nodeName: 'a' });
      const whole = textOf(name);
      writeFileSync(join(folder.path, name), whole.replace('"a"', '"c"'));
      assert.equal(readStoredNodeName(folder.path), 'a');
      await checkManifest(files, { logger, nodeName: 'a' });
      assert.deepEqual(
        [manifestFileNames.map(textOf), errors.length],
        [[whole, whole], name === 'scalebus.json' ? 1 : 0],
      );
    });
  }

  it('still refuses the directory of a newer release, using its backup copy', async () => {
    writeFileSync(join(folder.path, manifestFileNames[0]), '{"for');
    writeFileSync(
      join(folder.path, manifestFileNames[1]),
      encodeManifest({ format: 2, writtenBy: '9.1.0', node: 'a' }),
    );
    await assert.rejects(openRealFolder(folder.path), { code: 'incompatible' });
  });

  it('is rewritten in the directory of an earlier release, which has no backup copy', async () => {
    cpSync('test/fixtures/data-format-1', folder.path, { recursive: true });
    writeFileSync(join(folder.path, manifestFileNames[0]), '');
    const opened = await openRealFolder(folder.path, logger);
    assert.deepEqual(await opened.logs.list(), ['Readings/ä', 'cut']);
    await opened.close();
    assert.deepEqual([parseManifest(textOf(manifestFileNames[0])).format, errors.length], [1, 1]);
  });
});
