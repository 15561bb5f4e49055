/** The positions of a hub and an edge that collect each other's records. 23bcc59 has stored a single position for each source. */
import assert from 'node:assert/strict';
import { cpSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { eventually } from '../../integration/process-fixture.ts';
import { readValues } from '../plant.ts';
import type { Site } from './records.ts';

const key = 'the secret of hall 1';

export async function writeSources(site: Site): Promise<void> {
  await exchange(site, 0);
  cpSync(join(site.folder, 'hub'), join(site.folder, 'earlier-hub'), { recursive: true });
  await exchange(site, 1);
}

/** Each record arrives once, also after the hub is restored from an earlier copy. */
export async function checkSources(site: Site): Promise<void> {
  await exchange(site, 2);
  rmSync(join(site.folder, 'hub'), { recursive: true });
  cpSync(join(site.folder, 'earlier-hub'), join(site.folder, 'hub'), { recursive: true });
  await exchange(site, 3);
}

/** Both nodes append a number to their stream `own`, and then have all numbers of the other in `copy`. */
async function exchange(site: Site, value: number): Promise<void> {
  const hub = await site.start('hub', { accounts: { hall1: { key, follow: ['own'] } } });
  await hub.streams.define('own');
  await hub.streams.define('copy', { sources: [{ edge: '*', stream: 'own' }] });
  const edge = await site.start('hall1', { edge: { hub: [hub.address], key } });
  await edge.streams.define('own');
  await edge.streams.define('copy', { sources: [{ edge: 'hub', stream: 'own' }] });
  for (const node of [hub, edge]) await (await node.streams.open('own')).append(value);
  for (const node of [hub, edge]) {
    await eventually(`${node.name} has ${value}`, async () => (await readValues(node, 'copy')).includes(value));
    assert.deepEqual(
      await readValues(node, 'copy'),
      Array.from({ length: value + 1 }, (_, at) => at),
      node.name,
    );
  }
  await site.stop();
}
