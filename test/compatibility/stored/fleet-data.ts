/** Desired state, history, files, rollouts and encrypted secrets. */
import assert from 'node:assert/strict';
import type { ClusterNode } from '../../../src/index.ts';
import { hashAll, hashOf } from '../../features/files/file-fixture.ts';
import { eventually } from '../../integration/process-fixture.ts';
import { assertAsRecorded } from '../differences.ts';
import { logInDevice, type Plant } from '../plant.ts';

const dayMs = 86_400_000;
/** More than one record of a file. */
const firmware = Uint8Array.from({ length: 300_000 }, (_, at) => at % 251);
const password = 'the password of lamp 1';

/** What the release has said about the data that it wrote. */
export interface WrittenFleet {
  readonly revision: number;
  readonly described: unknown;
}

/** Writes some of each. The history has settled days, and a reading that is not settled. */
export async function writeFleet(plant: Plant): Promise<WrittenFleet> {
  const { devices, files, history, resources, rollouts } = plant.b;
  await devices.put('lamp/l1', { labels: { site: 'south' }, secrets: { password } });
  await devices.put('lamp/l2');
  await devices.want('site=south', { level: 80 });
  await devices.want('lamp/l1', { colour: 'red' });
  const reading = (days: number) => ({ device: 'meter/m1', timeMs: Date.now() - days * dayMs, properties: { days } });
  await history.write([reading(3), reading(2)]);
  await history.compact();
  await history.write([reading(0)]);
  await files.put('lamp.bin', firmware);
  const text = "{ kind: rollout, name: two, product: lamp, file: lamp.bin, version: '2' }";
  const { revision } = await resources.apply([{ file: 'two.yaml', text }]);
  await resources.wait(revision, 60_000);
  await eventually('the rollout has both lamps', async () => (await rollouts.status('two')).total === 2);
  await rollouts.pause('two');
  await eventually('the history has all readings', async () => (await readPoints(plant.b)).length === 3);
  return { revision, described: await describeFleet(plant.b) };
}

/** Finds all that `writeFleet` wrote. */
export async function checkFleet(node: ClusterNode, { described }: WrittenFleet): Promise<void> {
  assertAsRecorded(await describeFleet(node), described);
  assert.deepEqual((await node.devices.get('lamp/l1')).wanted?.values, { level: 80, colour: 'red' });
  assert.equal(await hashAll(node.files.get('lamp.bin')), hashOf(firmware));
  const logIn = (text: string): Promise<string> => logInDevice(node, 'lamp/l1', text);
  assert.deepEqual([await logIn(password), await logIn('another password')], ['admitted', 'refused']);
}

async function describeFleet(node: ClusterNode): Promise<unknown> {
  const { state, total, startedMs, file, version } = await node.rollouts.status('two');
  const devices = (await node.rollouts.devices('two')).devices.map((one) => `${one.device} ${one.state}`);
  return { rollout: { state, total, startedMs, file, version, devices }, points: await readPoints(node) };
}

async function readPoints({ history }: ClusterNode): Promise<readonly unknown[]> {
  const { items } = await history.points({ devices: ['meter/m1'], from: '5d' });
  return items.map(({ timeMs, properties }) => [timeMs, properties]);
}
