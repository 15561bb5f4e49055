/** The secrets of a device and an account, which 23bcc59 has stored as plain text. */
import assert from 'node:assert/strict';
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { eventually } from '../../integration/process-fixture.ts';
import { dataKey, logInAccount, logInDevice } from '../plant.ts';
import type { Site } from './records.ts';

const [password, key] = ['PLANTED password', 'PLANTED key of an account'];

/** The node gets a data key. The secrets go on working, and no file shows them any more. */
export async function checkPlainSecrets(site: Site): Promise<void> {
  const findPlain = (): readonly string[] =>
    readdirSync(site.folder, { recursive: true, encoding: 'utf8' })
      .map((name) => join(site.folder, name))
      .filter((path) => statSync(path).isFile() && readFileSync(path).includes('PLANTED'));
  assert.notDeepEqual(findPlain(), []);
  const node = await site.start('a', { registry: true, dataKey });
  await node.devices.count();
  const isComplete = async (): Promise<boolean> =>
    (await node.resources.status()).every(
      ({ state, concerns = [] }) => state === 'ready' && !concerns.some(({ subject }) => subject.startsWith('secrets')),
    );
  await eventually('all secrets are encrypted', isComplete, 120_000);
  assert.equal(await logInDevice(node, 'boiler/b1', password), 'admitted');
  assert.equal(await logInAccount(site.product, node, `anna:${key}`), 200);
  await site.stop();
  assert.deepEqual(findPlain(), []);
}
