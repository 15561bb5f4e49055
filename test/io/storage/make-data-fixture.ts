import { rmSync } from 'node:fs';
import { textToBytes } from '../../../src/base/text.ts';
import type { Log } from '../../../src/io/storage/log.ts';
import { openRealFolder } from './real-folder.ts';

/**
 * Writes the data folder that formats.test.ts opens: `node test/io/storage/make-data-fixture.ts test/fixtures/data-format-1`. Run it once for each new
 * format, with the release that introduces it; never again for an old one.
 */
const [path = ''] = process.argv.slice(2);
rmSync(path, { recursive: true, force: true });

for (const round of [0, 1]) {
  const folder = await openRealFolder(path);
  const readings = await folder.logs.open('Readings/ä', { fileBytes: 16_384 });
  for (let index = 0; index < 100; index += 1) {
    append(readings, `/device/${index % 3}`, `${round}.${index} ${'.'.repeat(index * 5)}`);
    if (index % 7 === 0) await readings.stored();
  }
  await readings.stored();
  const cut = await folder.logs.open('cut');
  for (const text of ['a', 'b', 'c']) append(cut, 't', `${round}${text}`);
  await cut.stored();
  if (round === 0) await cut.cutEnd(3);
  folder.state.table('sessions').put('one', textToBytes(`value ${round}`));
  folder.state.write([
    { table: 'sessions', key: `two ${round}`, value: textToBytes('2') },
    { table: 'sessions', key: `two ${round - 1}` },
  ]);
  await folder.close();
}

function append(log: Log, topic: string, value: string): void {
  log.append({ topic, value: textToBytes(value) });
}
